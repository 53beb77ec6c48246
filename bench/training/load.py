"""What the training's clients send: the application workloads, and every command group."""

import shlex
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack
from random import Random
from typing import Any

from bench.applications.workloads import WORKLOADS, Unit, Workload
from bench.cliffs.case import expand
from bench.cliffs.commands import COMMANDS, fixture_commands, fixtures_of
from bench.cliffs.libraries import LIBRARIES
from bench.cliffs.searches import SMALL_SEARCHES
from respkv.data.keyspace.cache.key_map import LOOK_AHEAD_KEYS_MIN
from tests.harness.client import NOT_RUN, Client

Connect = Callable[[], Client]

CLIENTS = (1, 4, 16)
PIPELINE = 16
KEYS = 200  # few, so that most reads find a value
# A change of leader must not fail the build.
_DURING_ELECTIONS = (*NOT_RUN, "EXECABORT ")
_JOB_SCRIPT = shlex.quote("""
local job = cjson.decode(ARGV[1])
local id = redis.call('INCR', KEYS[1] .. ':id')
redis.call('HMSET', KEYS[1], 'id', id, 'data', cjson.encode(job), 'tags', cmsgpack.pack(job.tags))
redis.call('XADD', KEYS[1] .. ':events', 'MAXLEN', '~', 100, '*', 'event', 'added')
redis.call('LPUSH', KEYS[1] .. ':wait', id)
redis.call('RPOPLPUSH', KEYS[1] .. ':wait', KEYS[1] .. ':active')
redis.call('LREM', KEYS[1] .. ':active', -1, id)
redis.call('ZADD', KEYS[1] .. ':due', job.delay, id)
redis.call('ZRANGEBYSCORE', KEYS[1] .. ':due', 0, 10, 'LIMIT', 0, 1)
redis.call('ZPOPMIN', KEYS[1] .. ':due')
return {id, redis.call('HMGET', KEYS[1], 'id', 'absent'), redis.pcall('HEXISTS', KEYS[1], 'id')}
""")
# Frequent commands beside those of the workloads. `@` stands for a key, `%` for a number.
_FREQUENT = (
    *("SET @ value:%", "GET @", "INCR @n", "SETEX @e 60 %", "MSET @ % @m %", "DEL @m", "PING"),
    *("RPUSH @l % %", "LRANGE @l 0 9", "LPOP @l", "BRPOP @l 0.01", "LLEN @l", "PUBLISH @ %"),
    *("SADD @s m% a", "SISMEMBER @s a", "SREM @s a", "SPOP @s", "HSET @h f% 1", "HDEL @h f%"),
    *("ZADD @z % m%", "ZINCRBY @z 1.5 a", "ZSCORE @z a", "ZRANK @z a", "ZREM @z a"),
    *("ZRANGE @z 0 9 WITHSCORES", "HGET @h f%"),
    f"""EVAL {_JOB_SCRIPT} 1 @j '{{"name": "resize", "delay": 2.5, "tags": ["a", %]}}'""",
)
_ONCE = "RESPKV.ONCE client% 1 INCR @n"
# Without writes beside them, these need ReadIndex rounds.
_READS = ("GET @", "MGET @ @n @m", "HGETALL @j", "TTL @e", "LRANGE @l 0 9", "ZRANGE @z 0 9")
# So short that an unoptimized function shows in their cost.
_SHORT = (
    *("WATCH a", "UNWATCH", "RENAME l m", "RENAME m l", "LPOS l 5", "LPUSH l a", "BRPOP l 1"),
    *("XADD x %-1 f v", "XCLAIM x g c 0 %-1 FORCE", "XACK x g %-1", "XTRIM x MINID %"),
    *("SINTERCARD 2 s t LIMIT 1", "SCAN 0 MATCH s*", "BITCOUNT b", "BF.MADD bloom % a%"),
)
_HANDSHAKE = (
    *("HELLO 3 AUTH app secret", "AUTH app secret", "CLIENT SETINFO LIB-NAME training"),
    *("SELECT 0", "INFO", "CLIENT LIST", "GET session"),
)
# The groups that `bench.cliffs` has no cases for.
_OTHER_GROUPS = (
    *("WATCH a", "MULTI", "INCR a", "EXEC", "SUBSCRIBE news", "UNSUBSCRIBE news", "INFO"),
    *("CLIENT SETNAME training", "ECHO a", "TIME"),
    *("BF.ADD bloom a", "BF.MADD bloom a b", "BF.MEXISTS bloom a c"),
    *("JSON.SET j $ [1,[2]]", "JSON.GET j $", "JSON.SET j $[0] 3", "JSON.GET j $[1]", "FT._LIST"),
)


def _repeating(commands: Sequence[str], length: int) -> Workload:
    """Return a workload whose units repeat one of the commands `length` times."""
    lines = [expand(line, 0) for line in commands]

    def unit(rng: Random, _: int) -> Unit:
        # One hash tag in two is the same, so that there are both small and large collections.
        line, key = rng.choice(lines), b"{%d}" % rng.choice([0, rng.randrange(KEYS)])
        numbers = [b"%d" % rng.getrandbits(40) for _ in range(length)]
        return [[word.replace(b"@", key).replace(b"%", n) for word in line] for n in numbers]

    return Workload("repeated commands", unit)


def _shuffled(commands: Sequence[str]) -> Workload:
    """Return a workload whose units are pipelines of different commands."""
    single = _repeating(commands, 1).unit
    return Workload("mixed pipelines", lambda rng, _: [single(rng, 0)[0] for _ in range(PIPELINE)])


class _FewKeys(Random):
    """Narrows the ranges from which the workloads draw their keys."""

    def randrange(self, start: int, stop: int | None = None, step: int = 1) -> int:
        return super().randrange(min(start, KEYS) if stop is None else start, stop, step)


def run_workloads(nodes: Sequence[Connect], node_of: Callable[[bytes], int], units: int) -> None:
    """Send about `units` of each workload with each number of clients."""
    _run(_workloads((*_FREQUENT, _ONCE)), nodes, node_of, units)


def run_through_proxy(connect: Connect, units: int) -> None:
    """Send the workloads that pin no connection, and pipelines whose reads need tickets."""
    _run([*_workloads(_FREQUENT), _shuffled(_FREQUENT + _READS)], [connect], lambda _: 0, units)


def _workloads(frequent: Sequence[str]) -> list[Workload]:
    mixed = [_repeating(frequent, length) for length in (1, PIPELINE)]
    reads = [_repeating(_READS, length) for length in (1, 2, PIPELINE // 2)]
    return [*WORKLOADS, *mixed, *reads]


def _run(
    workloads: Iterable[Workload],
    nodes: Sequence[Connect],
    node_of: Callable[[bytes], int],
    units: int,
) -> None:
    rng = _FewKeys(0)
    for workload in workloads:
        unit_of = workload.sharded_unit or workload.unit
        _send_to_all(nodes, workload.server_setup)
        with ExitStack() as stack:
            clients = [[stack.enter_context(node()) for node in nodes] for _ in range(max(CLIENTS))]
            _exchange([(link, workload.client_setup) for links in clients for link in links])
            for count in CLIENTS:
                for number in range(max(2, units // count)):
                    turn = [(links, unit_of(rng, number)) for links in clients[:count]]
                    _exchange([(links[node_of(_key(unit))], unit) for links, unit in turn])
        _send_to_all(nodes, workload.server_cleanup)


def run_blocked(connect: Connect, repeats: int) -> None:
    """Wake a blocked worker, a stream consumer and a subscriber. They use RESP3."""
    with connect() as waiting, connect() as producer:
        send(waiting, ["HELLO 3", "XGROUP CREATE {b}x g 0 MKSTREAM"])
        for _ in range(repeats):
            for wait, wake in (
                ("BRPOP {b}l 5", "LPUSH {b}l job"),
                ("BZPOPMIN {b}z 5", "ZADD {b}z 0 job"),
                ("XREADGROUP GROUP g c BLOCK 5000 STREAMS {b}x >", "XADD {b}x * job 1"),
            ):
                _exchange([(waiting, [expand(wait, 0)]), (producer, [expand(wake, 0)])])
        send(waiting, ["SUBSCRIBE news"])
        send(producer, ["PUBLISH news text"] * repeats)


def run_every_command(client: Client, size: int, repeats: int) -> None:
    """Run each data command and Lua library on values with `size` elements."""
    send(client, ["FLUSHALL"])
    for unit in _cases(size, repeats):
        if unit[-1][-1].startswith(b"{dump:"):
            unit[-1][-1] = client.call("DUMP", unit[-1][-1][6:-1])
        _exchange([(client, unit)])
    send(client, _OTHER_GROUPS * repeats)


def run_short_commands(client: Client, repeats: int) -> None:
    """Repeat some commands that the workloads lack."""
    items = " ".join(map(str, range(200)))
    send(client, [f"{head} {items}" for head in ("RPUSH l", "SADD s", "SADD t")])
    send(client, ["XGROUP CREATE x g 0 MKSTREAM"])
    for number in range(repeats):
        _exchange([(client, [line.replace("%", str(number)).encode().split() for line in _SHORT])])


def run_new_connections(connect: Connect, repeats: int) -> None:
    """Connect, send what libraries send first, and close."""
    with connect() as client:
        send(client, ["ACL SETUSER app on >secret +@all ~*", "SETEX session 900 1"])
    for _ in range(repeats):
        with connect() as client:
            send(client, _HANDSHAKE)


def run_searches(client: Client, repeats: int) -> None:
    """Repeat the searches of small indexes."""
    for setup, lines in SMALL_SEARCHES:
        send(client, ["FLUSHALL"])
        _exchange([(client, setup)])
        for line in lines.values():
            for number in range(repeats):
                calls = line.replace("{i}", str(number)).split("; ")
                _exchange([(client, [call.encode().split() for call in calls])])


def run_medium_collections(client: Client) -> None:
    """Use more collections than a cache of 1 MiB holds as objects, so that they are flat."""
    pairs = " ".join([f"{number} m{number}" for number in range(60)])
    fills = (f"ZADD z@ {pairs}", f"HSET h@ {pairs}", f"SADD s@ {pairs}")
    calls = ("ZADD z@ 99 new", "ZREMRANGEBYRANK z@ -1 -1", "ZRANGE z@ 50 inf BYSCORE")
    calls_by_name = ("HSET h@ 5 v", "HGET h@ 7", "SADD s@ new", "SREM s@ new")
    for lines in [fills, *[calls + calls_by_name] * 7]:
        for key in range(300):
            _exchange([(client, [line.replace("@", str(key)).encode().split() for line in lines])])


def _cases(size: int, repeats: int) -> Iterator[Unit]:
    cases = [case for case in (*COMMANDS, *LIBRARIES) if case.sizes]
    for name in sorted({name for case in cases for name in fixtures_of(case)}):
        yield list(fixture_commands(name, size))
    for case in cases:
        yield from [[expand(line, size) for line in (*case.before, case.line)]] * repeats


def run_many_keys(client: Client) -> None:
    """Send runs of one command over so many keys that their lookups look ahead."""
    rng = Random(0)
    for line in ("SET a@ xxx", "GET a@", "MSET a@ 1 b@ 2 c@ 3 d@ 4", "MGET a@ b@ c@ d@"):
        numbers = rng.sample(range(LOOK_AHEAD_KEYS_MIN), LOOK_AHEAD_KEYS_MIN)
        for first in range(0, len(numbers), PIPELINE):
            lines = [line.replace("@", str(each)) for each in numbers[first : first + PIPELINE]]
            _exchange([(client, [each.encode().split() for each in lines])])
    send(client, ["FLUSHALL"])


def run_beyond_cache(client: Client, keys: int) -> None:
    """Write about 1 KB for each of `keys`, and then read and change the values in random order."""
    rng = Random(0)
    for lines in (
        ("SET s:@ %", "HSET h:@ a 1 b 2", "RPUSH l:@ a b", "ZADD z:@ 1 a", "SADD t:@ a b"),
        ("GET s:@", "HINCRBY h:@ a 1", "LPOP l:@", "ZSCORE z:@ a", "SADD t:@ c", "PEXPIRE t:@ 1"),
        ("SET s:@ %", "HGET h:@ a", "DEL l:@"),
    ):
        numbers = rng.sample(range(keys), keys)
        for first in range(0, keys, PIPELINE):
            value = rng.randbytes(500).hex()
            unit = [
                line.replace("@", str(number)).replace("%", value).encode().split()
                for line in lines
                for number in numbers[first : first + PIPELINE]
            ]
            _exchange([(client, unit)])
        send(client, ["SAVE"])


def run_backlogs(client: Client, jobs: int) -> None:
    """Fill and drain a paged collection of each type."""
    rng = Random(0)
    send(client, ["XGROUP CREATE backlog:x g 0 MKSTREAM"])
    for lines in (
        (
            *("LPUSH backlog:l @%", "XADD backlog:x * f %", "ZADD backlog:z # @%"),
            *("HSET backlog:h @ %", "SADD backlog:s @%", "HSETEX backlog:t EX 9# FIELDS 1 @ %"),
        ),
        (
            *("XREADGROUP GROUP g c COUNT 1 STREAMS backlog:x >", "ZINCRBY backlog:z # @%"),
            *("HSET backlog:h @ #", "HGET backlog:h @", "SISMEMBER backlog:s @%"),
            *("ZRANK backlog:z @%", "ZRANGE backlog:z # +inf BYSCORE LIMIT 0 3"),
        ),
        (
            *(
                "RPOP backlog:l",
                "XAUTOCLAIM backlog:x g d 0 0 COUNT 1",
                "XTRIM backlog:x MAXLEN ~ #",
            ),
            *("ZPOPMIN backlog:z", "HDEL backlog:h @", "SPOP backlog:s", "HDEL backlog:t @"),
        ),
    ):
        numbers = rng.sample(range(jobs), jobs)
        for first in range(0, jobs, PIPELINE):
            unit = [
                line.replace("@", str(number)).replace("#", str(rng.randrange(jobs, 9 * jobs)))
                for line in lines
                for number in numbers[first : first + PIPELINE]
            ]
            _exchange([(client, [line.replace("%", "x" * 200).encode().split() for line in unit])])
        send(client, ["SAVE"])


def _key(unit: Unit) -> bytes:
    argv = next((argv for argv in unit if len(argv) > 1), [b"", b""])
    return argv[{b"EVAL": 3, b"RESPKV.ONCE": 4}.get(argv[0], 1)]


def _send_to_all(nodes: Sequence[Connect], unit: Unit) -> None:
    for connect in nodes:
        with connect() as client:
            _exchange([(client, unit)])


def send(client: Client, lines: Iterable[str]) -> None:
    """Send commands one at a time, and raise on an error reply."""
    for line in lines:
        _exchange([(client, [expand(line, 0)])])


def _exchange(units: list[tuple[Client, Unit]]) -> None:
    """Send each client's unit, then read the replies. An error would train the wrong path."""
    for client, unit in units:
        if unit:
            client.send_all(*unit)
    for client, unit in units:
        for argv in unit:
            reply: Any = client.reply()
            is_error = isinstance(reply, Exception) and not str(reply).startswith(_DURING_ELECTIONS)
            if is_error or reply == "closed":
                raise RuntimeError(f"the training's command {argv[:4]} failed: {reply}")
