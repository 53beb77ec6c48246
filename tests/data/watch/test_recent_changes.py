"""The ring of recent changes: its searches, its place in the state, and replays with lost values."""

from random import Random

import pytest

from respkv.base.semantics import EXACT_WATCH_SEMANTICS
from respkv.data.keyspace.counters import COUNTERS
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.state import dump_state, load_state, state_digest
from respkv.data.keyspace.watch import recent_changes
from respkv.data.keyspace.watch.recent_changes import CHANGED, UNCHANGED, UNKNOWN, RecentChanges
from tests.data.watch.helpers import KEY, SHORT_RING, TWIN


def changed(*keys: str, semantics: int = EXACT_WATCH_SEMANTICS) -> Keyspace:
    keyspace = Keyspace()
    keyspace.begin_entry(1, 1, 1, semantics)
    for key in keys:
        keyspace.set(key.encode(), b"")
    return keyspace


@pytest.mark.usefixtures("short_ring")
def test_a_ring_and_its_dump_answer_like_a_list(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(recent_changes, "CHUNK_CHANGES", 3)
    rng, ring, log = Random(1), RecentChanges(), []
    crcs = [high * COUNTERS + low for high in (0, 1, 0xF_FFFF) for low in range(3)]
    for _ in range(500):
        copy = RecentChanges()
        for chunk in ring.dump():
            copy.load(chunk)
        log.append(rng.choice(crcs))
        crc, increments = rng.choice(crcs), rng.randrange(4)
        shared = [each for each in log[-SHORT_RING:] if each % COUNTERS == crc % COUNTERS]
        last = shared[::-1][:increments]
        expected = CHANGED if crc in last else UNCHANGED if len(last) == increments else UNKNOWN
        for each in (ring, copy):
            each.add(log[-1])
            assert each.search(9, crc, increments, SHORT_RING) == expected
        assert ring.dump() == copy.dump()


def test_snapshots_and_digests_have_the_changes() -> None:
    keyspace = changed(KEY, TWIN, KEY, TWIN)
    assert state_digest(keyspace) != state_digest(changed(KEY, TWIN, TWIN, KEY))
    loaded = load_state(dump_state(keyspace))
    assert state_digest(keyspace) == state_digest(loaded)
    assert [loaded.has_changed((0, KEY.encode(), counter, -1)) for counter in (2, 3)] == [1, 0]


def test_before_the_upgrade_nothing_is_recorded_and_any_increment_aborts() -> None:
    keyspace = changed(TWIN, semantics=EXACT_WATCH_SEMANTICS - 1)
    keyspace.flush(0)
    assert not any(chunk.startswith(b"V") for chunk in dump_state(keyspace))
    assert keyspace.has_changed((0, KEY.encode(), 1, -1))
    keyspace.begin_entry(1, 2, 2, EXACT_WATCH_SEMANTICS)
    keyspace.set(TWIN.encode(), b"")
    assert [keyspace.has_changed((0, KEY.encode(), counter, -1)) for counter in (1, 2)] == [1, 0]


@pytest.mark.usefixtures("short_ring")
def test_after_a_loss_a_replay_does_not_rely_on_the_end_of_the_ring() -> None:
    watched = 0, KEY.encode(), 0, -1
    assert not changed(*["other"] * SHORT_RING).is_doubtful(watched)
    assert not changed(TWIN, "other").is_doubtful(watched)
    assert not changed(KEY, "other").is_doubtful(watched)
    assert changed(TWIN, *["other"] * (SHORT_RING - 2)).is_doubtful(watched)
    assert changed(TWIN, *["other"] * SHORT_RING).is_doubtful(watched)
    keyspace = changed()
    keyspace.unknown_counters.add(keyspace.counter_number(TWIN.encode()))
    assert keyspace.is_doubtful(watched)
