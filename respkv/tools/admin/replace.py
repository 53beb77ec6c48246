"""Replaces a node that has lost its data."""

from collections.abc import Callable
from typing import Any

from respkv.tools.admin.goals import Goal
from respkv.tools.admin.members import submit_change
from respkv.tools.admin.membership import MembershipReader
from respkv.tools.remote.client import ErrorReply


class NodeReplacement:
    """Submits a replacement, which is idempotent; raises like `submit_change`."""

    def __init__(
        self,
        reader: MembershipReader,
        old_id: str,
        new_id: str,
        deadline: float,
        show: Callable[[str], None] | None = None,
    ) -> None:
        plan = submit_change(reader.target, deadline, "REPLACE", old_id, new_id, show=show)
        if not plan["new"]:
            raise ErrorReply(f"node {old_id} was removed; add a new node with respkv cluster add")
        self.summary = {"old": old_id, "new": plan["new"], "partitions": 0, "done": 0}
        self._goal = Goal(["REPLACE"], plan)

    def is_reached(self, membership: dict[str, Any]) -> bool:
        """Like `Goal.is_reached`; also update `summary`. The new node may be replaced in turn."""
        summary = self.summary
        rows = {each["id"]: each for each in membership["members"]}
        while successor := membership["replaced"].get(summary["new"]):
            summary["new"] = successor
            self._goal = Goal(["REPLACE"], {"new": successor, "version": membership["version"]})
        if row := rows.get(summary["new"]):
            summary.update(partitions=row["copies"] + row["coming"], done=row["copies"])
        return bool(membership["version"]) and self._goal.is_reached(membership)
