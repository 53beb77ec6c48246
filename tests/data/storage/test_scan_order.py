"""A scan returns every key that no entry has left absent, whatever runs between its pages."""

from random import Random

import pytest

from respkv.base.entry import Entry
from respkv.base.semantics import KEY_ORIGIN_SEMANTICS
from respkv.base.steps import finish
from respkv.data.commands.common.scan_options import ScanOptions
from respkv.data.commands.generic.scan import scan_incrementally
from respkv.data.keyspace.context import READING, WRITING
from respkv.data.keyspace.iteration import scan_keys, scan_range, walk_keys
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.local import NoNode
from respkv.data.keyspace.snapshots.state import state_digest
from respkv.data.wire.run import encode_command
from respkv.replication.replica.execution.replay import apply_entry
from tests.data.commands.reference import split
from tests.data.storage.pair import NOW_MS
from tests.data.storage.stored_keyspace import StoredKeyspace, check_sizes
from tests.server.node.frontend.placements import placed

STABLE = [b"stable%d" % number for number in range(30)]


class Scan:
    """Repeats full scans, one page at a time. A page may be read long after it was requested."""

    def __init__(self, random: Random) -> None:
        self.completed = 0
        self._random = random
        self._cursor, self._found, self._page = 0, set(), None

    def advance(self, keyspace: Keyspace) -> None:
        count = self._random.choice((1, 3, 20))
        if self._page is not None:
            keys, self._page = finish(self._page.steps)[1], None
        elif self._random.random() < 0.5:
            self._cursor, keys = scan_keys(keyspace, self._cursor, count)
        else:
            self._cursor, end = scan_range(keyspace, self._cursor, count)
            self._page = scan_incrementally(keyspace, self._cursor, end, b"", ScanOptions(0))
            return
        self._found.update(keys)
        if not self._cursor:
            assert self._found.issuperset(STABLE)
            self._found, self.completed = set(), self.completed + 1


def rewrite(keyspaces: list[Keyspace], random: Random, index: int) -> None:
    """Remove some keys and write the stable ones again, as one transaction might."""
    removed = random.sample(STABLE, random.choice((1, 2, 6)))
    others = [b"other%d" % random.randrange(12) for _ in range(random.randrange(5))]
    steps = [*removed, *removed, *others]  # the first of two equal steps removes the key
    random.shuffle(steps)
    is_flushed = random.random() < 0.02
    if is_flushed:
        steps = random.sample(STABLE, len(STABLE))
    for keyspace in keyspaces:
        keyspace.context.enter(WRITING)
        if is_flushed:
            keyspace.flush(0)
        for key in steps:
            if not keyspace.delete(key):
                deadline_ms = NOW_MS + 10**6 + 700 * (index % 5) if len(key) + index & 1 else None
                keyspace.store(0, key, key * 9, deadline_ms)
        keyspace.context.enter(READING)


@pytest.mark.slow
@pytest.mark.parametrize("cache_bytes", [0, 5_000, 1 << 20])
def test_scans_walks_checkpoints_and_compactions_between_any_two_commands(cache_bytes):
    random, stored = Random(cache_bytes), StoredKeyspace(cache_bytes, cache_bytes)
    model, scan = Keyspace(), Scan(random)
    keyspaces = [model, stored.keyspace]
    for keyspace in keyspaces:
        for key in STABLE:
            keyspace.store(0, key, key * 9, None)
    for index in range(1, 150):
        for keyspace in keyspaces:
            keyspace.begin_entry(1, index, NOW_MS)
        for _ in range(random.randrange(1, 4)):
            keys = stored.keyspace.database.copy_keys()
            walk, listed = walk_keys(stored.keyspace, 0, len(keys)), []
            rewrite(keyspaces, random, index)
            while walk.has_more():
                listed += finish(walk.step())
            assert sorted(listed) == sorted(keys)
            scan.advance(stored.keyspace)
            stored.keyspace.trim_cache()
            stored.compact(random.randrange(3))
        stored.keyspace.end_entry()
        stored.save(random.randrange(4))
        scan.advance(stored.keyspace)
    assert scan.completed > 10
    assert state_digest(stored.keyspace) == state_digest(model)
    stored.check_saved()
    check_sizes(stored.keyspace)


@pytest.mark.parametrize("is_stepped", [False, True])
def test_a_page_between_the_removal_and_the_write_of_another_key(is_stepped):
    keyspace = Keyspace()
    for key in STABLE[:6]:
        keyspace.set(key, b"v")
    keyspace.delete(STABLE[0])  # the last key takes its position, until it is written again
    keyspace.set(b"new", b"v")
    cursor, found = scan_keys(keyspace, 0, 3)
    if is_stepped:
        page = scan_incrementally(keyspace, *scan_range(keyspace, 0, 3), b"", ScanOptions(0))
        found = finish(page.steps)[1]
    keyspace.set(STABLE[0], b"v")
    keyspace.end_entry()
    assert sorted(found + scan_keys(keyspace, cursor, 9)[1]) == [b"new", *STABLE[:6]]


def test_compaction_finds_a_record_that_moves_up_past_it(monkeypatch):
    monkeypatch.setattr(
        "respkv.data.storage.compaction.STEP_COST_MAX", 1
    )  # a position in each step
    for steps in range(12):
        stored = StoredKeyspace()
        keyspace = stored.keyspace
        for key in STABLE[:5] + [b"garbage"] * 3_000:
            keyspace.set(key, key * 9)
        keyspace.delete(STABLE[0])
        stored.compact(steps)
        keyspace.set(STABLE[0], b"again")
        keyspace.end_entry()
        stored.compact(1_000)
        assert stored.store.volume.compactions
        assert keyspace.lookup(b"garbage") == b"garbage" * 9


def apply(keyspace: Keyspace, lines: str, semantics: int = KEY_ORIGIN_SEMANTICS) -> None:
    payload = b"".join([encode_command(split(line)) for line in lines.split(";")])
    entry = Entry(1, keyspace.context.index + 1, NOW_MS, payload)
    entry.semantics = semantics
    apply_entry(keyspace, entry)


@pytest.mark.parametrize(
    ("semantics", "order"), [(KEY_ORIGIN_SEMANTICS, "a b c"), (KEY_ORIGIN_SEMANTICS - 1, "c b a")]
)
def test_a_key_returns_to_its_position_unless_the_entry_is_older(semantics, order):
    keyspace = Keyspace()
    apply(keyspace, "MSET a 1 b 1 c 1; DEL a; SET a 2", semantics)
    assert keyspace.database.copy_keys() == split(order)


@pytest.mark.parametrize("step", ["BEGIN 1 2", "COPY 1"])
def test_a_split_copies_every_key_although_a_step_divides_a_replacement(step):
    keyspace = Keyspace(1)
    keyspace.node.services = NoNode()
    apply(keyspace, "MSET {b}1 v {b}2 v {b}3 v {b}4 v")
    if step != "BEGIN 1 2":
        apply(keyspace, "RESPKV.SPLIT BEGIN 1 2")
    apply(keyspace, f"DEL {{b}}1; RESPKV.SPLIT {step}; SET {{b}}1 v")
    apply(keyspace, "RESPKV.SPLIT COPY 9; RESPKV.SPLIT FINISH 1 1")
    assert keyspace.split.partitions == 2
    assert sorted(keyspace.database.copy_keys()) == split("{b}1 {b}2 {b}3 {b}4")


@pytest.mark.parametrize("how", ["swap", "flush"])
def test_a_scan_survives_the_replacement_of_its_database(
    how: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("respkv.data.keyspace.keyspace.FLUSHED_ORIGINS_MAX", 10)
    writes = [["SET", key, "1"] for key in STABLE]
    with placed("leader") as place:
        client = place.node.raw_client()
        client.pipeline("SELECT 1", *writes[::-1], "SELECT 0", *writes)
        for replaced_after in ([2], range(20)):
            cursor, found = b"0", set()
            for page in range(20):
                cursor, keys = place.writable[page % 3].call("SCAN", cursor, "COUNT", "5")
                found.update(keys)
                if cursor == b"0":
                    break
                if page in replaced_after:
                    writes.reverse()
                    change = ["SWAPDB 0 1"] if how == "swap" else ["FLUSHDB", *writes]
                    client.pipeline("MULTI", *change, "EXEC")
            assert cursor == b"0"
            assert found == set(STABLE)
