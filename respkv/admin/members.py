"""Submits membership and placement changes to any node, and monitors their progress."""

import time
from collections.abc import Callable
from typing import Any

from respkv.admin.formatting import megabytes, plural
from respkv.admin.operations import split_line
from respkv.admin.quorum import QuorumWatch
from respkv.admin.replace import REQUEST_TIMEOUT_SECONDS, sleep_before_retry
from respkv.remote.client import Refused, Unreachable
from respkv.remote.refusals import (
    code_of,
)
from respkv.remote.target import Target

SPLIT_LINE_SECONDS = 1.0  # between progress lines, as the number of keys changes with every poll


def fetch_membership(target: Target) -> dict[str, Any]:
    """Return the member list, with move progress and partition sizes merged from all nodes.

    Only a partition's leader knows the progress of its move or split, so every node is queried.
    The topology is that of `target`, which is stale if its version is below `newest_version`.

    Raises:
        Refused, Unreachable: the query to `target` failed.
    """
    membership = target.call_json("RESPKV.MEMBERS")
    membership["newest_version"] = membership["version"]
    for node in target.live_nodes():
        try:
            report = node.call_json("RESPKV.MEMBERS")
        except (Refused, Unreachable):
            continue  # the new leaders of its partitions report them
        membership["newest_version"] = max(membership["newest_version"], report["version"])
        membership["moves"].update(report["moves"])
        membership["bytes"].update(report["bytes"])
        split = report.get("split")
        if membership.get("split") and split and (split["keys"] or split["obstacle"]):
            membership["split"] = split
    return membership


def submit_change(
    target: Target, deadline: float, *request: str, show: Callable[[str], None] | None = None
) -> dict[str, Any]:
    """Submit a RESPKV.MEMBERS request, and return the planned moves once it is committed.

    Raises:
        Refused, Unreachable: the cluster refused the request, or `target` does not respond.
        NotDone: the request was not committed by `deadline`, a `time.monotonic` value.
    """
    target = target.with_timeout(REQUEST_TIMEOUT_SECONDS)
    quorum = QuorumWatch(target, show)
    while True:
        quorum.check()
        try:
            return target.call_json("RESPKV.MEMBERS", *request)
        except Refused as refusal:
            if code_of(refusal) != "TRYAGAIN":  # the metadata group is electing a leader
                raise
            reason = str(refusal)
        sleep_before_retry(deadline, f"the change was not committed: {quorum.obstacle or reason}")


def wait_for_moves(
    target: Target, deadline: float, show: Callable[[str], None], version: int = 0
) -> dict[str, Any]:
    """Wait until splits and moves have finished and leaving nodes are gone; return the members.

    A topology from before a change has nothing to wait for either. The node that took the request
    has learned the new one by its reply. For any other `target`, pass that topology's `version`.

    Raises:
        NotDone: `deadline` has passed; the moves continue in the background.
        Unreachable: `target` does not respond.
    """
    try:
        return _follow_moves(target, deadline, show, version)
    except KeyboardInterrupt:
        show("the operation continues in the background; respkv cluster cancel stops it")
        raise
    except Unreachable as error:
        raise Unreachable(
            f"{error}; the operation continues in the background while a quorum remains: run "
            "respkv cluster check against a live node"
        ) from None


def _follow_moves(
    target: Target, deadline: float, show: Callable[[str], None], version: int
) -> dict[str, Any]:
    last_line, shown_at, progress = "", 0.0, MoveProgress()
    while True:
        membership = fetch_membership(target)
        version = max(version, membership["newest_version"])
        leaving = [each for each in membership["members"] if each["duty"] == "leaving"]
        split = membership.get("split")  # releases before 0.4.0 lack the field
        if not (membership["moving"] or leaving or split):
            if membership["version"] >= version:
                return membership
            sleep_before_retry(
                deadline,
                f"{target.host}:{target.port} has not learned of the change, which continues in the "
                "background; run respkv cluster check against another node",
            )
            continue
        line = progress.line(membership)
        if split:
            line = split_line(split) + (f"; {line}" if membership["moving"] else "")
        if obstacle := membership.get("obstacle"):  # releases before 0.5.0 lack the field
            line += f"; held back: {obstacle}"
        if line != last_line and not (split and time.monotonic() < shown_at + SPLIT_LINE_SECONDS):
            last_line, shown_at = line, time.monotonic()
            show(line)
        down = ", ".join(each["address"] for each in membership["members"] if not each["up"])
        advice = f". Unreachable: {down}; run respkv cluster check for advice" if down else ""
        sleep_before_retry(deadline, f"{line}; the operation continues in the background{advice}")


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
