"""The bounds on the records of RESPKV.ONCE: a forgotten request never runs again."""

from typing import Any

import pytest

from respkv.base.errors import CommandError
from respkv.data.commands.table import TABLE
from respkv.data.keyspace.context import WRITING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.positions import forgotten
from respkv.data.keyspace.positions.requests import BYTES_MAX, KEPT_MS
from respkv.data.keyspace.snapshots.state import dump_state, load_state, state_digest

NOW_MS = 1_800_000_000_000
NOW = 1000 * NOW_MS


def run(keyspace: Keyspace, line: str) -> Any:
    argv = [word.replace(b"/", b" ") for word in line.encode().split()]  # user/id
    keyspace.context.enter(WRITING)
    try:
        return TABLE[argv[0]].handler(keyspace, argv)
    except CommandError as error:
        return error.text.split()[0]


def reloaded(keyspace: Keyspace) -> Keyspace:
    loaded = load_state(dump_state(keyspace))
    assert (state_digest(loaded), loaded.requests.size) == (
        state_digest(keyspace),
        keyspace.requests.size,
    )
    return loaded


def flood(keyspace, user=""):
    """Send more requests than one user's records can hold."""
    run(keyspace, f"SET small {'x' * 4000}")
    for number in range(BYTES_MAX // 4000):
        run(keyspace, f"RESPKV.ONCE {user}{number} {NOW} GETEX small")


@pytest.fixture
def keyspace() -> Keyspace:
    keyspace = Keyspace()
    keyspace.begin_entry(1, 1, NOW_MS)
    run(keyspace, f"SET large {'x' * (1 << 20)}")
    return keyspace


@pytest.mark.parametrize("sequence", [0, 1, NOW, 2 * NOW])
@pytest.mark.parametrize("cause", ["time", "size"])
def test_a_forgotten_client_gets_an_error_and_others_are_served(
    keyspace: Keyspace, sequence: int, cause: str
) -> None:
    request = f"RESPKV.ONCE old {sequence} INCR n"
    assert run(keyspace, request) == run(reloaded(keyspace), request) == 1
    if cause == "time":
        keyspace.begin_entry(1, 2, NOW_MS + KEPT_MS + 1)
        run(keyspace, "RESPKV.SWEEP 10")
        keyspace = reloaded(keyspace)
    else:
        flood(keyspace)
    assert keyspace.requests.size <= BYTES_MAX
    assert run(keyspace, request) == b"ONCEEXPIRED"
    assert [run(keyspace, f"RESPKV.ONCE new{n} {n} INCR n") for n in (0, 1, NOW + 1)] == [2, 3, 4]


@pytest.mark.slow
def test_one_user_cannot_evict_or_lock_out_another(keyspace):
    kept, lost = f"RESPKV.ONCE bob/c {NOW} INCR n", f"RESPKV.ONCE ann/c {NOW} INCR n"
    assert [run(keyspace, kept), run(keyspace, lost)] == [1, 2]
    flood(keyspace, "ann/")
    keyspace = reloaded(keyspace)
    assert [run(keyspace, kept), run(keyspace, lost)] == [1, b"ONCEEXPIRED"]
    assert run(keyspace, f"RESPKV.ONCE slow-clock {NOW - 1} INCR n") == 3
    restored = Keyspace()
    for chunk in keyspace.requests.forget_all(NOW_MS):
        restored.requests.forgotten.merge(chunk)
    assert run(restored, kept) == run(restored, lost) == b"ONCEEXPIRED"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("semantics", "expected"), [(5, [b"ONCEEXPIRED"] * 3), (6, [1, 2, b"ONCEREPLY"])]
)
def test_large_replies_evict_neither_small_ones_nor_running_pipelines(
    keyspace, semantics, expected
):
    keyspace.begin_entry(1, 2, NOW_MS, 5)
    run(keyspace, "RESPKV.ONCE small 1 INCR n")
    keyspace.begin_entry(1, 3, NOW_MS, semantics)
    for number in range(40):
        run(keyspace, f"RESPKV.ONCE {number} 1.1 GETEX large")
    keyspace = reloaded(keyspace)
    assert keyspace.requests.size <= BYTES_MAX
    calls = ["small 1 INCR n", "0 1.2 INCR n", "0 1.1 GETEX large"]
    assert [run(keyspace, f"RESPKV.ONCE {call}") for call in calls] == expected


def test_a_huge_pipeline_goes_on_without_its_long_replies(keyspace: Keyspace) -> None:
    assert run(keyspace, "RESPKV.ONCE c 1.0 INCR n") == 1
    for step in range(1, 42):
        assert len(run(keyspace, f"RESPKV.ONCE c 1.{step} GETEX large")) == 1 << 20
    assert run(reloaded(keyspace), "RESPKV.ONCE c 1.0 INCR n") == 1
    assert run(reloaded(keyspace), "RESPKV.ONCE c 1.1 GETEX large").text.startswith(b"ONCEREPLY")


def test_without_room_for_tombstones_counters_are_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(forgotten, "BUCKETS", 2)
    state, clients = forgotten.Forgotten(), [b"%d" % number for number in range(1000)]
    for client in clients:
        state.add(client, 1, 1, NOW_MS)
    assert sum(map(len, state.dump())) < 3 * forgotten.BUCKET_BYTES_MAX
    assert all(state.may_have_run(client, 1) for client in clients)
    assert not state.may_have_run(b"new", NOW)


@pytest.mark.parametrize("side", [0, 1])
def test_the_sides_of_a_split_change_their_records_independently(keyspace, side):
    for client in ("a", "ann/b", "c"):
        run(keyspace, f"RESPKV.ONCE {client} 1.1 INCR n")
    before, unsplit, sides = (
        state_digest(keyspace),
        reloaded(keyspace),
        [keyspace, reloaded(keyspace)],
    )
    sides[1].requests = keyspace.requests.copy()
    for each in (sides[side], unsplit):
        each.begin_entry(1, 2, NOW_MS + KEPT_MS + 1)
        assert [run(each, f"RESPKV.ONCE c 1.{step} INCR n") for step in (1, 2, 2)] == [3, 4, 4]
        assert run(each, "RESPKV.ONCE a 2 INCR n") == 5
        run(each, "RESPKV.SWEEP 10")
        assert run(each, "RESPKV.ONCE ann/b 1.1 INCR n") == b"ONCEEXPIRED"
    assert state_digest(reloaded(sides[side])) == state_digest(unsplit)
    assert state_digest(reloaded(sides[1 - side])) == before
