"""Replacing a node: has the leader of partition 0 decide, then watches until all is done."""

import time
from collections.abc import Callable
from typing import Any

from respkv.admin.client import Refused, Unreachable
from respkv.admin.target import Target

POLL_SECONDS = 0.1
ORDER_SECONDS = 10.0  # a node answers sooner, with what is decided or TRYAGAIN
RETRIED = ("MOVED ", "TRYAGAIN ", "CLUSTERDOWN ")


class NotDone(Exception):
    """Time is over before the newcomer votes everywhere."""


def replace_node(
    target: Target, old_id: str, new_id: str, timeout_seconds: float, show: Callable[[str], None]
) -> dict[str, Any]:
    """Return what was done, once the newcomer votes in all partitions of the old node.

    Raises:
        Refused: the cluster says why not.
        NotDone: it is not over in time; once decided, it goes on by itself.
    """
    deadline = time.monotonic() + timeout_seconds
    newcomer = decide(target, old_id, new_id, deadline)
    show(f"node {newcomer} takes the place of node {old_id}")
    shown = ""
    while True:
        phases, partitions = progress(target, old_id)
        done = sum(phase == "done" for phase in phases.values())
        line = f"partitions: {done} of {partitions} done"
        learning = sum(phase == "learning" for phase in phases.values())
        if learning:
            line += f", {learning} being copied"
        if line != shown:
            shown = line
            show(line)
        if partitions and done == partitions:
            return {"old": old_id, "new": newcomer, "partitions": partitions, "done": done}
        wait(deadline, f"{line}; it goes on by itself")


def decide(target: Target, old_id: str, new_id: str, deadline: float) -> str:
    """Return who comes in the old node's place, once that is decided; repeated, it says the same.

    Raises:
        Refused, Unreachable: the cluster says why not, or nobody answers.
        NotDone: nothing is decided by the deadline, a time of the monotonic clock.
    """
    asked = target
    while True:
        try:
            found = asked.patient(ORDER_SECONDS).ask("RESPKV.REPLACE", old_id, new_id)
            if found["state"] == "decided":
                return str(found["new"])
            new_id = str(found["new"])
            why = "it is not decided yet"
        except Refused as error:
            why = str(error)
            if not why.startswith(RETRIED):
                raise
            asked = target
            if why.startswith("MOVED "):
                host, _, port = why.split(" ")[2].rpartition(":")
                asked = target.another(host or target.host, int(port))
        except Unreachable as error:
            if asked is target:
                raise
            asked, why = target, str(error)
        wait(deadline, f"nothing was decided: {why}")


def progress(target: Target, old_id: str) -> tuple[dict[str, str], int]:
    """Return the phase of each partition whose leader answers, and how many there are."""
    phases: dict[str, str] = {}
    partitions = 0
    for node in target.all_nodes():
        try:
            found = node.ask("RESPKV.REPLACEMENT", old_id)
        except (Refused, Unreachable):
            continue  # it may be loading, or gone; whoever leads will answer
        phases.update(found["led"])
        partitions = max(partitions, int(found["partitions"]))
    return phases, partitions


def wait(deadline: float, why: str) -> None:
    """Wait until it is time to look again.

    Raises:
        NotDone: the deadline, a time of the monotonic clock, has passed.
    """
    if time.monotonic() > deadline:
        raise NotDone(f"not over in time: {why}")
    time.sleep(POLL_SECONDS)
