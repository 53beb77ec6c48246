"""respkv's replies match the recording, and the recording still matches the reference servers."""

from contextlib import closing
from operator import attrgetter

import pytest

from tests.data.commands.recorded import (
    CASES,
    COMMANDS,
    RECORDINGS,
    SESSIONS,
    WRITE,
    Case,
    recording,
    recording_path,
)
from tests.data.commands.reference import BOTH, REDIS_8, VALKEY, Ours, Reference, Served

KEY = attrgetter("key")
NOW_MS = 1_798_000_000_000


@pytest.mark.parametrize("case", COMMANDS, ids=KEY)
def test_commands_reply_as_recorded(case: Case, handlers: Ours) -> None:
    handlers.set_log_time(NOW_MS)  # no time passes, so a stall changes no TTL
    assert case.differences(handlers) == []
    handlers.check_replicas()


@pytest.mark.parametrize("case", SESSIONS, ids=KEY)
def test_sessions_reply_as_recorded(case: Case, served: Served) -> None:
    assert case.differences(served) == []


@pytest.mark.reference
@pytest.mark.parametrize("case", CASES, ids=KEY)
def test_the_reference_replies_as_recorded(case: Case, request: pytest.FixtureRequest) -> None:
    if "CLIENT LIST" not in case.lines:
        for server in request.getfixturevalue(case.kind).servers:
            assert case.differences(server) == []
        return
    # The session's servers would also list what earlier tests have done to their connections.
    request.getfixturevalue("redis_programs")
    for kind in (VALKEY, REDIS_8) if case.kind == BOTH else (case.kind,):
        with closing(Reference(request.getfixturevalue("tmp_path"), kind=kind)) as server:
            server.clear()
            assert case.differences(server) == []


def test_the_recordings_hold_the_cases_and_nothing_else() -> None:
    modules = {case.module for case in CASES}
    assert set(RECORDINGS.rglob("*.json")) == set(map(recording_path, modules))
    recorded = {(module, key) for module in modules for key in recording(module)}
    assert recorded == {(case.module, case.key) for case in CASES}, f"run `{WRITE}`"
