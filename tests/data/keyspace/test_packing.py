"""Small values are packed unless they are in use, and only their memory shows it."""

from random import Random

import pytest

from respkv.data.keyspace import packing
from respkv.data.keyspace.packing import IDLE_MS, KEYS_AT_ONCE, UNPACKED_MAX, pack_some
from respkv.data.keyspace.snapshots.state import dump_state, load_state, state_digest
from respkv.data.keyspace.types.encoding_limits import Limits
from tests.data.commands.recorded import COMMANDS
from tests.data.commands.reference import Argv, Ours, split
from tests.data.keyspace.forms import change_forms, flatten_some

NOW_MS = 1_798_000_000_000
PACKED_BYTES_MAX = 400
ADDING = {
    "hash": "HSET k {0} {0}",
    "set": "SADD k {0}",
    "zset": "ZADD k {0} {0}",
    "list": "RPUSH k {0}",
}
UNPACKING = {"hash": "HSCAN k 0", "set": "SSCAN k 0", "zset": "ZRANK k 1", "list": "LPOS k 1"}
READING = {
    "hash": "HGET k 1; HMGET k 1 2; HGETALL k; HKEYS k; HVALS k; HLEN k; HINCRBY k 1 1",
    "set": "SISMEMBER k 1; SMISMEMBER k 1 2; SMEMBERS k; SCARD k",
    "zset": "ZSCORE k 1; ZMSCORE k 1 2; ZCARD k; ZINCRBY k 1 1; ZREMRANGEBYSCORE k 0 0",
    "list": "LRANGE k 0 -1; LLEN k; LMOVE k k LEFT RIGHT; LREM k 0 absent; RPOP k",
}
GENERIC = (
    "EXPIRE k 100; TTL k; PERSIST k; EXISTS k; TYPE k; TOUCH k; OBJECT ENCODING k; DUMP k; GET k;"
    "COPY k j; RENAME j k"
)


class Timeless(Ours):
    """Handlers whose log time stands still."""

    def __init__(self) -> None:
        super().__init__(proves=False)
        self.set_log_time(NOW_MS)

    def run(self, lines: str) -> None:
        """Run commands that are separated by semicolons."""
        for line in lines.split(";"):
            self.call(split(line))

    def is_packed(self, key: bytes = b"k") -> bool:
        """Return whether MEMORY USAGE is as low as only a packed value's."""
        return int(self.call([b"MEMORY", b"USAGE", key])[1:]) <= PACKED_BYTES_MAX

    def end_round(self, number: int) -> None:
        """Pack as a node does at the end of a round."""
        for _ in range(2):
            while pack_some(self.keyspace.databases.values(), UNPACKED_MAX, number * IDLE_MS):
                pass


class InOneForm(Timeless):
    """Handlers that find all small values packed, or all unpacked."""

    def __init__(self, is_packed: bool) -> None:
        super().__init__()
        self._is_packed = is_packed

    def call(self, argv: Argv, resp: int = 2) -> bytes:
        """Run a command, and then change the forms."""
        reply = super().call(argv, resp)
        change_forms(self.keyspace, lambda: self._is_packed)
        return reply


def filled(kind: str) -> Timeless:
    ours = Timeless()
    ours.run(";".join(ADDING[kind].format(number) for number in range(5)))
    return ours


@pytest.mark.slow
def test_recorded_cases_reply_alike_and_leave_the_same_snapshot_in_either_form() -> None:
    for case in COMMANDS:
        if case.resp == 3:
            packed, unpacked = InOneForm(is_packed=True), InOneForm(is_packed=False)
            assert case.differences(packed) == case.differences(unpacked) == [], case.key
            assert list(dump_state(packed.keyspace)) == list(dump_state(unpacked.keyspace)), (
                case.key
            )


LINES = {
    "hash": "HSET K +; HSET K I I; HSETNX K I I; HINCRBY K I 7; HDEL K I; HMGET K I I; HGETALL K;"
    "HRANDFIELD K 3; HSCAN K 0 COUNT 2",
    "set": "SADD K +; SADD K I; SADD K N; SREM K I; SPOP K; SMISMEMBER K I N; SMEMBERS K;"
    "SMOVE K K I; SSCAN K 0 COUNT 2; SINTERSTORE K K K",
    "zset": "ZADD K *; ZADD K N I; ZADD K GT CH N I N I; ZINCRBY K N I; ZREM K I; ZMSCORE K I I;"
    "ZREMRANGEBYSCORE K B B; ZRANDMEMBER K 3; ZRANGE K 0 -1 WITHSCORES; ZUNIONSTORE K 2 K K",
    "list": "LPUSH K +; RPUSH K +; LPUSH K I; RPUSHX K I; LPOP K; RPOP K; RPOP K 9; LRANGE K N N;"
    "LMOVE K K LEFT RIGHT; RPOPLPUSH K K; LTRIM K 1 -2; LREM K N I",
}
NUMBERS = [b"%d" % number for number in range(-3, 4)] + [b"-0"]
ITEMS = [b"", b"\0", b"\xff" * 63, *NUMBERS, *[b"item:%d" % number for number in range(40)]]


def random_call(rng: Random, kind: str) -> Argv:
    def item() -> bytes:
        return b"x" * rng.choice((64, 256)) if rng.random() < 0.004 else rng.choice(ITEMS)

    def words(word: bytes) -> list[bytes]:
        count = rng.choice((1, 2, 4, 8, 9, 16))
        return {
            b"K": lambda: [rng.choice((b"a", b"b"))],
            b"I": lambda: [item()],
            b"N": lambda: [rng.choice(NUMBERS)],
            b"B": lambda: [rng.choice((b"", b"(")) + rng.choice([*NUMBERS, b"inf", b"-inf"])],
            b"+": lambda: [item() for _ in range(2 * count)],
            b"*": lambda: [each for _ in range(count) for each in (rng.choice(NUMBERS), item())],
        }.get(word, lambda: [word])()

    line = rng.choice([*LINES[kind].split(";"), "DEL K", "COPY K K REPLACE", "OBJECT ENCODING K"])
    return [each for word in line.encode().split() for each in words(word)]


@pytest.mark.parametrize("kind", LINES)
def test_random_calls_around_the_bounds_do_the_same_in_any_form(kind: str) -> None:
    rng = Random(1)
    servers = [InOneForm(is_packed=False), InOneForm(is_packed=True), Timeless()]
    limits = Limits()
    for ours in servers:
        ours.keyspace.node.limits = limits
    for number in range(1_000):
        argv = random_call(rng, kind)
        limits.configure(lambda _: rng.choice((3, 6, 20, 512)))
        assert len({ours.call(argv) for ours in servers}) == 1, argv
        if number % 20 == 0:
            dumps = [list(dump_state(ours.keyspace)) for ours in servers]
            assert dumps[0] == dumps[1] == dumps[2], argv
            assert state_digest(load_state(dumps[0])) == state_digest(servers[0].keyspace)


@pytest.mark.parametrize("kind", ADDING)
def test_common_commands_and_a_restart_leave_a_value_packed(kind: str) -> None:
    ours = filled(kind)
    ours.run(f"{READING[kind]}; {GENERIC}")
    assert ours.is_packed()
    ours.run(UNPACKING[kind])
    assert not ours.is_packed()
    ours.keyspace = load_state(list(dump_state(ours.keyspace)))
    assert ours.is_packed()


@pytest.mark.parametrize("kind", ADDING)
def test_a_hot_value_is_unpacked_until_it_is_idle(kind: str) -> None:
    ours = filled(kind)
    packed_bytes = ours.keyspace.used_bytes()
    read = READING[kind].partition(";")[0]
    ours.run(";".join([read] * 100))
    for number in range(4):
        ours.end_round(number)
        assert not ours.is_packed()
        assert ours.keyspace.used_bytes() > packed_bytes
        ours.run(read)
    ours.end_round(4)
    ours.end_round(5)
    assert ours.is_packed()
    assert ours.keyspace.used_bytes() == packed_bytes


@pytest.mark.parametrize("reads", [0, 1])
def test_a_list_that_gets_hot_while_it_rotates_stays_whole(reads: int) -> None:
    ours = Timeless()
    ours.run(";".join(["RPUSH k a", *["LLEN k"] * reads, *["RPOPLPUSH k k"] * 100]))
    assert ours.call(split("LRANGE k 0 -1")) == b"*1\r\n$1\r\na\r\n"


def test_a_move_within_a_flat_set_changes_nothing() -> None:
    ours = Timeless()
    ours.run("SADD k a b c; EXPIRE k 100")
    assert flatten_some(ours.keyspace, lambda: True)
    before = state_digest(ours.keyspace)
    assert ours.call(split("SMOVE k k a")) == b":1\r\n"
    assert state_digest(ours.keyspace) == before


def test_a_value_that_has_become_small_is_packed() -> None:
    ours = Timeless()
    ours.call([b"RPUSH", b"k", *[b"item"] * 100])
    ours.end_round(0)
    ours.run("LPOP k 95")
    for number in range(1, 4):
        ours.end_round(number)
    assert ours.is_packed()


def test_unpacked_values_are_bounded_during_replay(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(packing, "UNPACKED_MAX", 10)
    ours = Timeless()
    keys = [b"%d" % number for number in range(50)]
    for key in keys:
        ours.call([b"SADD", key, b"a", b"b", b"c"])
        ours.call([b"SREM", key, b"a"])
    assert sum(not ours.is_packed(key) for key in keys) == 10


def test_a_surplus_is_packed_in_steps_that_keep_up_with_reads() -> None:
    ours = Timeless()
    databases = ours.keyspace.databases.values()
    keys = [b"%d" % number for number in range(2 * KEYS_AT_ONCE)]
    for key in keys:
        ours.call([b"RPUSH", key, b"a"])
    for key in keys:
        ours.call([b"LINDEX", key, b"0"])
    assert pack_some(databases, KEYS_AT_ONCE + 20, None)
    assert not pack_some(databases, KEYS_AT_ONCE + 20, None)
    assert pack_some(databases, 5, None)
    assert sum(not ours.is_packed(key) for key in keys) == 20
    for key in keys:
        ours.call([b"LINDEX", key, b"0"])
    assert pack_some(databases, 5, None)
    assert sum(not ours.is_packed(key) for key in keys) == 5
