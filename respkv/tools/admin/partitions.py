"""Counts and lists the partitions, and checks and follows a request to double their number."""

import time
from collections.abc import Callable
from typing import Any

from respkv.data.keyspace.slots import Layout
from respkv.replication.cluster.info_parser import parse_info
from respkv.tools.admin.cluster_health import survey_cluster
from respkv.tools.admin.formatting import format_table, megabytes, plural
from respkv.tools.admin.health import best_informed, member_condition, state_words
from respkv.tools.admin.membership import MembershipReader
from respkv.tools.admin.operations import split_line
from respkv.tools.admin.partition_loads import PartitionLoad, partition_loads
from respkv.tools.admin.waiting import REQUEST_TIMEOUT_SECONDS
from respkv.tools.remote.target import Target

RATE_SECONDS = 1.0  # between the two samples of `list_partitions`
REBUILDS_INDEXES = (
    "each split rebuilds the search indexes of its partition. Meanwhile searches wait, and get "
    "TRYAGAIN after 3 s"
)


def show_partitions(target: Target, show: Callable[[str], None]) -> dict[str, Any]:
    """Show and return the number of partitions, and the progress of splits.

    Raises:
        ErrorReply, Unreachable: the query failed.
    """
    count, split = _count(target), MembershipReader(target).read().get("split")
    show(split_line(split) if split else plural(count, "partition"))
    return {"partitions": split["partitions"] if split else count, "split": split}


def list_partitions(target: Target) -> list[dict[str, Any]]:
    """Return each partition's slots, size, request rate, leader and replicas; None where unknown.

    Raises:
        ErrorReply, Unreachable: the query failed.
    """
    before, began = survey_cluster(target).infos, time.monotonic()
    time.sleep(RATE_SECONDS)
    survey = survey_cluster(target)
    infos = survey.infos
    membership = survey.membership or target.call_json("RESPKV.MEMBERS")  # raises the refusal
    loads = partition_loads(before, infos, time.monotonic() - began)
    nodes = {
        each["id"]: {field: each[field] for field in ("id", "address", "zone", "up")}
        | {"condition": member_condition(each).name}
        for each in membership["members"]
    }
    layout = Layout(
        int(best_informed(infos.values())["cluster_initial_partitions"]), membership["partitions"]
    )
    rows = []
    for partition, (slots, ids) in enumerate(
        zip(layout.slots, membership["replicas"], strict=True)
    ):
        load = loads.get(partition, PartitionLoad())
        place = {"partition": partition, "slots": [slots[0], slots[-1]]}
        rows.append({**place, **load._asdict(), "replicas": [nodes[each] for each in ids]})
    return rows


def partition_table(rows: list[dict[str, Any]]) -> str:
    """Format the result of `list_partitions`."""
    table = [["partition", "slots", "keys", "size", "requests/s", "leader", "followers"]]
    for row in rows:
        names = {
            each["id"]: each["address"]
            + (f" ({each['zone']})" if each["zone"] else "")
            + "".join(f" {word}" for word in state_words(each))
            for each in row["replicas"]
        }
        leader = names.pop(row["leader"], row["leader"] or "none")
        figures = [
            "?" if row[field] is None else show(row[field])
            for field, show in (
                ("keys", "{:,}".format),
                ("bytes", megabytes),
                ("calls_per_second", "{:,.0f}".format),
            )
        ]
        slots = "{}-{}".format(*row["slots"])
        table.append([str(row["partition"]), slots, *figures, leader, ", ".join(names.values())])
    return format_table(table)


def plan_split(target: Target, wanted: int) -> dict[str, Any]:
    """Have the cluster check a request, and return the plan.

    Raises:
        ErrorReply, Unreachable: the cluster would refuse it, or `target` does not respond.
    """
    count, membership = _count(target), target.call_json("RESPKV.MEMBERS")
    is_needed = wanted != count or bool(membership["split"])
    warnings = []
    if is_needed:
        target = target.with_timeout(REQUEST_TIMEOUT_SECONDS)
        plan = target.call_json("RESPKV.MEMBERS", "PARTITIONS", str(wanted), "CHECK")
        count, warnings = plan["from"], [REBUILDS_INDEXES] * bool(plan.get("indexes"))
    return {"partitions": count, "to": wanted, "changes": is_needed, "warnings": warnings}


def _count(target: Target) -> int:
    with target.connect() as client:
        client.cluster("INFO")  # its refusal identifies a standalone server
        return int(parse_info(client.call_text("INFO", "partitions"))["cluster_partitions"])
