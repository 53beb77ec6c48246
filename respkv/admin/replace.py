"""Replaces a node that lost its data: submits the request, then monitors the new replicas."""

import time
from collections.abc import Callable
from typing import Any

from respkv.admin.quorum import QuorumWatch
from respkv.remote.client import Refused, Unreachable
from respkv.remote.refusals import (
    code_of,
    is_brief,
)
from respkv.remote.slot_map import parse_moved
from respkv.remote.target import Target

POLL_SECONDS = 0.1
REQUEST_TIMEOUT_SECONDS = 10.0  # a node replies sooner, with the result or TRYAGAIN


class OperationTimeout(Exception):
    """An admin operation did not finish before its deadline."""


def replace_node(
    target: Target, old_id: str, new_id: str, timeout_seconds: float, show: Callable[[str], None]
) -> dict[str, Any]:
    """Replace a node, and return a summary once the new node votes in all its partitions.

    Raises:
        Refused: the cluster refused the replacement.
        NotDone: the timeout expired; a committed replacement continues in the background.
    """
    deadline = time.monotonic() + timeout_seconds
    replacement_id = submit_replacement(target, old_id, new_id, deadline, show)
    show(f"node {replacement_id} replaces node {old_id}")
    last_line = ""
    while True:
        phases, partitions = replacement_progress(target, old_id)
        done = sum(phase == "done" for phase in phases.values())
        line = f"partitions: {done} of {partitions} done"
        learning = sum(phase == "learning" for phase in phases.values())
        if learning:
            line += f", {learning} catching up"
        if line != last_line:
            last_line = line
            show(line)
        if partitions and done == partitions:
            return {"old": old_id, "new": replacement_id, "partitions": partitions, "done": done}
        sleep_before_retry(deadline, f"{line}; the operation continues in the background")


def submit_replacement(
    target: Target,
    old_id: str,
    new_id: str,
    deadline: float,
    show: Callable[[str], None] | None = None,
) -> str:
    """Submit a replacement, and return the new node's id once it is committed. Idempotent.

    Raises:
        Refused, Unreachable: the cluster refused the request, or `target` does not respond.
        NotDone: the request was not committed by `deadline`, a `time.monotonic` value.
    """
    recipient = target
    quorum = QuorumWatch(target.with_timeout(REQUEST_TIMEOUT_SECONDS), show)
    while True:
        quorum.check()
        try:
            reply = recipient.with_timeout(REQUEST_TIMEOUT_SECONDS).call_json(
                "RESPKV.REPLACE", old_id, new_id
            )
            if reply["state"] == "decided":
                return str(reply["new"])
            new_id = str(reply["new"])
            reason = "the request is still pending"
        except Refused as error:
            reason = str(error)
            if not is_brief(error):
                raise
            recipient = target
            if code_of(error) == "MOVED":
                recipient = target.peer(*parse_moved(reason, target.host)[1])
        except Unreachable as error:
            if recipient is target:
                raise
            recipient, reason = target, str(error)
        sleep_before_retry(deadline, f"the change was not committed: {quorum.obstacle or reason}")


def replacement_progress(target: Target, old_id: str) -> tuple[dict[str, str], int]:
    """Return the phase of each partition whose leader responds, and the total number to replace."""
    phases: dict[str, str] = {}
    partitions = 0
    for node in target.live_nodes():
        try:
            reply = node.call_json("RESPKV.REPLACEMENT", old_id)
        except (Refused, Unreachable):
            continue  # loading or down; the current leaders report its partitions
        phases.update(reply["led"])
        partitions = max(partitions, int(reply["partitions"]))
    return phases, partitions


def sleep_before_retry(deadline: float, reason: str) -> None:
    """Sleep for one polling interval.

    Raises:
        NotDone: `deadline`, a `time.monotonic` value, has passed; the message includes `reason`.
    """
    if time.monotonic() > deadline:
        raise OperationTimeout(f"timed out; {reason}")
    time.sleep(POLL_SECONDS)
