"""Explains a missing quorum, from the reply to RESPKV.MEMBERS.

Members that are merely unreachable should be started. If too many have lost their data, no
membership change can ever be committed, and only a restore into a new deployment helps.
"""

from collections.abc import Callable
from typing import Any, Final

from respkv.base.errors import LOST_QUORUM_ADVICE, RESTORE_ADVICE
from respkv.replication.cluster.health import DOWN
from respkv.tools.admin.formatting import plural
from respkv.tools.admin.health import Problem, member_condition
from respkv.tools.remote.client import ErrorReply
from respkv.tools.remote.target import Target

QUORUM_PAGE: Final = "docs/maintenance.md#loss-of-quorum"


def has_all_quorums(membership: dict[str, Any]) -> bool:
    """Return whether every partition and the metadata group have a quorum."""
    return not membership["without_majority"] and _has_metadata_quorum(
        membership, _down(membership)
    )


def quorum_problems(membership: dict[str, Any]) -> list[Problem]:
    """Return one problem if any partition, or the metadata group, has no quorum."""
    if has_all_quorums(membership):
        return []
    count = membership["without_majority"]
    verb, their = ("has", "its") if count == 1 else ("have", "their")
    what = (
        f"{plural(count, 'partition')} {verb} no quorum: {their} keys cannot be read or written"
        if count
        else "the metadata group has no quorum: nodes cannot be added, removed or replaced"
    )
    if not membership.get("quorum_lost"):
        do = (
            f"start the nodes that are down on their data directories; see {QUORUM_PAGE}. If one "
            "of two equal sites is lost, run 'respkv cluster takeover' (docs/sites.md). Otherwise, "
            f"and only if their data is permanently lost, {RESTORE_ADVICE}"
        )
        for each in membership["members"]:
            if each["up"] and (condition := member_condition(each)).rank == DOWN:
                do = f"{each['address']} {condition.description}, so it counts as down; {do}"
        return [{"what": what, "do": do}]
    wiped = [each["address"] for each in membership["members"] if each["id"] in membership["wiped"]]
    do = (
        f"{', '.join(wiped)} restarted with an empty directory, and no node can be replaced without "
        "a quorum. If the original directories still exist, start the nodes on them. Otherwise "
        f"{LOST_QUORUM_ADVICE}"
    )
    return [{"what": what, "do": do}]


class QuorumWatch:
    """Tells the operator why a membership change cannot be committed."""

    def __init__(self, target: Target, show: Callable[[str], None] | None) -> None:
        self.obstacle = ""  # as of the last `check`; empty if the change has its quorum
        self._target = target
        self._show = show

    def check(self) -> None:
        """Show the reason, once, while the group that commits changes has no quorum.

        Raises:
            ErrorReply: that group can never regain its quorum.
            Unreachable: the target does not respond.
        """
        try:
            membership = self._target.call_json("RESPKV.MEMBERS")
        except ErrorReply:
            return  # the change itself is refused with the reason
        if membership["version"]:
            is_blocked = not _has_metadata_quorum(membership, _down(membership))
            is_final = not _has_metadata_quorum(membership, membership.get("wiped", []))
        else:  # partition 0 has yet to found the metadata group
            is_blocked = bool(membership["without_majority"])
            is_final = bool(membership.get("quorum_lost"))
        before, self.obstacle = self.obstacle, ""
        if is_blocked:
            self.obstacle = f"the cluster has no quorum: {quorum_problems(membership)[0]['do']}"
            if is_final:
                raise ErrorReply(self.obstacle)
            if self._show is not None and self.obstacle != before:
                self._show(f"waiting, because {self.obstacle}")


def _down(membership: dict[str, Any]) -> list[str]:
    return [each["id"] for each in membership["members"] if member_condition(each).rank == DOWN]


def _has_metadata_quorum(membership: dict[str, Any], without: list[str]) -> bool:
    """Return whether the metadata group has a majority without these node ids."""
    voters = [each["id"] for each in membership["members"] if each["decides"]]
    return not membership["version"] or 2 * len(set(voters).difference(without)) > len(voters)
