"""`respkv restore --undo-user --replay`: which increments are kept, and what stays a conflict."""

import pytest
from hiredis import ReplyError

from respkv.tools.backup.undo import undo as undo_module
from tests.tools.backup.tools import create, quiet_moment, run, wait_past
from tests.tools.backup.undoing import conflicts_of, logged_in, replay, undo

pytestmark = pytest.mark.system

INT64_MAX = 2**63 - 1
GUARDED = """
if tonumber(redis.call('GET', KEYS[1])) < tonumber(ARGV[1]) then return 0 end
redis.call('DECRBY', KEYS[1], ARGV[1]); redis.call('INCRBY', KEYS[2], ARGV[1])
"""


@pytest.fixture
def bad(source):
    return logged_in(source, "bad")


@pytest.fixture
def good(source):
    return logged_in(source, "good")


def send(user, *commands):
    """Run commands that may fail."""
    with user.connect() as client:
        return client.pipeline(*commands)


def wait_for_expiry(source, milliseconds):
    seconds, microseconds = map(int, source.call("TIME"))
    wait_past(1000 * seconds + microseconds // 1000 + milliseconds)


# What is there before, what the bad user does, and the increments; K stands for the key.
FAR = "4000000000000"
REPLAYED = [
    (["SET K 5"], ["SET K 900"], ["INCR K", "decr K", "INCRBY K 7", "DECRBY K 20"]),
    ([f"SET K 5 PXAT {FAR}"], ["SET K 9"], ["INCR K"]),
    (["SET K 5"], ["SET K 9 EX 1000"], ["INCR K"]),
    ([], ["SET K 9"], ["DECR K"]),
    (["SET K 5"], ["DEL K"], ["INCR K"]),
    (["SET K 5"], ["PEXPIREAT K 1"], ["INCR K"]),
    (["SET K 0.1"], ["SET K 1e30"], ["INCRBYFLOAT K 0.2", "INCRBYFLOAT K 1e-17"]),
    (["SET K -0"], ["SET K 1"], ["INCRBYFLOAT K -0.0"]),
    ([f"SET K {INT64_MAX - 1}"], ["SET K 0"], ["INCR K", f"DECRBY K {INT64_MAX}"]),
    (["HSET K a 1 b 1.5"], ["HSET K a 9 c 9"], ["HINCRBY K a 2", "HINCRBYFLOAT K c 0.1"]),
    (["HSET K a 1 b 2", f"HPEXPIREAT K {FAR} FIELDS 1 a"], ["HSET K a 9"], ["HINCRBY K a 1"]),
    (["HSET K a 1"], ["HEXPIRE K 1000 FIELDS 1 a"], ["HINCRBY K a 1"]),
    (["ZADD K 0.1 a 2 b"], ["ZREM K b"], ["ZINCRBY K 0.2 a", "ZINCRBY K -inf b"]),
    (["ZADD K 1 a"], ["ZADD K inf a"], ["ZINCRBY K 5 a"]),  # which changes nothing
    (["ZADD K -0 a"], ["ZADD K 1 a 1 b"], ["ZINCRBY K -0 a", "ZINCRBY K -0 b"]),
    (["SET K 5"], ["INCR K", "DECR K"], ["INCR K"]),
    (["SET K 5"], ["SET K 9"], ["RESPKV.ONCE K 1 INCR K", "RESPKV.ONCE K 1 INCR K"]),
    (["SET K 5"], ["SET K 9"], ["MULTI", "INCR K", "GET K", "INCR K", "EXEC"]),
    (["SET K 5"], ["SET K 9"], ["INCR K", "MULTI", "INCR K", "EXEC IFEQ K never"]),
    (
        ["ZADD K " + " ".join([f"{number} m{number}" for number in range(30_000)])],
        ["ZREMRANGEBYRANK K 5 -5"],
        ["ZINCRBY K 0.5 m100"],
    ),
]


def test_each_key_ends_as_on_a_server_that_the_bad_user_never_reached(
    source, target, bad, good, url
):
    def phase(number):
        return [
            [f"key{at}" if word == "K" else word for word in command.split()]
            for at, case in enumerate(REPLAYED)
            for command in case[number]
        ]

    def reads(deployment):
        scores = deployment.run("ZRANGE key14 0 -1 WITHSCORES", "HPEXPIRETIME key10 FIELDS 2 a b")
        return deployment.state().keys, scores, deployment.run("HTTL key11 FIELDS 1 a")

    send(source, *phase(0))
    since = quiet_moment()
    send(bad, *phase(1))
    create(url, source)
    assert not any(isinstance(reply, ReplyError) for reply in send(good, *phase(2)))
    send(target, *phase(0), *phase(2))
    planned, result = replay(source, url, since, "--dry-run"), replay(source, url, since)
    assert reads(source) == reads(target)
    assert (result["complete"], result["replayed"]) == (True, len(REPLAYED))
    assert len(planned.pop("values")) == len(REPLAYED)
    assert planned == result | {"dry_run": True}
    send(good, *phase(2)[:4])
    send(target, *phase(2)[:4])
    assert replay(source, url, since)["replayed"] == undo(source, url, since)["restored"] == 0
    assert reads(source) == reads(target)


FAILS = "an increment fails on its old state"
FAILED = "an increment by 'good' failed"
WRITTEN = "written by 'good'"
EXPIRED = "it or one of its fields has expired"
WOULD_EXPIRE = "it or one of its fields would have expired without this user"
CONFLICTS = [
    (["SET K 5"], ["SET K 9"], ["INCR K", "SET K 11", "INCR K"], WRITTEN),
    (["SET K 5"], ["SET K 9"], ["INCR K", "EXPIRE K 1000"], WRITTEN),
    (["ZADD K 1 a"], ["ZADD K 2 a"], ["ZADD K INCR 1 a"], WRITTEN),
    (["HSET K a 1"], ["HSET K a 2"], ["HINCRBY K a 1", "HSET K b 1"], WRITTEN),
    (["SET K 5"], ["SET K text"], ["INCR K"], FAILED),
    (["SET K 5"], [f"SET K {INT64_MAX}"], ["DECR K", "INCRBY K 2"], FAILED),
    (["SET K 5"], ["DEL K", "SADD K a"], ["MULTI", "INCR K", "EXEC"], FAILED),
    (["SET K 5"], ["SET K text"], [("EVAL", "redis.pcall('INCR', KEYS[1])", "1", "K")], FAILED),
    (["SET K 5"], ["SET K text"], ["RESPKV.ONCE K 1 INCR K"], FAILED),
    ([f"SET K {INT64_MAX}"], ["SET K 0"], ["INCR K", "DECR K"], FAILS),
    (["SET K 1.5"], ["SET K 1"], ["INCR K"], FAILS),
    (["SET K 5"], ["DEL K"], ["HINCRBY K a 1"], FAILS),
    (["XADD K 1-1 a 1"], ["DEL K"], ["INCR K"], FAILS),
    (["ZADD K inf a"], ["ZADD K 0 a"], ["ZINCRBY K -inf a"], FAILS),
    (["SET K 5"], ["PEXPIRE K 1"], ["INCR K"], EXPIRED),
    (["SET K 5"], ["PEXPIRE K 1500"], ["INCR K"], EXPIRED),
    (["HSET K a 1 b 1"], ["HPEXPIRE K 1 FIELDS 1 a"], ["HINCRBY K a 1"], EXPIRED),
    (["SET K 5 PX 1500"], ["SET K 9"], ["INCR K"], WOULD_EXPIRE),
    (["HSETEX K PX 1500 FIELDS 1 a 1"], ["HSET K a 9"], ["HINCRBY K b 1"], WOULD_EXPIRE),
]


def test_what_would_be_a_guess_stays_a_conflict_with_its_whole_group(source, bad, good, url):
    def named(commands, at):
        argvs = [each.split() if isinstance(each, str) else each for each in commands]
        return [[f"key{at}" if word == "K" else word for word in argv] for argv in argvs]

    for at, (before, *_) in enumerate(CONFLICTS):
        send(source, *named(before, at))
    since = quiet_moment()
    for at, (_, damage, *_) in enumerate(CONFLICTS):
        send(bad, "MULTI", *named(damage, at), f"SET linked{at} 9", "EXEC")
    quiet_moment()
    for at, (_, _, later, _) in enumerate(CONFLICTS):
        send(good, *named(later, at), f"INCR linked{at}")
    create(url, source)
    wait_for_expiry(source, 1_500)
    before, expected = source.state(), {}
    for at, (*_, reason) in enumerate(CONFLICTS):
        expected[f"key{at}"] = reason
        expected[f"linked{at}"] = f"linked to 'key{at}' by this user's writes"
    assert conflicts_of(replay(source, url, since, "--dry-run")) == expected
    assert conflicts_of(replay(source, url, since)) == expected
    assert source.state() == before


def test_an_expiry_is_remembered_but_matters_only_beside_increments(source, bad, good, url):
    source.run("MSET again 5 quiet 5")
    since = quiet_moment()
    bad.run("PEXPIRE again 1", "PEXPIRE quiet 1")
    quiet_moment()
    good.run("INCR again")
    bad.run("SET again 9")
    create(url, source)
    assert conflicts_of(replay(source, url, since)) == {"again": EXPIRED}
    assert source.run("MGET again quiet") == [[b"9", b"5"]]


def test_match_chooses_the_replayed_keys_and_divides_no_group(source, bad, good, url):
    source.run("MSET w:a 1 id 1 w:b 1 note 1 other 1")
    since = quiet_moment()
    bad.run("MSET w:a 9 id 9", "MSET w:b 9 note 9", "SET other 9")
    good.run("INCR w:a", "INCR id", "INCR w:b")
    create(url, source)
    words = "restore", url, "--undo-user", "bad", "--since", since, "--port", source.port
    assert "--replay --match PATTERN" in run(*words, "--dry-run").out
    assert list(conflicts_of(replay(source, url, since, match="w:*"))) == ["id", "w:a"]
    assert source.run("MGET w:a id w:b note other") == [[b"10", b"10", b"2", b"1", b"1"]]


def test_a_script_is_replayed_without_its_checks(source, bad, good, url):
    source.run("MSET a 10 b 10")
    since = quiet_moment()
    bad.run("SET a 1000")
    for amount in ("500", "5000"):
        good.call("EVAL", GUARDED, "2", "a", "b", amount)
    create(url, source)
    assert replay(source, url, since)["increments"] == 1
    assert source.run("MGET a b") == [[b"-490", b"510"]]


def test_databases_are_kept_apart_also_after_a_flush(source, bad, good, url):
    for db in (0, 3):
        source.run(f"SET key {10 * db}", db=db)
    since = quiet_moment()
    bad.call("FLUSHALL")
    send(good, "INCR key", "MULTI", "SELECT 3", "INCRBY key 2", "SELECT 5", "INCR key", "EXEC")
    create(url, source)
    assert replay(source, url, since)["replayed"] == 2
    assert [source.run("GET key", db=db)[0] for db in (0, 3, 5)] == [b"1", b"32", b"1"]


def test_after_a_gap_nothing_is_replayed(source, bad, good, url):
    source.run("MSET busy 0 quiet 0")
    since = quiet_moment()
    bad.run("SET busy 9", "SET quiet 9")
    good.run("INCR busy")
    create(url, source)
    good.run("SET unrelated 1")
    source.call("SAVE")
    assert conflicts_of(replay(source, url, since)) == {
        "busy": "incremented, and the log has a gap"
    }
    assert source.run("MGET busy quiet") == [[b"10", b"0"]]


def test_later_runs_with_other_periods_count_each_write_once(source, bad, good, url):
    moments = []
    for amount in (10, 100, 1000):
        moments.append(quiet_moment())
        bad.run(f"INCRBY key {amount}")
        good.run("INCR key")
    first, second, third = moments
    create(url, source)
    for period, value, conflicts in [
        ((second, "--until", third), 1013, 0),
        ((second, "--until", third), 1013, 0),
        ((third,), 1013, 1),  # its old state has the 100
        ((second,), 13, 0),
        ((first, "--until", second), 13, 1),  # it would replay the 100 and the 1000
        ((first,), 3, 0),
        ((second,), 3, 0),
    ]:
        assert len(replay(source, url, *period)["conflicts"]) == conflicts, period
        assert source.run("GET key") == [b"%d" % value], period


def test_the_undo_of_another_user_is_a_conflict(source, bad, url):
    other = logged_in(source, "other")
    since = quiet_moment()
    other.run("INCRBY key 100")
    bad.run("INCRBY key 10")
    source.run("INCR key")
    create(url, source)
    assert replay(source, url, since, "--undo-user", "other")["complete"]
    assert conflicts_of(replay(source, url, since)) == {"key": "written by an undo of 'other'"}
    assert source.run("GET key") == [b"11"]


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_an_increment_that_no_node_notices_is_not_lost(
    source, bad, good, url, monkeypatch, is_interrupted
):
    source.run("ZADD scores 1 a", "SET total 1")
    since = quiet_moment()
    send(bad, "MULTI", "ZADD scores 1e300 a", "SET total 9", "EXEC")
    create(url, source)
    replies_to = undo_module.replies_to

    def overtaking(*arguments):
        monkeypatch.undo()
        good.run("ZINCRBY scores 5 a")  # after the tool has read the log; the score stays
        replies = replies_to(*arguments)
        if is_interrupted:
            raise KeyboardInterrupt
        return replies

    monkeypatch.setattr(undo_module, "replies_to", overtaking)
    if is_interrupted:
        with pytest.raises(KeyboardInterrupt):
            replay(source, url, since)
    result = replay(source, url, since)
    assert (result["complete"], result["restored"]) == (True, 1 if is_interrupted else 2)
    assert source.run("ZSCORE scores a", "GET total") == [b"6", b"1"]
    assert replay(source, url, since)["restored"] == 0


def test_a_dry_run_shows_values_shortened_and_as_json_whole(source, bad, good, url):
    binary, long = b"\xff\n", "x" * 500
    fields = [word for number in range(100) for word in (f"field{number}", "1")]
    source.run(("HSET", "hash", *fields), ("SET", binary, b"\xfe\x1b"), ("SET", "long", long))
    source.run("JSON.SET json $ [1]", "XADD stream 1-1 a 1", "BF.ADD bloom a", "RPUSH list a")
    source.run(f"SET wallet 5 PXAT {FAR}", f"HPEXPIREAT hash {FAR} FIELDS 1 field0", "SADD set a")
    since = quiet_moment()
    bad.run("SET wallet 9", "HSET hash field99 9", ("DEL", binary), "SET long y")
    bad.run("HPERSIST hash FIELDS 1 field0")
    bad.run("DEL json stream bloom list set")
    bad.run(("ZADD", "new", "1", binary), db=2)
    good.run("INCR wallet", "HINCRBY hash field99 1")
    create(url, source)
    listed = replay(source, url, since, "--dry-run")["values"]
    values = {str(each["key"]): (each["present"], each["result"]) for each in listed}
    expires = "2096-10-02T07:06:40.000Z"
    assert values["wallet"] == (
        {"type": "string", "value": "10", "expires": None},
        {"type": "string", "value": "6", "expires": expires},
    )
    assert values["long"][1]["value"] == long
    assert values["{'base64': '/wo='}"][1]["value"] == {"base64": "/hs="}
    assert values["hash"][1]["value"] == dict.fromkeys(fields[::2], "1") | {"field99": "2"}
    assert values["hash"][1]["expiring_fields"] == [{"field": "field0", "expires": expires}]
    words = "--undo-user", "bad", "--since", since, "--port", source.port, "--dry-run"
    lines = run("restore", url, *words, "--replay", "--match", "*").out.splitlines()
    assert {
        "It would replay 2 increments on 2 keys.",
        f"  'wallet': '10' -> '6' (expires {expires})",
        """  'hash': hash {"field99": "10"}... -> hash {"field99": "2"}... (1 expiring field)""",
        f"  'long': 'y' -> '{long[:100]}'...",
        r"  '\xff\n': absent -> '\xfe\x1b'",
        """  'new' in database 2: zset [{"member": {"base64": "/wo="}, "score": 1}] -> absent""",
        """  'json': absent -> ReJSON-RL "[1]\"""",
        """  'list': absent -> list ["a"]""",
        """  'stream': absent -> stream [{"id": "1-1", "fields": {"a": "1"}}]""",
    } <= set(lines)
    assert source.run("GET wallet") == [b"10"]
