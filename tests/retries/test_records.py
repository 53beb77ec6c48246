"""The bounds on the records of RESPKV.ONCE: a forgotten request never runs again."""

from typing import Any

import pytest

from respkv.commands.table import TABLE
from respkv.errors import CommandError
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.positions import forgotten
from respkv.keyspace.positions.requests import BYTES_MAX, KEPT_MS
from respkv.keyspace.snapshots.state import dump_state, load_state, state_digest

NOW_MS = 1_800_000_000_000
NOW = 1000 * NOW_MS


def run(keyspace: Keyspace, line: str) -> Any:
    argv = line.encode().split()
    keyspace.applying = True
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
    for number in range(40 if cause == "size" else 0):
        run(keyspace, f"RESPKV.ONCE {number} 1 GETEX large")
    assert keyspace.requests.size <= BYTES_MAX
    assert run(keyspace, request) == b"ONCEEXPIRED"
    assert [run(keyspace, f"RESPKV.ONCE new{n} {n} INCR n") for n in (0, 1, NOW + 1)] == [2, 3, 4]


def test_a_huge_pipeline_goes_on_without_its_first_replies(keyspace: Keyspace) -> None:
    assert run(keyspace, "RESPKV.ONCE c 1.0 INCR n") == 1
    for step in range(1, 42):
        assert len(run(keyspace, f"RESPKV.ONCE c 1.{step} GETEX large")) == 1 << 20
    assert run(reloaded(keyspace), "RESPKV.ONCE c 1.0 INCR n") == b"ONCEREPLY"


def test_without_room_for_tombstones_counters_are_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(forgotten, "BUCKETS", 2)
    state, clients = forgotten.Forgotten(), [b"%d" % number for number in range(1000)]
    for client in clients:
        state.add(client, 1, 1, NOW_MS)
    assert sum(map(len, state.dump())) < 3 * forgotten.BUCKET_BYTES_MAX
    assert all(state.may_have_run(client, 1) for client in clients)
    assert not state.may_have_run(b"new", NOW)
