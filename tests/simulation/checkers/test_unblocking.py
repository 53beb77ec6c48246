"""The CLIENT UNBLOCK checker: histories that it must reject, and ones that it must accept."""

from respkv.data.commands.common.blocking import UNBLOCKED
from tests.simulation.checkers.observed import Observed
from tests.simulation.workloads.unblocking import Unblock, problem


def wait(completed: int, *, nothing: bool = False, error: bytes = b"") -> Observed:
    """Return a BLPOP that blocks at time 5 and does not time out before 50."""
    call = Observed(1, completed, error != b"", object(), blocked_at=5, times_out=50, waits=True)
    call.answered, call.first_blocked_at = completed, call.blocked_at
    call.found_nothing, call.error = nothing, error
    return call


def unblock(target: Observed | None, reason: bytes, *, ended: bool = True) -> Unblock:
    """Return a CLIENT UNBLOCK that runs from time 10 to 12."""
    connection = target and target.connection
    return Unblock(10, 12, False, target=connection, reason=reason, ended=ended)


def test_an_unblocked_call_gets_the_requested_reply_or_is_served():
    for call, reason in (
        (wait(12, error=UNBLOCKED), b"ERROR"),
        (wait(12), b"ERROR"),
        (wait(60, nothing=True), b"ERROR"),
    ):
        assert problem([call], [unblock(call, reason)]) == ""
    early = wait(12, nothing=True)
    early.times_out = 10  # since it was unblocked with TIMEOUT then
    assert problem([early], [unblock(early, b"TIMEOUT")]) == ""


def test_no_call_is_unblocked_without_a_cause():
    assert "nobody has unblocked" in problem([wait(12, error=UNBLOCKED)], [])
    call = wait(12, error=UNBLOCKED)
    assert "nobody has unblocked" in problem([call], [unblock(call, b"TIMEOUT")])
    assert "before its time" in problem([wait(12, nothing=True)], [])
    assert problem([wait(55, nothing=True)], []) == ""
    never_blocked = wait(12, nothing=True)
    never_blocked.blocked_at = 0
    assert "did not wait" in problem([never_blocked], [])


def test_only_a_blocked_client_is_unblocked():
    assert "did not wait" in problem([], [unblock(None, b"ERROR")])
    assert problem([], [unblock(None, b"ERROR", ended=False)]) == ""
    answered, later = wait(8), wait(12, nothing=True)
    assert "did not wait" in problem([answered], [unblock(answered, b"TIMEOUT")])
    later.connection, later.times_out = answered.connection, 11
    assert problem([answered, later], [unblock(answered, b"TIMEOUT")]) == ""
