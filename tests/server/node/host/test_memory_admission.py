"""Under a memory limit, a write works in parts, waits, or is refused before it is logged."""

from functools import partial

import pytest
import redis

from tests.harness.simulated import SimulatedReplicatedCluster, SimulatedServer

LIMITED = "--memory-limit", "81mb"  # leaves about 12 MiB
ITEMS = [b"%04d" % number * 12_500 for number in range(100)]  # 5 MB


def raw(node, protocol=2):
    client = node.redis(protocol=protocol)
    client.response_callbacks.clear()
    return client


def run(client, line):
    """Send commands as one pipeline, and return the last reply."""
    pipeline = client.pipeline(transaction=False)
    for command in line.split(", "):
        pipeline.execute_command(*command.split())
    return pipeline.execute(raise_on_error=False)[-1]


@pytest.mark.slow
def test_what_cannot_fit_is_refused_without_an_effect_and_the_advice_works():
    with SimulatedReplicatedCluster(*LIMITED) as cluster:
        follower = next(node for node in cluster.nodes if node is not cluster.leader())
        client = raw(follower)
        assert run(client, "RESPKV.ONCE me 1 SPOP s 100") == []
        for item in ITEMS:
            client.sadd("s", item)
        for line in (
            "SPOP s 100",
            "RESPKV.ONCE me 2 SPOP s 100",
            "EVAL return(redis.call('SPOP','s',100)) 0",
            "MULTI, RENAME s t, SPOP t 100, EXEC",
            "MULTI, SWAPDB 0 1, SELECT 1, SPOP s 100, EXEC",
            "MULTI, SMEMBERS s, SMEMBERS s, SMEMBERS s, DEL s, EXEC",
            "MULTI, SRANDMEMBER s -1000, DEL s, EXEC",
            "MULTI, " + "SPOP s 10, " * 10 + "EXEC",
            "COPY s t, SPOP t 100",
            "SETRANGE long 99999999 x, GETDEL long",
        ):
            assert "raise that limit" in str(run(client, line))[:300], line
            assert client.scard("s") == 100
        assert run(client, "RESPKV.ONCE me 1 SPOP s 100") == []
        assert run(client, "DEL long t, SPOP t 100") == []
        assert len(client.spop("s", 10)) == 10
        with pytest.raises(redis.ResponseError, match="fewer elements"):
            client.spop("s", 90)
        client.config_set("memory-limit", "1gb")
        assert len(client.spop("s", 90)) == 90


@pytest.mark.slow
def test_large_elements_among_small_ones_and_searches_are_estimated():
    with SimulatedServer(*LIMITED) as server:
        server.use_default_page_limits()
        client = raw(server.nodes[0])
        client.rpush("l", *["s"] * 25_000)
        client.zadd("z", dict.fromkeys(map(str, range(1_000)), 0))
        for item in ITEMS:
            client.pipeline().rpush("l", item).geoadd("z", (1, 1, item)).set(item, 1).execute()
        for refused, admitted in (
            ("RPOP l 100", "LPOP l 100"),
            ("LMPOP 1 l RIGHT COUNT 100", "LMPOP 1 l LEFT COUNT 100"),
            ("ZPOPMAX z 100", "ZPOPMIN z 40"),
            ("ZREVRANGE z 0 99", "ZRANGE z 0 39"),
            ("ZREVRANGEBYSCORE z inf 0 LIMIT 0 100", "ZRANGEBYSCORE z 0 inf LIMIT 0 40"),
            ("KEYS *", "KEYS z*"),
            ("LPOS l s COUNT 0", "LPOS l t COUNT 0"),
            ("GEORADIUS_RO z 1 1 30000 km", "GEORADIUS_RO z 9 9 1 km"),
            (
                "GEOSEARCH z FROMLONLAT 1 1 BYRADIUS 30000 km",
                "GEORADIUSBYMEMBER_RO z 999 1 km COUNT 1 ANY",
            ),
        ):
            times = 15 if refused.startswith("LPOS") else 2
            reply = run(client, f"MULTI, {f'{refused}, ' * times}DEL k, EXEC")
            assert "raise that limit" in str(reply)[:300], refused
            reply = run(client, f"MULTI, {admitted}, {admitted}, DEL k, EXEC")
            assert isinstance(reply, list), (admitted, reply)
        singly = "RPOP l|BRPOP l 0|LMPOP 1 l RIGHT|LMOVE l m RIGHT LEFT|RPOPLPUSH l m|LINDEX l -1"
        for pops in (*[f"{at}, " * 100 for at in singly.split("|")], "LPOP l 24000, LPOP l 1000, "):
            assert "raise that limit" in str(run(client, f"MULTI, {pops}DEL k, EXEC"))[:300], pops
        assert run(client, f"MULTI, {'LPOP l, ' * 100}EXEC") == [b"s"] * 100


@pytest.mark.slow
def test_large_fields_members_and_entries_among_small_ones_are_estimated():
    def listed(pattern):
        return " ".join(pattern.format(number + 1) for number in range(100))

    with SimulatedServer(*LIMITED) as server:
        server.use_default_page_limits()
        client = raw(server.nodes[0])
        small = dict.fromkeys(map(str, range(2_000)), 0)
        client.pipeline().hset("h", mapping=small).sadd("s", *small).zadd("z", small).execute()
        run(client, "XADD x 1-* f v, " * 2_000 + "XGROUP CREATE x new $, XGROUP CREATE x g 0")
        for number, item in enumerate(ITEMS, 1):
            client.pipeline().hset("h", f"b{number}", item).sadd("s", item).execute()
            client.pipeline().zadd("z", {item: 1}).xadd("x", {"f": item}, f"2-{number}").execute()
        middle = {}
        for key in "hsz":
            middle[key] = 0
            for _ in range(150):
                middle[key] = int(run(client, f"{key}SCAN {key} {middle[key]} COUNT 10")[0])
        client.hset("one", "f", ITEMS[0])
        client.xgroup_create("x", "old", 0)
        while client.xreadgroup("g", "c", {"x": ">"}, count=20):
            pass
        script = "EVAL return#redis.call(unpack(ARGV)) 0 "
        for call, large, short in (
            ("HMGET h {}", listed("b{}"), listed("{}")),
            ("HMGET one {}", listed("f"), listed("{}")),
            ("HGETDEL h FIELDS 100 {}", listed("b{}"), listed("none")),
            *[(f"{key}SCAN {key} {{}} COUNT 100", 0, middle[key]) for key in "hsz"],
            ("XRANGE x {} + COUNT 100", 2, 1),
            ("XREVRANGE x {} - COUNT 100", 2, 1),
            ("XREAD COUNT 100 STREAMS x {}", 2, 1),
            ("XREADGROUP GROUP {} c COUNT 100 STREAMS x >", "new", "old"),
            ("XREADGROUP GROUP g c COUNT 100 STREAMS x {}", 2, 1),
            ("XAUTOCLAIM x g d 0 {}", 2, 1),
            ("XCLAIM x g d 0 {}", listed("2-{}"), listed("1-{}")),
        ):
            assert "raise that limit" in str(run(client, script + call.format(large))), call
            assert isinstance(run(client, script + call.format(short)), int), call
        reply = run(client, f"MULTI, {listed('HGET h b{},')} DEL k, EXEC")
        assert "fewer commands" in str(reply)[:300]
        assert len(run(client, "XREADGROUP GROUP new c COUNT 20 STREAMS x >")[0][1]) == 20


@pytest.mark.slow
@pytest.mark.parametrize(
    "line",
    [
        "ZRANGEBYSCORE z 1 2",
        "ZREVRANGEBYLEX lex [2 (1999",
        "XRANGE x 5 6",
        "XREAD STREAMS x 1998",
        "SINTER a b",
        "SDIFF a a",
        "SORT a LIMIT 0 2",
        "HKEYS h",
        "LPOS l 7 COUNT 0",
        "LINDEX l 0",
        "RPOP l",
    ],
)
def test_a_transaction_with_many_small_replies_from_large_values_runs(line):
    numbers = [str(number) for number in range(1, 2_000)]
    with SimulatedServer(*LIMITED) as server:
        server.use_default_page_limits()
        node, scored = server.leader(), [word for at in numbers for word in (at, at)]
        node.pipeline(
            ["ZADD", "z", *scored],
            ["ZADD", "lex", *[word for at in numbers for word in ("0", at)]],
            ["SADD", "a", *numbers],
            ["SADD", "b", *[f"-{at}" for at in numbers]],
            ["HSET", "h", "one", ITEMS[0], "other", ITEMS[1]],
            ["RPUSH", "l", *numbers, ITEMS[0] * 10],
            *[f"XADD x {at} f v" for at in numbers if line[0] == "X"],
        )
        *_, replies = node.pipeline("MULTI", *[line] * 300, "INCR n", "EXEC")
        assert isinstance(replies, list), replies
        assert replies[-1] == 1


def test_writes_that_fit_only_one_after_another_all_run():
    with SimulatedServer(*LIMITED, "--maxmemory-clients", "0") as server:
        clients = [raw(server.nodes[0]) for _ in range(5)]
        for item in ITEMS:
            clients[0].sadd("s", item)
        tasks = [server.spawn(lambda client=client: client.spop("s", 20)) for client in clients]
        assert sorted([item for task in tasks for item in task.result()]) == ITEMS


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [2, 3])
def test_replies_in_parts_have_the_elements_of_their_moment(protocol):
    def of_stream(entries):
        return [[b"x", entries]] if protocol == 2 else {b"x": entries}

    with SimulatedServer() as server:
        client, blocked = raw(server.nodes[0], protocol), raw(server.nodes[0], protocol)
        for number, item in enumerate(ITEMS):
            client.xadd("x", {"f": item}, f"1-{number}")
            client.zadd("z", {item: 1})
            client.rpush("l", item)
        entries = [[b"1-%d" % number, [b"f", item]] for number, item in enumerate(ITEMS)]
        client.xgroup_create("x", "g")
        task = server.spawn(lambda: run(blocked, "XREADGROUP GROUP g c BLOCK 0 STREAMS x >"))
        server.advance(0.1)
        run(client, "XGROUP SETID x g 0, XADD x 2-0 f v, XDEL x 2-0")
        assert task.result() == of_stream([*entries, [b"2-0", [b"f", b"v"]]])
        replies = run(
            client,
            "MULTI, XREADGROUP GROUP g c STREAMS x 0, XAUTOCLAIM x g d 0 0 COUNT 200, "
            "XADD x 3-0 f v, XREADGROUP GROUP g e CLAIM 0 STREAMS x >, COPY z y, ZPOPMAX z 99, "
            "ZMPOP 1 y MIN COUNT 999, LMPOP 1 l RIGHT COUNT 99, DEL x y z l, EXEC",
        )
        score = b"1" if protocol == 2 else 1.0
        pairs = [[item, score] for item in ITEMS]
        assert replies == [
            of_stream([*entries, [b"2-0", None]]),
            [b"0-0", entries, [b"2-0"]],
            b"3-0",
            of_stream([*[[*entry, 0, 3] for entry in entries], [b"3-0", [b"f", b"v"], 0, 0]]),
            1,
            [each for pair in pairs[:0:-1] for each in pair] if protocol == 2 else pairs[:0:-1],
            [b"y", pairs],
            [b"l", ITEMS[:0:-1]],
            3,
        ]


def test_documents_and_payloads_that_expand_are_refused_and_keys_stay_deletable():
    with SimulatedServer() as server:
        client = raw(server.nodes[0])
        client.execute_command("JSON.SET", "t", "$", b'{"a":"%b"}' % b"".join(ITEMS[:40]))
        client.execute_command("JSON.SET", "j", "$", b'{"a":[%b1]}' % (b'{"n":"ab"},' * 180_000))
        client.config_set("memory-limit", "81mb")
        assert run(client, "JSON.SET t $.b 1") == b"OK"  # a long string does not expand
        assert "Divide the document" in str(run(client, "JSON.SET j $.b 1"))
        assert run(client, "JSON.DEL j") == 1
        with pytest.raises(redis.OutOfMemoryError):  # one compressed byte that declares 1 GiB
            client.restore("r", 0, b"\0\xc3\x01\x80\x40\0\0\0x" + bytes(10))


@pytest.mark.slow
@pytest.mark.parametrize("count", [0, 1500, -1500])
def test_a_removal_in_parts_takes_the_right_items(count):
    items = [b"%d" % number if number % 5 == 0 else b"x" for number in range(2500)]
    places = [at for at, item in enumerate(items) if item == b"x"]
    removed = set(places[:count] if count > 0 else places[count:])
    with SimulatedServer() as server:
        client = raw(server.nodes[0])
        client.rpush("l", b"0" * 5_000_000, *items)  # too large for any other form
        assert client.lrem("l", count, "x") == len(removed)
        assert client.lrange("l", 1, -1) == [
            item for at, item in enumerate(items) if at not in removed
        ]


@pytest.mark.slow
def test_one_rename_serves_many_blocked_pops():
    with SimulatedServer(*LIMITED, "--maxmemory-clients", "0") as server:
        client, *others = [raw(server.nodes[0]) for _ in range(11)]
        for item in ITEMS:
            client.rpush("all", item)
        tasks = [server.spawn(partial(run, each, "BLMPOP 0 1 l LEFT COUNT 10")) for each in others]
        server.advance(0.1)
        client.rename("all", "l")
        assert sorted([item for task in tasks for item in task.result()[1]]) == ITEMS
