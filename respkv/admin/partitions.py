"""Reports the number of partitions, and checks and follows a request to double it."""

from collections.abc import Callable
from typing import Any

from respkv.admin.formatting import plural
from respkv.admin.members import fetch_membership, wait_for_moves
from respkv.admin.operations import split_line
from respkv.admin.replace import REQUEST_TIMEOUT_SECONDS
from respkv.cluster.info_parser import parse_info
from respkv.remote.client import Refused
from respkv.remote.target import Target

FEED_WARNING = (
    "the change feed is on: readers from releases before 0.4.0 get an error after the split, and "
    "must be upgraded"
)


def show_partitions(target: Target, show: Callable[[str], None]) -> dict[str, Any]:
    """Show and return the number of partitions, and the progress of splits.

    Raises:
        Refused, Unreachable: the query failed.
    """
    count, split = _count(target), fetch_membership(target).get("split")
    show(split_line(split) if split else plural(count, "partition"))
    return {"partitions": split["partitions"] if split else count, "split": split}


def plan_split(target: Target, wanted: int) -> dict[str, Any]:
    """Have the cluster check a request, and return the plan.

    Raises:
        Refused, Unreachable: the cluster would refuse it, or `target` does not respond.
    """
    count, membership = _count(target), target.call_json("RESPKV.MEMBERS")
    if "split" not in membership:
        raise Refused(
            "that node runs an older release: upgrade all nodes, and run respkv cluster upgrade"
        )
    is_needed, warnings = wanted != count or bool(membership["split"]), []
    if is_needed:
        target = target.with_timeout(REQUEST_TIMEOUT_SECONDS)
        checked = target.call_json("RESPKV.MEMBERS", "PARTITIONS", str(wanted), "CHECK")
        count, warnings = checked["from"], [FEED_WARNING] if checked["feed"] else []
    return {"partitions": count, "to": wanted, "changes": is_needed, "warnings": warnings}


def wait_for_split(
    target: Target, wanted: int, deadline: float, show: Callable[[str], None]
) -> int:
    """Wait as `wait_for_moves` does; return the number of partitions.

    Raises:
        Refused: the splits were cancelled.
    """
    count: int = wait_for_moves(target, deadline, show)["partitions"]
    if count < wanted:
        raise Refused(f"cancelled at {plural(count, 'partition')}; repeat the command to continue")
    show(f"done: {plural(count, 'partition')}")
    return count


def _count(target: Target) -> int:
    with target.connect() as client:
        client.cluster("INFO")  # its refusal identifies a standalone server
        return int(parse_info(client.call_text("INFO", "partitions"))["cluster_partitions"])
