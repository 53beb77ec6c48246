"""Describes running repairs, moves and splits from the nodes' INFO, for the CLI and the dashboard."""

from collections.abc import Collection
from typing import Any

from respkv.replication.cluster.repair.status import (
    NOT_NEEDED,
    UNSTABLE,
    RepairStatus,
    parse_repairs,
)
from respkv.tools.admin.formatting import plural
from respkv.tools.admin.health import Fields, best_informed, node_ids


def repairs_of(infos: Collection[Fields]) -> list[RepairStatus]:
    """Return the state of each node under automatic repair."""
    return parse_repairs(best_informed(infos))


def split_of(infos: Collection[Fields]) -> dict[str, Any] | None:
    """Return the progress of the planned splits; None if there are none."""
    fields = best_informed(infos)
    if not int(fields.get("splits_left", 0)):
        return None
    return {
        "partitions": int(fields["split_target"]) - int(fields["splits_left"]),
        "to": int(fields["split_target"]),
        "keys": max([int(each.get("split_keys", 0)) for each in infos]),
        "keys_copied": max([int(each.get("split_keys_copied", 0)) for each in infos]),
        "obstacle": max([each.get("split_obstacle", "") for each in infos]),
    }


def split_line(split: dict[str, Any]) -> str:
    """Format the result of `split_of`, or the same field of RESPKV.MEMBERS."""
    line = f"splitting: {split['partitions']} of {split['to']} partitions"
    if split["obstacle"]:
        return f"{line}; the next one waits: {split['obstacle']}"
    if split["keys"]:
        return f"{line}; {split['keys_copied']:,} of {split['keys']:,} keys of the next one copied"
    return line


def operation_lines(infos: Collection[Fields], addresses: dict[str, str]) -> list[str]:
    """Return a line for each repair and unstable node, for moves and for splits.

    `addresses` is keyed by node id.
    """
    lines = [f"{addresses.get(each.id, each.id)}: {each.describe()}" for each in repairs_of(infos)]
    fields = best_informed(infos)
    for node_id in node_ids(fields, fields.get("unstable_nodes", "")):
        lines.append(f"{addresses.get(node_id, node_id)} {UNSTABLE}")
    if count := int(fields.get("moving_partitions", 0)):
        lines.append(f"moving the replicas of {plural(count, 'partition')}")
    if obstacle := fields.get("move_obstacle"):
        lines.append(f"moves are held back: {obstacle}")
    split = split_of(infos)
    return [*lines, split_line(split)] if split else lines


def without_needless_repairs(lines: list[str]) -> list[str]:
    """Omit the repairs of replicated mode, which never start. JSON output keeps their lines."""
    return [line for line in lines if NOT_NEEDED not in line]
