"""respkv's replies match the recording, and the recording still matches redis-server."""

from operator import attrgetter

import pytest

from tests.commands.recorded import COMMANDS, SESSIONS, WRITE, Case, recording
from tests.commands.reference import Ours, Reference, Served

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


@pytest.mark.parametrize("case", COMMANDS + SESSIONS, ids=KEY)
def test_redis_server_replies_as_recorded(case: Case, reference: Reference) -> None:
    assert case.differences(reference) == []


def test_the_recording_holds_the_cases_and_nothing_else() -> None:
    assert list(recording()) == [case.key for case in COMMANDS + SESSIONS], f"run `{WRITE}`"
