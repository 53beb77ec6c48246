"""Snapshots preserve shared and sparse strings, so their size follows the commands' input."""

import tracemalloc
from collections.abc import Callable

import pytest

from respkv.data import commands  # noqa: F401 - importing it declares the commands
from respkv.data.commands.table import resolve
from respkv.data.keyspace.context import READING, WRITING
from respkv.data.keyspace.counters import COUNTERS
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots import chunk_format
from respkv.data.keyspace.snapshots.state import dump_state, load_state, state_digest
from respkv.data.keyspace.strings.long_string import LongString

MIB = 1 << 20
VALUE = bytes(range(256)) * 4096  # 1 MiB


def run(keyspace: Keyspace, *lines: list[bytes]) -> Keyspace:
    """Apply the commands as one log entry."""
    keyspace.begin_entry(1, keyspace.context.index + 1, 1)
    keyspace.context.enter(WRITING)
    for argv in lines:
        resolve(argv).handler(keyspace, argv)
    keyspace.context.enter(READING)
    return keyspace


def copies_of_a_string(keyspace: Keyspace) -> None:
    run(keyspace, [b"SET", b"k", VALUE], *[[b"COPY", b"k", b"k%d" % n] for n in range(500)])


def copies_of_a_changed_string(keyspace: Keyspace) -> None:
    run(keyspace, [b"SET", b"k", VALUE * 2], [b"SETBIT", b"k", b"9", b"0"])
    run(keyspace, *[[b"COPY", b"k", b"k%d" % number] for number in range(20)])


def one_string_many_times(keyspace: Keyspace) -> None:
    sort = [b"SORT", b"l", b"BY", b"nosort", *[b"GET", b"#"] * 500, b"STORE", b"d"]
    run(keyspace, [b"RPUSH", b"l", VALUE, b"small"], sort)


def copies_of_containers(keyspace: Keyspace) -> None:
    run(
        keyspace,
        [b"SADD", b"set", VALUE + b"set"],
        [b"HSET", b"hash", b"field", VALUE + b"hash"],
        [b"ZADD", b"zset", b"1", VALUE + b"zset"],
        *[
            [b"COPY", kind, b"%b%d" % (kind, n)]
            for kind in (b"set", b"hash", b"zset")
            for n in range(99)
        ],
    )


def ends_of_empty_strings(keyspace: Keyspace) -> None:
    run(keyspace, *[[b"SETRANGE", b"k%d" % number, b"536870911", b"x"] for number in range(8)])


@pytest.mark.parametrize(
    "fill",
    [
        copies_of_a_string,
        copies_of_a_changed_string,
        one_string_many_times,
        copies_of_containers,
        ends_of_empty_strings,
    ],
)
def test_dump_size_is_proportional_to_the_command_input(fill: Callable[[Keyspace], None]) -> None:
    keyspace = Keyspace()
    fill(keyspace)
    chunks = list(dump_state(keyspace))
    assert sum(map(len, chunks)) < 16 * MIB
    loaded = load_state(chunks)
    assert state_digest(loaded) == state_digest(keyspace)
    assert loaded.used_bytes() == keyspace.used_bytes()
    again = list(dump_state(loaded))  # the loaded keyspace shares the strings too
    assert sum(map(len, again)) < 16 * MIB


def forget_changes(keyspace: Keyspace) -> None:
    keyspace.load_counters([0] * COUNTERS)
    keyspace.recent_changes.clear()


def test_digest_depends_on_contents_and_not_on_representation() -> None:
    size = 3 * MIB + 5
    value = bytes(2 * MIB) + b"x" + bytes(size - 2 * MIB - 1)
    contiguous = run(Keyspace(), [b"SET", b"k", value])
    sparse = run(Keyspace(), [b"SETRANGE", b"k", b"%d" % (2 * MIB), b"x"])
    run(sparse, [b"SETRANGE", b"k", b"%d" % (size - 1), b"\0"])
    changed = run(Keyspace(), [b"SET", b"k", value[:-70_000]], [b"APPEND", b"k", bytes(70_000)])
    assert isinstance(sparse.lookup(b"k"), LongString)
    keyspaces = [contiguous, sparse, changed]
    for keyspace in keyspaces:
        forget_changes(keyspace)
    assert len({state_digest(keyspace) for keyspace in keyspaces}) == 1
    for number, at in enumerate([0, 70_000, size - 1]):
        run(sparse, [b"SETRANGE", b"k", b"%d" % at, b"%d" % number])
        run(contiguous, [b"SET", b"k", bytes(sparse.lookup(b"k"))])  # type: ignore[arg-type]
        forget_changes(sparse)
        forget_changes(contiguous)
        assert state_digest(sparse) == state_digest(contiguous) != state_digest(changed)


def test_chunk_that_is_too_long_for_a_file_is_split() -> None:
    """Sizes in a snapshot have 32 bits, and a container may be larger."""
    keyspace = run(Keyspace(), [b"RPUSH", b"l", *[b"%d" % number for number in range(1_000)]])
    header, *chunks = dump_state(keyspace)
    cut = [part for chunk in chunks for part in chunk_format.in_parts(chunk, 100)]
    assert max(map(len, cut)) <= 101
    assert state_digest(load_state([header, *cut])) == state_digest(keyspace)


def test_split_chunk_is_loaded_even_if_it_is_cut_before_a_plus_sign() -> None:
    keyspace = run(Keyspace(), [b"SET", b"k", b"a" * 150 + b"+" * 70])
    *first, chunk = dump_state(keyspace)
    loaded = load_state([*first, *chunk_format.in_parts(chunk, 100)])
    assert state_digest(loaded) == state_digest(keyspace)


def test_semantics_3_dump_has_only_chunk_kinds_that_older_nodes_know() -> None:
    keyspace = Keyspace()
    copies = [[b"COPY", b"k", b"k%d" % number] for number in range(20)]
    run(
        keyspace,
        [b"SET", b"k", VALUE[:100]],
        [b"SETRANGE", b"long", b"%d" % (2 * MIB), b"x"],
        *copies,
    )
    assert {chunk[:1] for chunk in dump_state(keyspace)} == {b"H", b"V", b"T", b"S", b"L"}
    keyspace.begin_entry(1, keyspace.context.index + 1, 1, semantics=3)
    chunks = list(dump_state(keyspace))
    assert {chunk[:1] for chunk in chunks} == {b"H", b"S"}
    assert state_digest(load_state(chunks)) == state_digest(keyspace)


@pytest.mark.slow
def test_loaded_list_of_equal_items_takes_little_memory() -> None:
    count = 100_000
    keyspace = run(Keyspace(), [b"RPUSH", b"l", *[b"number 7"] * count, b"end"])
    chunks = list(dump_state(keyspace))
    tracemalloc.start()
    loaded = load_state(chunks)
    allocated = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()
    assert state_digest(loaded) == state_digest(keyspace)
    assert allocated < 20 * count
