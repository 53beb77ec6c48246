"""Submits membership and placement changes to any node, and monitors their progress."""

import time
from collections.abc import Callable
from typing import Any

from respkv.tools.admin.formatting import megabytes, plural
from respkv.tools.admin.health import member_condition
from respkv.tools.admin.membership import MembershipReader, delays
from respkv.tools.admin.operations import split_line
from respkv.tools.admin.quorum import QuorumWatch
from respkv.tools.admin.waiting import REQUEST_TIMEOUT_SECONDS, sleep_before_retry, wait
from respkv.tools.remote.client import ErrorReply, Unreachable
from respkv.tools.remote.refusals import code_of, is_brief
from respkv.tools.remote.slot_map import parse_moved
from respkv.tools.remote.target import Target

QUIET_SECONDS = 3  # a shorter wait, as for an election, needs no explanation
GRACE_POLLS = 10  # for the queried node to learn of the result, which the next command expects


def submit_change(
    target: Target, deadline: float, *request: str, show: Callable[[str], None] | None = None
) -> dict[str, Any]:
    """Submit a membership change, and return the planned moves once it is committed.

    Raises:
        ErrorReply, Unreachable: the cluster refused the request, or `target` does not respond.
        OperationTimeout: the request was not committed by `deadline`, a `time.monotonic` value.
    """
    recipient = target = target.with_timeout(REQUEST_TIMEOUT_SECONDS)
    quorum = QuorumWatch(target, show)
    is_replace = request[0] == "REPLACE"  # without a metadata group, partition 0 commits it
    argv = ["RESPKV.REPLACE", *request[1:]] if is_replace else ["RESPKV.MEMBERS", *request]
    shown, quiet_until = "", time.monotonic() + QUIET_SECONDS
    while True:
        quorum.check()
        try:
            reply = recipient.with_timeout(REQUEST_TIMEOUT_SECONDS).call_json(*argv)
            if not is_replace or reply["state"] == "decided":
                return reply
            argv[-1], reason = reply["new"], "the request is still pending"
        except ErrorReply as error:
            if not (is_brief(error) if is_replace else code_of(error) == "TRYAGAIN"):
                raise
            recipient, reason = target, str(error)
            if code_of(error) == "MOVED":
                recipient = target.peer(*parse_moved(reason, target.host)[1])
        except Unreachable as error:
            if recipient is target:
                raise
            recipient, reason = target, str(error)
        if show and not quorum.obstacle and reason != shown and time.monotonic() > quiet_until:
            shown = reason
            show(f"waiting: {reason.removeprefix('TRYAGAIN ')}")
        sleep_before_retry(deadline, f"the change was not committed: {quorum.obstacle or reason}")


def wait_for_goal(
    reader: MembershipReader,
    is_reached: Callable[[dict[str, Any]], bool],
    deadline: float,
    show: Callable[[str], None],
) -> dict[str, Any]:
    """Show progress until the newest membership fulfils a goal, and return that membership.

    Raises:
        ErrorReply: the goal will not be reached.
        OperationTimeout: `deadline` has passed; the moves continue in the background.
        Unreachable: no node responds.
    """
    membership: dict[str, Any] = {}
    progress, grace = MoveProgress(), GRACE_POLLS
    # A new member is unreachable until it has learnt that it was added, and has started.
    quiet_until = min(time.monotonic() + QUIET_SECONDS, deadline - QUIET_SECONDS)

    def pending() -> str:
        nonlocal membership, grace
        membership = reader.read()
        if is_reached(membership):
            grace -= 1
            if not reader.is_target_behind or grace < 0 or time.monotonic() > deadline:
                return ""
        parts = [split_line(membership["split"])] if membership.get("split") else []
        if membership["moving"]:
            parts.append(progress.line(membership))
        if time.monotonic() >= quiet_until:
            parts += delays(membership)
            if any(member_condition(each).has_failed for each in membership["members"]):
                parts.append("run respkv cluster check for advice")
        return "; ".join(parts) or "waiting for the nodes to apply the change"

    try:
        wait(pending, deadline, show)
    except KeyboardInterrupt:
        show("the operation continues in the background; respkv cluster cancel stops it")
        raise
    except Unreachable as error:
        raise Unreachable(
            f"{error}; the operation continues in the background while a quorum remains: run "
            "respkv cluster check against a live node"
        ) from None
    return membership


class MoveProgress:
    """Tracks the progress of replica moves. Finished moves still count towards the rate."""

    def __init__(self) -> None:
        self._started_at = time.monotonic()
        self._sent: dict[str, int] = {}  # the highest byte count seen, by partition

    def line(self, membership: dict[str, Any]) -> str:
        """Return a progress line: partitions left, bytes transferred, rate and remaining time."""
        moves = membership["moves"]
        for partition, move in moves.items():
            self._sent[partition] = max(move["sent_bytes"], self._sent.get(partition, 0))
        line = f"{plural(membership['moving'], 'partition')} to move"
        size = sum(move["bytes"] for move in moves.values())
        sent = sum(move["sent_bytes"] for move in moves.values())
        if not any(self._sent.values()):
            self._started_at = time.monotonic()  # the first export does not lower the rate
        if size and not sent:
            line += f", preparing snapshots of about {megabytes(size)}"
        elif size:
            line += f", {megabytes(sent)} of {megabytes(size)} in flight transferred"
        seconds = time.monotonic() - self._started_at
        if sent and seconds > 1:
            rate = sum(self._sent.values()) / seconds
            line += f", {megabytes(int(rate))}/s, about {(size - sent) / rate:.0f} s left"
        return line
