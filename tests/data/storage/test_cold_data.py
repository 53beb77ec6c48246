"""Over data that is many times the cache, a command reads and holds only what it needs."""

import tracemalloc

import pytest

from respkv.base.clock import SeededRng
from respkv.base.errors import CommandError
from respkv.data.commands.introspection.describe import commands
from respkv.data.commands.table import CONNECTION, INDEXED, INTERNAL, SCRIPT, keys_of, resolve
from respkv.data.keyspace.cache.keys import SUBTABLE_BYTES
from respkv.data.keyspace.context import WRITING
from respkv.replication.replica.prefetch import CommandProbe
from tests.data.commands.generated_calls import CallGenerator
from tests.data.commands.reference import Argv, Ours, split
from tests.data.storage.stored_keyspace import StoredKeyspace

NOW_MS = 1_798_000_000_000
CACHE_BYTES = 100_000
ELEMENTS = 600  # enough for pages, if it is loaded twice and not flat
RECORD_BYTES = 40_000  # at most
HEAD_BYTES = 1_500  # a head is read by the probe, and perhaps again
VALUE_BYTES = 1_500_000  # of memory, to load a value and to work on it
COPIES = 8
NEED_NO_VALUE = """
    DEL UNLINK EXISTS TOUCH TYPE TTL PTTL EXPIRETIME PEXPIRETIME EXPIRE PEXPIRE EXPIREAT PEXPIREAT
    PERSIST STRLEN HLEN LLEN SCARD ZCARD XLEN MEMORY|USAGE OBJECT|FREQ OBJECT|IDLETIME OBJECT|REFCOUNT
    SETNX SETEX PSETEX MSET MSETNX MSETEX RESTORE
""".split()
ALL_COMMANDS = [
    each
    for command in commands()
    for each in command.subcommands.values() or [command]
    if not each.flags & (CONNECTION | INDEXED | INTERNAL | SCRIPT) and each.name != b"PFSELFTEST"
]


def filling_calls() -> list[Argv]:
    members = [b"member:%020d" % number for number in range(ELEMENTS)]
    pairs = [word for member in members for word in (b"1", member)]
    calls = [[b"SET", key, b"x" * 30_000] for key in split("s n f bits gone-never other")]
    calls += [[b"RPUSH", b"l", *members], [b"HSET", b"h", *pairs[::-1]]]
    calls += [[b"SADD", key, *members] for key in (b"m", b"ints")]
    calls += [[b"ZADD", key, *pairs] for key in (b"z", b"lex", b"geo")]
    calls += [[b"XADD", b"x", b"%d-1" % (1 + at), b"f", members[at]] for at in range(ELEMENTS)]
    calls += [split("XGROUP CREATE x g 0"), [b"PFADD", b"hll", *members, *pairs[:1]]]
    calls.append([b"JSON.SET", b"j", b"$", b'{"s":"%b","l":[1],"n":1}' % (b"x" * 30_000)])
    return calls


class ColdData:
    """A keyspace with large values of every type, which has just opened its checkpoint."""

    def __init__(self) -> None:
        self.stored, self._ours = StoredKeyspace(0, CACHE_BYTES), Ours(proves=False)
        self.stored.store.volume.file_bytes_min = 1 << 20
        self._attach()
        for argv in filling_calls():
            assert not self.call(argv).startswith(b"-"), argv[:2]
        for key in self.stored.keyspace.database.copy_keys():
            for copy in range(COPIES):
                self.call([b"COPY", key, b"%b:%d" % (key, copy)])
                self.call([b"EXPIRE", b"%b:%d" % (key, copy), b"60"])
        self.keys = self.stored.keyspace.database.copy_keys()
        self.stored.save_all()
        self.reopen()

    def reopen(self) -> None:
        self.stored.restart_unchecked()
        self._attach()

    def _attach(self) -> None:
        self._ours.keyspace = self.stored.keyspace
        self._ours.set_log_time(NOW_MS)

    def call(self, argv: Argv) -> bytes:
        CommandProbe(self.stored.keyspace.databases, 0).add_runs([([argv], b"")])
        return self._ours.call(argv)

    def cost_of(self, action) -> tuple[int, int]:
        """Return the bytes that are read, and the peak of the memory that is allocated."""
        before = self.stored.disk.read_bytes
        tracemalloc.start()
        try:
            action()
            return self.stored.disk.read_bytes - before, tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()


@pytest.fixture(scope="module")
def shared() -> ColdData:
    data = ColdData()
    assert data.stored.keyspace.used_bytes() > 50 * CACHE_BYTES
    data.call(split("SWAPDB 0 1"))  # the first one in a process builds a lookup table
    data.call(split("JSON.GET j2 $..[?(@>1)]"))  # the first filter imports a library
    return data


@pytest.fixture
def data(shared: ColdData) -> ColdData:
    shared.reopen()
    return shared


def keys_in(argv: Argv) -> int:
    try:
        return len(keys_of(resolve(argv), argv))
    except CommandError:
        return 0


@pytest.mark.slow
def test_every_command_reads_and_holds_only_its_own_values(data: ColdData) -> None:
    generator = CallGenerator(SeededRng(1), json=True)
    for command in ALL_COMMANDS:
        data.reopen()
        for _ in range(3):
            argv = generator.generate(command)
            read, peak = data.cost_of(lambda argv=argv: data.call(argv))
            values = 0 if command.name.decode() in NEED_NO_VALUE else keys_in(argv)
            heads = len(argv) if command.specs else len(data.keys)
            assert read <= 2 * RECORD_BYTES * values + HEAD_BYTES * heads, argv
            assert peak <= VALUE_BYTES * values + 8 * CACHE_BYTES, argv


@pytest.mark.parametrize(
    "line",
    [
        "UNLINK KEYS", "EXISTS KEYS", "TOUCH KEYS", "KEYS *", "SCAN 0 COUNT 1000 TYPE zset",
        "SWAPDB 0 1", "FLUSHALL ASYNC", "SET KEY small", "SET KEY small XX KEEPTTL", "DELEX KEY",
        "TYPE KEY", "TTL KEY", "PERSIST KEY", "EXPIRE KEY 5", "MEMORY USAGE KEY",
    ],
)  # fmt: skip
def test_a_pass_over_all_keys_reads_no_value(data: ColdData, line: str) -> None:
    def run() -> None:
        for argv in calls_of(line, data.keys):
            assert not data.call(argv).startswith(b"-")

    read, peak = data.cost_of(run)
    assert read <= 2 * HEAD_BYTES * len(data.keys)
    assert peak <= 5 * CACHE_BYTES


@pytest.mark.parametrize(
    "line", ["DUMP KEY", "OBJECT ENCODING KEY", "RENAME KEY KEY!", "COPY KEY KEY!"]
)
def test_a_pass_over_all_values_keeps_none(data: ColdData, line: str) -> None:
    for argv in 2 * calls_of(line, data.keys[::4]):
        data.call(argv)
    data.stored.keyspace.trim_cache()
    assert data.stored.keyspace.database.pinned_bytes() == 0
    assert data.stored.budget.used_bytes <= CACHE_BYTES


def calls_of(line: str, keys: list[bytes]) -> list[Argv]:
    if line.endswith(" KEYS"):
        return [[*split(line)[:-1], *keys]]
    if " KEY" in line:
        return [[word.replace(b"KEY", key) for word in split(line)] for key in keys]
    return [split(line)]


def test_expiry_reads_no_value(data: ColdData) -> None:
    keyspace = data.stored.keyspace
    keyspace.begin_entry(1, 1 << 20, NOW_MS + 100_000)
    keyspace.context.enter(WRITING)
    read, peak = data.cost_of(lambda: keyspace.sweep(len(data.keys)))
    assert keyspace.size() == len(data.keys) // (COPIES + 1)
    assert read <= HEAD_BYTES * len(data.keys)
    assert peak <= CACHE_BYTES


def test_types_and_sizes_come_from_the_heads(data: ColdData) -> None:
    for line in ("LLEN l", "HLEN h", "SCARD m", "ZCARD z", "XLEN x"):
        assert data.call(split(line)) == b":%d\r\n" % ELEMENTS
    assert data.call(split("STRLEN s")) == b":30000\r\n"
    assert data.call(split("LLEN z")).startswith(b"-WRONGTYPE")
    types = [data.call([b"TYPE", key])[1:-2] for key in split("s l h m z x j")]
    assert types == split("string list hash set zset stream ReJSON-RL")
    assert data.stored.keyspace.database.cached_keys() == 0


def test_a_collection_gets_pages_only_when_it_is_loaded_again(data: ColdData) -> None:
    database, paged = data.stored.keyspace.database, []
    for _ in range(2):
        for copy in range(COPIES):
            assert data.call(split(f"ZSCORE z:{copy} none")) == b"$-1\r\n"
            assert data.call(split(f"XRANGE x:{copy} 0 0")) == b"*0\r\n"
        paged.append(len(database.cache.pinned.paged.keys))
    assert paged[0] == 0 < paged[1]
    assert not any(each.key.startswith(b"z") for each in database.cache.pinned.paged.keys)  # flat
    heads = [each.value.head_bytes() for each in database.cache.pinned.paged.keys]
    assert database.pinned_bytes() == paged[1] * SUBTABLE_BYTES + sum(heads)


@pytest.mark.parametrize(
    "line",
    [
        "SUNION m", "SINTER m", "SDIFF m", "SINTERCARD 9 m", "SUNIONSTORE new m", "SINTERSTORE new m",
        "ZUNION 9 z", "ZINTERCARD 9 z", "ZUNIONSTORE new 9 z", "ZINTERSTORE new 9 z", "ZDIFF 9 z",
    ],
)  # fmt: skip
def test_many_sources_are_loaded_one_at_a_time(data: ColdData, line: str) -> None:
    argv = split(line)
    argv += [b"%b:%d" % (argv[-1], copy) for copy in range(COPIES)]
    data.stored.budget.limit_bytes = 1 << 30
    expected = data.call(argv), data.call([b"DUMP", b"new"])
    data.reopen()
    _, peak = data.cost_of(lambda: data.call(argv))
    assert data.stored.keyspace.database.cached_keys() <= 2
    assert peak < 9 * ELEMENTS * 150  # less than all sources take as objects
    assert (data.call(argv), data.call([b"DUMP", b"new"])) == expected


def test_a_write_of_the_wrong_type_pins_nothing(data: ColdData) -> None:
    for copy in range(COPIES):
        assert data.call(split(f"LPUSH z:{copy} item")).startswith(b"-WRONGTYPE")
    assert data.stored.keyspace.database.pinned_bytes() == 0
