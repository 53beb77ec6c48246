"""Describes running repairs and splits from the nodes' INFO, for the CLI and the dashboard."""

from collections.abc import Collection
from typing import Any

from respkv.admin.health import Fields, not_ready_reason
from respkv.cluster.repair.status import RepairStatus, parse_repairs


def repairs_of(infos: Collection[Fields]) -> list[RepairStatus]:
    """Return the state of each node under automatic repair."""
    return parse_repairs(_best_informed(infos))


def split_of(infos: Collection[Fields]) -> dict[str, Any] | None:
    """Return the progress of the planned splits; None if there are none."""
    fields = _best_informed(infos)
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
    """Return a line for each repair, and one for the splits. `addresses` is keyed by node id."""
    lines = [f"{addresses.get(each.id, each.id)}: {each.describe()}" for each in repairs_of(infos)]
    split = split_of(infos)
    return [*lines, split_line(split)] if split else lines


def _best_informed(infos: Collection[Fields]) -> Fields:
    """Prefer a node that is ready and reaches the most peers: any other may be out of date."""

    def doubt(fields: Fields) -> tuple[bool, int]:
        unreachable = fields.get("unreachable_nodes", "").replace("/", " ").split()
        return bool(not_ready_reason(fields)), len(unreachable)

    return min([each for each in infos if "splits_left" in each], key=doubt, default={})
