"""The keyspace as a replica uses it: entries, log time, reads, sweeps, dumps."""

from collections.abc import Callable

import pytest

from respkv.base.errors import InvariantViolation, LogTimeBehind
from respkv.data.commands.strings import incr
from respkv.data.keyspace.context import READING, WRITING
from respkv.data.keyspace.iteration import all_keys, random_key, scan_keys
from respkv.data.keyspace.keyspace import COUNTED_SINGLY, Keyspace
from respkv.data.keyspace.lru_lfu import AccessTracker
from respkv.data.keyspace.snapshots.state import dump_state, load_state, state_digest
from respkv.data.keyspace.types.values import type_name
from tests.data.keyspace.boxes import Box


def at(now_ms: int, keyspace: Keyspace | None = None) -> Keyspace:
    """Return a keyspace that is applying an entry with this log time."""
    keyspace = keyspace or Keyspace()
    keyspace.begin_entry(1, 1, now_ms)
    keyspace.context.enter(WRITING)
    return keyspace


def test_log_time_never_goes_back_and_an_entry_begins_in_database_0() -> None:
    keyspace = at(1_000)
    keyspace.select(3)
    keyspace.begin_entry(1, 2, 900)
    assert (keyspace.now_ms, keyspace.context.leader_ms, keyspace.db_index) == (1_000, 1_000, 0)


def test_a_key_expires_after_its_deadline_and_not_at_it() -> None:
    keyspace = at(1_000)
    keyspace.set(b"k", b"v")
    keyspace.set_deadline(b"k", 2_000)
    at(2_000, keyspace)
    assert keyspace.lookup(b"k") == b"v"
    at(2_001, keyspace)
    assert keyspace.lookup(b"k") is None
    assert keyspace.size() == 0


def test_read_of_an_expired_key_changes_nothing() -> None:
    keyspace = at(1_000)
    keyspace.set(b"k", b"v")
    keyspace.set_deadline(b"k", 1_500)
    keyspace.set_deadline(b"k", 999)
    keyspace.context.enter(READING)
    before = state_digest(keyspace)
    assert keyspace.lookup(b"k") is None
    assert not keyspace.contains(b"k")
    assert all_keys(keyspace) == []
    assert random_key(keyspace) is None
    assert scan_keys(keyspace, 0, 10) == (0, [])
    assert state_digest(keyspace) == before
    assert keyspace.size() == 1


def test_read_past_a_deadline_by_the_leader_clock_alone_waits_for_log_time() -> None:
    keyspace = at(1_000)
    keyspace.set(b"k", b"v")
    keyspace.set_deadline(b"k", 2_000)
    keyspace.context.enter(READING)
    keyspace.context.leader_ms = 2_000
    assert keyspace.lookup(b"k") == b"v"
    keyspace.context.leader_ms = 2_001
    for read in (keyspace.lookup, keyspace.contains):
        with pytest.raises(LogTimeBehind):
            read(b"k")
    with pytest.raises(LogTimeBehind):
        scan_keys(keyspace, 0, 10)
    with pytest.raises(LogTimeBehind):
        all_keys(keyspace)
    keyspace.begin_entry(1, 2, 2_001)
    assert keyspace.lookup(b"k") is None


def test_watched_key_changes_on_expiry_regardless_of_the_first_access() -> None:
    for access in (Keyspace.lookup, Keyspace.delete, lambda *_: None):
        keyspace = at(1_000)
        keyspace.set(b"k", b"v")
        keyspace.set_deadline(b"k", 2_000)
        watched = keyspace.watched(0, b"k")
        at(2_000, keyspace)
        assert not keyspace.has_changed(watched)
        at(2_001, keyspace)
        access(keyspace, b"k")
        assert keyspace.has_changed(watched)


@pytest.mark.parametrize("semantics", [3, 4])
def test_removing_an_expired_key_counts_as_a_change_only_in_semantics_3(semantics: int) -> None:
    for remove in (
        lambda keyspace: keyspace.lookup(b"k"),
        lambda keyspace: keyspace.sweep(10),
        lambda keyspace: keyspace.flush(0),
        lambda keyspace: keyspace.swap(0, 1),
    ):
        keyspace = at(1_000)
        keyspace.set(b"k", b"v")
        keyspace.set_deadline(b"k", 2_000)
        keyspace.begin_entry(1, 2, 9_000, semantics)
        keyspace.context.enter(WRITING)
        watched = keyspace.watched(0, b"k")
        remove(keyspace)
        assert keyspace.has_changed(watched) == (semantics == 3)
        keyspace.set(b"k", b"v")
        assert keyspace.has_changed(watched)


def test_every_effective_change_counts_and_a_read_does_not() -> None:
    keyspace = at(1_000)
    changes: list[Callable[[], object]] = [
        lambda: keyspace.set(b"k", b"v"),
        lambda: keyspace.set(b"k", b"v"),
        lambda: keyspace.set(b"k", b"w", keeps_deadline=True),
        lambda: keyspace.modified(b"k"),
        lambda: keyspace.set_deadline(b"k", 5_000),
        lambda: keyspace.persist(b"k"),
        lambda: keyspace.move(b"k", 1, b"k"),
        lambda: keyspace.store(0, b"k", b"v", 9_000),
        lambda: keyspace.swap(0, 1),
        lambda: keyspace.delete(b"k"),
        lambda: keyspace.set(b"k", b"v"),
        lambda: keyspace.flush(0),
        lambda: keyspace.set(b"k", b"v"),
        lambda: keyspace.flush_all(),
    ]
    seen = {keyspace.counter(0, b"k")}
    for number, change in enumerate(changes):
        change()
        assert keyspace.counter(0, b"k") not in seen, number
        seen.add(keyspace.counter(0, b"k"))
    final = keyspace.counter(0, b"k")
    keyspace.lookup(b"k")
    keyspace.delete(b"k")
    keyspace.persist(b"k")
    keyspace.flush_all()
    assert keyspace.counter(0, b"k") == final


@pytest.mark.parametrize("others", [0, 5, COUNTED_SINGLY])
def test_flush_and_swap_change_only_the_existing_keys(others: int) -> None:
    keyspace = at(1)
    for number in range(others):
        keyspace.set(b"other%d" % number, b"v")
    keyspace.store(1, b"k", b"v", None)
    before = [keyspace.counter(db, b"k") for db in range(3)]
    keyspace.swap(0, 1)
    swapped = [keyspace.counter(db, b"k") for db in range(3)]
    assert before[0] < swapped[0]
    assert before[1] < swapped[1]
    keyspace.flush_all()
    flushed = [keyspace.counter(db, b"k") for db in range(3)]
    assert swapped[0] < flushed[0]
    if others <= 5:  # with very many keys, a missing key shares its counter with a changed one
        assert before[2] == flushed[2]
    keyspace.swap(0, 1)
    keyspace.flush_all()
    assert flushed == [keyspace.counter(db, b"k") for db in range(3)]


def test_flush_and_swap_change_every_key_in_semantics_1() -> None:
    keyspace = Keyspace()
    keyspace.begin_entry(1, 1, 1, semantics=1)
    keyspace.set(b"other", b"v")
    before = list(keyspace.counters)
    keyspace.swap(1, 2)
    assert list(keyspace.counters) == [counter + 1 for counter in before]
    keyspace.flush_all()
    assert list(keyspace.counters) == [counter + 2 for counter in before]


def test_sweep_removes_only_expired_keys_in_all_databases() -> None:
    keyspace = at(1_000)
    for db in (2, 0):
        for number in range(10):
            keyspace.store(db, b"old%d" % number, b"v", 1_000 + number * 300)
            keyspace.store(db, b"young%d" % number, b"v", 1_000_000)
            keyspace.store(db, b"eternal%d" % number, b"v", None)
    assert keyspace.next_deadline_ms() == 1_000 | 1_023
    at(1_000 | 1_023, keyspace)
    assert keyspace.sweep(100) == 0
    at(10_000, keyspace)
    keyspace.select(5)
    assert keyspace.sweep(7) == 7
    assert keyspace.sweep(100) == 13
    assert keyspace.sweep(100) == 0
    assert keyspace.db_index == 5
    assert keyspace.next_deadline_ms() == 1_000_000 | 1_023
    assert [keyspace.databases[db].size() for db in range(3)] == [20, 0, 20]


def test_a_moved_deadline_leaves_nothing_behind_for_the_sweep() -> None:
    keyspace = at(1_000)
    keyspace.set(b"k", b"v")
    for deadline_ms in (2_000, 900_000, 3_000, 800_000):
        keyspace.set_deadline(b"k", deadline_ms)
    at(10_000, keyspace)
    assert keyspace.sweep(10) == 0
    assert keyspace.next_deadline_ms() == 800_000 | 1_023
    keyspace.persist(b"k")
    assert keyspace.next_deadline_ms() is None


@pytest.mark.slow
def test_repeatedly_moved_deadlines_do_not_accumulate() -> None:
    keyspace = at(0)
    keyspace.set(b"k", b"v")
    for turn in range(50_000):
        keyspace.set_deadline(b"k", 10_000_000 + turn * 1_024)
    assert keyspace.databases[0].deadlines._windows.count < 5_000


def test_rng_is_determined_by_the_log_while_applying_and_varies_between_reads() -> None:
    one, other = at(1), at(1)
    assert one.rng().below(1 << 60) == other.rng().below(1 << 60)
    one.context.position = 1
    assert one.rng().below(1 << 60) != other.rng().below(1 << 60)
    other.context.enter(READING)
    assert other.rng().below(1 << 60) != other.rng().below(1 << 60)


def test_random_key_finds_the_only_key_that_has_not_expired() -> None:
    keyspace = at(1_000)
    for number in range(1_000):
        keyspace.store(0, b"old%d" % number, b"v", 1_500)
    keyspace.set(b"k", b"v")
    at(2_000, keyspace)
    keyspace.context.enter(READING)
    assert random_key(keyspace) == b"k"
    assert keyspace.size() == 1_001


def test_dump_preserves_the_whole_state() -> None:
    keyspace = at(5_000)
    keyspace.set(b"a", b"1")
    keyspace.set(b"grown", bytearray(b"abc"))
    keyspace.set(b"box", Box([b"x", b"y"]))
    keyspace.set(b"", b"")
    keyspace.store(15, b"k", b"v", 9_000)
    keyspace.set(b"large", b"x" * 1_000_000)
    loaded = load_state(list(dump_state(keyspace)))
    assert state_digest(loaded) == state_digest(keyspace)
    assert loaded.now_ms == loaded.context.leader_ms == 5_000
    assert all_keys(loaded) == all_keys(keyspace)
    assert loaded.lookup(b"grown") == b"abc"
    box = loaded.lookup(b"box")
    assert isinstance(box, Box)
    assert (type_name(box), box.items) == ("Box", [b"x", b"y"])
    loaded.select(15)
    assert loaded.deadline(b"k") == 9_000
    assert loaded.counters == keyspace.counters


def test_chunks_are_small_except_for_large_values() -> None:
    keyspace = at(1)
    for number in range(10_000):
        keyspace.store(0, b"key%d" % number, b"x" * 50, 10_000 + number)
    sizes = [len(chunk) for chunk in dump_state(keyspace)]
    assert max(sizes) < 70_000
    assert len(sizes) < 20


@pytest.mark.parametrize(
    "chunks", [[], [b""], [b"S"], [b"X"], [b"H" + bytes(30)]], ids=["none", "empty", "S", "X", "H"]
)
def test_invalid_dump_is_refused(chunks: list[bytes]) -> None:
    with pytest.raises(InvariantViolation):
        load_state(chunks)


def test_a_chunk_of_an_unknown_kind_is_refused() -> None:
    with pytest.raises(InvariantViolation):
        load_state([*dump_state(Keyspace()), b"Z"])


def test_digests_differ_when_states_do() -> None:
    def state(*steps: str) -> bytes:
        keyspace = at(1_000)
        for step in steps:
            if step == "deadline":
                keyspace.set_deadline(b"a", 5_000)
            elif step == "later":
                keyspace.begin_entry(1, 2, 2_000)
            else:
                keyspace.set(step.encode(), b"v")
        return state_digest(keyspace)

    states = [state("a"), state("a", "b"), state("b", "a"), state("a", "deadline")]
    states += [state("a", "a"), state("a", "later"), state()]
    assert len(set(states)) == len(states)
    assert state("a", "b") == state("a", "b")


@pytest.mark.slow
def test_dropped_memory_is_freed_in_slices() -> None:
    keyspace = at(1)
    for number in range(20_000):
        keyspace.store(number % 3, b"key%d" % number, b"x" * 50, 10_000 + number)
    keyspace.set(b"box", Box([b"%d" % number for number in range(5_000)]))
    keyspace.delete(b"box")
    keyspace.set(b"box", Box([b"%d" % number for number in range(5_000)]))
    keyspace.set(b"box", b"replaced")
    keyspace.set(b"box", Box([b"%d" % number for number in range(5_000)]))
    assert keyspace.flush_all() == 20_001
    assert keyspace.size() == 0
    slices = 1
    while keyspace.free_some(1_000):
        slices += 1
    assert 35 <= slices < 200  # for 35,000 keys and elements
    assert not keyspace.free_some(1)


def test_key_created_by_incr_has_zero_idle_time() -> None:
    keyspace = at(1_000)
    keyspace.track_accesses(AccessTracker(False, 0, 0, 1_000))
    at(61_000, keyspace)
    incr(keyspace, [b"INCR", b"new"])
    assert keyspace.idle_ms(b"new") == 0


def test_a_key_that_a_swap_has_moved_counts_its_changes_in_its_new_database() -> None:
    keyspace = at(1_000)
    keyspace.set(b"key", b"1")
    keyspace.swap(0, 1)
    before = keyspace.counter(0, b"key"), keyspace.counter(1, b"key")
    keyspace.select(1)
    keyspace.set(b"key", b"2")
    assert (keyspace.counter(0, b"key"), keyspace.counter(1, b"key")) == (before[0], before[1] + 1)
