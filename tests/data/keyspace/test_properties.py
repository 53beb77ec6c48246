"""Properties of the keyspace under any sequence of changes."""

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from respkv.data.keyspace.context import WRITING
from respkv.data.keyspace.iteration import scan_keys
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.state import dump_state, load_state, state_digest
from tests.data.keyspace.boxes import Box
from tests.data.keyspace.forms import cached_keys

KEYS = [b"key%d" % number for number in range(12)]
DATABASES = 3

steps = st.lists(
    st.tuples(
        st.sampled_from(
            ["set", "set", "grow", "box", "delete", "deadline", "deadline", "persist", "move"]
            + ["lookup", "time", "sweep", "flush", "swap", "free", "select"]
        ),
        st.sampled_from(KEYS),
        st.integers(0, 3_000),
    ),
    max_size=60,
)


def apply(keyspace: Keyspace, step: tuple[str, bytes, int]) -> object:
    """Run one step and return its result."""
    name, key, number = step
    if name == "set":
        keyspace.set(key, b"%d" % number)
    elif name == "grow":
        keyspace.set(key, bytearray(b"x" * (number % 50)), keeps_deadline=True)
    elif name == "box":
        keyspace.set(key, Box([b"%d" % item for item in range(number % 100)]))
    elif name == "delete":
        return keyspace.delete(key)
    elif name == "deadline" and keyspace.contains(key):
        keyspace.set_deadline(key, keyspace.now_ms + number)
    elif name == "persist":
        return keyspace.persist(key)
    elif name == "move" and keyspace.contains(key):
        keyspace.move(key, number % DATABASES, KEYS[number % len(KEYS)])
    elif name == "lookup":
        return keyspace.contains(key)
    elif name == "time":
        keyspace.begin_entry(1, number, keyspace.now_ms + number)
    elif name == "sweep":
        return keyspace.sweep(number % 5)
    elif name == "flush" and number % 10 == 0:
        return keyspace.flush(number % DATABASES)
    elif name == "swap":
        keyspace.swap(number % DATABASES, (number + 1) % DATABASES)
    elif name == "free":
        keyspace.free_some(number)
    elif name == "select":
        keyspace.select(number % DATABASES)
    return None


def check(keyspace: Keyspace) -> None:
    """Check that the three views of a database agree."""
    for database in keyspace.databases.values():
        assert database.size() == len(database.cache.by_position)
        assert set(database.copy_keys()) == {each.key for each in cached_keys(database.cache)}
        assert all(
            database.cache.position_of(key) == at for at, key in enumerate(database.copy_keys())
        )
        deadlines = database.deadlines
        expiring = [at for at in range(database.size()) if deadlines.at(at) >= 0]
        assert sorted(deadlines.in_order()) == expiring
        assert deadlines.count == len(expiring)


@pytest.mark.slow
@settings(max_examples=150, deadline=None)
@given(before=steps, after=steps)
@example(before=[("time", KEYS[0], 1), ("swap", KEYS[0], 0)], after=[("time", KEYS[0], 0)])
def test_loaded_dump_behaves_exactly_like_the_original(
    before: list[tuple[str, bytes, int]], after: list[tuple[str, bytes, int]]
) -> None:
    original = Keyspace(DATABASES)
    original.context.enter(WRITING)
    for step in before:
        apply(original, step)
        check(original)
    original.end_entry()  # a state is saved only between entries
    loaded = load_state(list(dump_state(original)))
    assert state_digest(loaded) == state_digest(original)
    loaded.context.enter(WRITING)
    loaded.select(original.db_index)
    for step in after:
        assert apply(loaded, step) == apply(original, step)
    assert state_digest(loaded) == state_digest(original)
    check(loaded)


@pytest.mark.slow
@settings(max_examples=150, deadline=None)
@given(
    stable=st.integers(0, 40),
    changing=st.lists(st.tuples(st.booleans(), st.integers(0, 60)), max_size=200),
    count=st.integers(1, 7),
    per_step=st.integers(0, 8),
)
def test_scan_returns_every_key_that_is_present_throughout(
    stable: int, changing: list[tuple[bool, int]], count: int, per_step: int
) -> None:
    keyspace = Keyspace()
    keyspace.context.enter(WRITING)
    for number in range(60):
        keyspace.set(b"changing%d" % number, b"v")
        if number < stable:
            keyspace.set(b"stable%d" % number, b"v")
    seen: set[bytes] = set()
    cursor, found = scan_keys(keyspace, 0, count)
    seen.update(found)
    changes = iter(changing)
    while cursor:
        for added, number in [change for change, _ in zip(changes, range(per_step), strict=False)]:
            if added:
                keyspace.set(b"changing%d" % number, b"v")
            else:
                keyspace.delete(b"changing%d" % number)
        cursor, found = scan_keys(keyspace, cursor, count)
        seen.update(found)
    assert {b"stable%d" % number for number in range(stable)} <= seen
