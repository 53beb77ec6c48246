"""Each paged type replies like its object, with tiny pages and through checkpoints and compactions."""

import tracemalloc
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from respkv.data.commands.streams.pending import xpending
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.paged.forms import reloaded
from respkv.data.keyspace.snapshots.rdb_writer import RdbWriter
from respkv.data.keyspace.types.values import Container
from respkv.data.wire.reply import SteppedReply
from tests.data.commands.comparison import EXAMPLES
from tests.data.storage.pair import Pair

# In a call, K is a key, N a number, S a signed one, M a member, V a value, and I a stream ID. A word
# that ends with * stands for itself and the rest of the call, many times.
GENERIC = "COPY K K REPLACE; RENAME K K; COPY K K DB 1 REPLACE; SWAPDB 0 1; DUMP K; PEXPIRE K 9N"
CALLS = {
    "list": """RPUSH K V*; LPUSH K V*; RPUSH K V; LPUSH K V; LPOP K; RPOP K; LPOP K N; RPOP K N;
        LRANGE K S S; LINDEX K S; LSET K S V; LINSERT K BEFORE V V; LINSERT K AFTER V V; LLEN K;
        LREM K S V; LREM K 0 V; LTRIM K N -N; LTRIM K 1 -2; LPOS K V RANK S COUNT 0; LPOS K V MAXLEN N;
        LMOVE K K LEFT RIGHT; LMOVE K K RIGHT LEFT; LMPOP 2 K K RIGHT COUNT N; SORT K ALPHA STORE K""",
    "hash": """HSET K M* V; HSET K M* V; HSET K M V; HDEL K M*; HDEL K M; HGET K M; HMGET K M M M;
        HINCRBY K nM S; HGETALL K; HVALS K; HSCAN K N COUNT N; HRANDFIELD K S WITHVALUES; HLEN K;
        HRANDFIELD K; HPEXPIRE K 1N FIELDS 3 M M M; HSETEX K PX N1 FIELDS 2 M V M V; HGETDEL K FIELDS 1 M;
        HPERSIST K FIELDS 2 M M; HPTTL K FIELDS 2 M M; KEYS *; EXISTS K; SCAN 0 TYPE hash""",
    "set": """SADD K M*; SADD K N*; SADD K M; SREM K M*; SREM K M; SPOP K; SPOP K N; SMEMBERS K;
        SISMEMBER K M; SMOVE K K M; SSCAN K N COUNT N; SRANDMEMBER K S; SINTER K K; SINTERCARD 2 K K LIMIT N;
        SUNIONSTORE K K K; SDIFF K K; SINTERSTORE K K K; SORT K ALPHA LIMIT 0 N""",
    "zset": """ZADD K S* M; ZADD K S* M; ZADD K 0* M; ZADD K S M; ZADD K GT CH S M S M; ZINCRBY K S.5 M;
        ZADD K inf M -inf M; ZREM K M*; ZREM K M; ZSCORE K M; ZRANK K M; ZREVRANK K M WITHSCORE;
        ZRANGE K S S WITHSCORES; ZRANGE K S (S BYSCORE LIMIT N N; ZRANGE K +inf (S BYSCORE REV;
        ZRANGEBYLEX K [M (M; ZCOUNT K (S inf; ZPOPMIN K; ZPOPMAX K N; ZPOPMIN K N; ZREMRANGEBYRANK K N S;
        ZREMRANGEBYSCORE K S S; ZREMRANGEBYLEX K (M [M; ZSCAN K N COUNT N; ZRANDMEMBER K S WITHSCORES;
        ZUNIONSTORE K 2 K K WEIGHTS S 2; ZINTER 2 K K WITHSCORES; ZDIFF 2 K K; ZRANGESTORE K K N S""",
    "stream": """XADD K * f V; XADD K * f V g V; XADD K MAXLEN N0 * f V; XADD K MAXLEN ~ N0 * f V;
        XADD K I f V; XADD K IDMP M M * f V; XDEL K I*; XTRIM K MINID I; XTRIM K MAXLEN N ACKED;
        XTRIM K MINID I DELREF; XSETID K I; XRANGE K I + COUNT N; XREVRANGE K I - COUNT N;
        XREAD COUNT N STREAMS K I; XGROUP CREATE K gG 0; XGROUP SETID K gG I; XGROUP DELCONSUMER K gG cG;
        XREADGROUP GROUP gG cG COUNT N STREAMS K >; XREADGROUP GROUP gG cG COUNT N STREAMS K >;
        XREADGROUP GROUP gG cG COUNT N STREAMS K I; XREADGROUP GROUP gG cG COUNT N CLAIM 0 STREAMS K >;
        XACK K gG I*; XACKDEL K gG ACKED IDS 2 I I; XNACK K gG FAIL IDS 2 I I FORCE; XPENDING K gG;
        XPENDING K gG I + N cG; XCLAIM K gG cG 0 I I FORCE; XAUTOCLAIM K gG cG 0 I COUNT N;
        XINFO STREAM K FULL; XINFO GROUPS K; XGROUP DESTROY K g1""",
}


def word_for(random: Random, template: str) -> bytes:
    if (template.isupper() and len(template) > 2) or template in ("GT", "CH", "DB", "PX"):
        return template.encode()
    number = random.randrange(random.choice((3, 30, 300)))
    member = f"m{number}" + "." * (number % 7 == 0) * number
    fields = {
        "K": random.choice("aab"),
        "N": number,
        "S": number * random.choice((1, -1)),
        "M": member,
        "V": member * (number % 4),
        "I": f"{random.randrange(400)}-1",
        "G": random.randrange(2),
    }
    return "".join(str(fields.get(letter, letter)) for letter in template).encode()


def call_for(random: Random, line: str) -> list[bytes]:
    words = line.split()
    for at, word in enumerate(words):
        if word.endswith("*") and len(word) > 1:
            words[at:] = [word[:-1], *words[at + 1 :]] * random.choice((2, 40, 400))
            break
    return [word_for(random, word) for word in words]


def fill_streams(pair: Pair) -> None:
    for key in "ab":
        pair.call(f"XGROUP CREATE {key} g0 0 MKSTREAM".encode().split())
        for number in range(1, 400, 1 + (key == "b")):
            pair.call([b"XADD", key.encode(), b"%d-1" % number, b"f", bytes(number % 5 * 200)])


@pytest.mark.slow
@pytest.mark.parametrize("kind", CALLS)
@settings(max_examples=EXAMPLES // 12)
@given(
    st.integers(0, 1 << 32),
    st.sampled_from([0, 20_000, 1 << 30]),
    st.sampled_from([(0, 16), (4, 128), (150, 400)]),
)
def test_random_calls(kind: str, seed: int, cache_bytes: int, page_limits) -> None:
    pair = Pair(seed, cache_bytes, page_limits)
    random, lines = pair.random, CALLS[kind].split(";") * 3 + GENERIC.split(";")
    if kind == "stream":
        fill_streams(pair)
    views, paged = [], 0
    for step in range(150):
        pair.call(call_for(random, random.choice(lines[:2] if step % 25 == 0 else lines)))
        if step % 3 == 0:
            pair.interrupt()
        value = pair.stored.keyspace.database.get_cached(b"a")
        if isinstance(value, Container) and value.is_paged():
            paged += 1
            if step % 10 == 0:
                views.append((value.view(), value.dump()))
    assert paged or page_limits[0] > 4
    assert all(view.dump() == dump for view, dump in views)
    views.clear()
    pair.finish()


def numbered(pair: Pair, line: str, count: int) -> None:
    for number in range(1, count + 1):
        pair.run(line.format(n=number, long="x" * 300))


def test_a_copy_that_is_made_during_a_compaction_keeps_its_records() -> None:
    for steps in range(0, 12, 2):
        pair = Pair(page_limits=(4, 64))
        numbered(pair, "HSET a f{n} {long}", 30)
        numbered(pair, "HSET a f{n}1 new; SET s {long}", 20)
        pair.stored.compact(steps)
        pair.run("COPY a b; DEL a")
        pair.stored.compact()
        pair.finish()


@pytest.mark.parametrize(
    ("fill", "probe"),
    [
        ("RPUSH a {long}{n}", "LPOP a"),
        ("XADD a {n}-1 f {long}", "XRANGE a - + COUNT 1"),
        ("ZADD a {n} {long}{n}", "ZPOPMIN a"),
        ("HSET a {n} {long}", "HGET a 7"),
        ("HSETEX h{n} EX 99 FIELDS 1 f {long}", "HTTL h7 FIELDS 1 f"),
    ],
)
def test_a_restart_and_the_next_save_leave_the_elements_on_disk(fill: str, probe: str) -> None:
    pair, size = Pair(cache_bytes=20_000, page_limits=(100, 512)), 600 * 300
    numbered(pair, fill, 600)
    stored = pair.stored
    stored.save_all()
    stored.restart_unchecked()
    pair.use_stored()
    assert stored.disk.read_bytes < size // 2  # mostly the counters of WATCH, and the index
    written = stored.store.records.appended_bytes
    pair.run(probe)
    stored.save_all()
    assert stored.store.records.appended_bytes - written < size // 10
    assert stored.keyspace.database.cache.pinned.whole.size == 0
    assert stored.keyspace.database.pinned_bytes() < size // 10
    assert stored.keyspace.used_bytes() > size
    pair.finish()


def test_a_medium_collection_gets_pages_only_when_it_is_loaded_twice() -> None:
    pair = Pair()
    pair.run("SADD a " + " ".join(f"{number:0120}" for number in range(600)))
    for line in ("TTL a", "SCARD a", "TTL a", "SISMEMBER a 1"):
        pair.run(line)
        assert not pair.stored.keyspace.backing.subtables.by_number
    pair.run("SISMEMBER a 1")
    assert pair.stored.keyspace.database.get_cached(b"a").is_paged()
    pair.finish()


@pytest.mark.slow
def test_a_scan_of_a_long_list_stays_near_the_limit_of_the_cache() -> None:
    pair = Pair(cache_bytes=8_000, page_limits=(4, 64))
    pair.call([b"RPUSH", b"a", *[b"%d" % (number % 9) for number in range(3_000)]])
    pair.run("EXISTS a; LREM a 0 5")
    assert pair.stored.budget.used_bytes < 40_000
    pair.finish()


def test_ids_below_those_of_an_emptied_node_are_found_as_in_memory() -> None:
    pair = Pair(page_limits=(0, 64))
    pair.run("XADD a 9000-1 f v; XADD a 9001-1 f v; XDEL a 9001-1; XTRIM a MINID 9001")
    pair.run_as_redis_7("XSETID a 1")
    numbered(pair, "XADD a {n}1-1 f {long}", 60)
    numbered(pair, "XRANGE a {n}0 + COUNT 2; XDEL a {n}11-1", 60)
    pair.finish()


def test_a_search_for_idle_entries_in_a_long_pending_list_takes_steps() -> None:
    pair = Pair(cache_bytes=1 << 20, page_limits=(100, 512))
    pair.run("XGROUP CREATE a g 0 MKSTREAM")
    numbered(pair, "XADD a {n}-1 f v", 2_200)
    pair.run("XREADGROUP GROUP g c STREAMS a >; XCLAIM a g c 0 2150-1 IDLE 900000")
    pair.run("XNACK a g FAIL IDS 1 2160-1")
    pair.run("XPENDING a g IDLE 800000 - + 5; XPENDING a g IDLE 800000 - + 5 c")
    reply = xpending(pair.stored.keyspace, b"XPENDING a g IDLE 800000 - + 5".split())
    assert isinstance(reply, SteppedReply)
    pair.run("DEL a")
    assert [entry[0] for entry in reply.finish()] == [b"2150-1", b"2160-1"]


@pytest.mark.parametrize(
    "fill",
    [
        "RPUSH k {}",
        "SADD k {}",
        "ZADD k 1 {}",
        "HSET k {} v",
        "HSETEX k EX 99 FIELDS 1 {} v",
        "XADD k * f {}",
    ],
)
@pytest.mark.slow
def test_an_export_holds_only_a_part_of_a_paged_value(fill: str, tmp_path) -> None:
    pair, count = Pair(page_limits=(4, 4_096)), 1_000
    for number in range(count):
        pair.call(fill.format(f"{number:x<3000}").encode().split())
    whole = Keyspace()
    whole.set(b"k", reloaded(pair.stored.keyspace.lookup(b"k"), None))
    for name, keyspace in (("whole", whole), ("paged", pair.stored.keyspace)):
        with (tmp_path / name).open("w+b") as file:
            tracemalloc.start()
            try:
                list(RdbWriter(file, "redis").adding_keys(keyspace, pair.now_ms, 5))
                _, peak = tracemalloc.get_traced_memory()
            finally:
                tracemalloc.stop()
    assert peak < 3_000 * count
    assert (tmp_path / "paged").read_bytes() == (tmp_path / "whole").read_bytes()
