"""Membership before a cluster has a metadata group: the initial members and their replacements.

A member that has lost its data returns with a new node id, and replaces the old id for good. It
inherits the ring position, so no other data moves. Node numbers are never reused: a joining node's
number is derived from its id, so all nodes compute the same one without coordination.
"""

import json
from typing import Any, Final

from respkv.replication.cluster.initial_cluster import InitialCluster, Member

_JOINED_NUMBER_BASE: Final = 1 << 48
_JOINED_NUMBER_DIGITS: Final = 12  # leading hex digits of the node id


def joined_node_number(node_id: str) -> int:
    """Return the number of a node that joined after bootstrap."""
    return _JOINED_NUMBER_BASE + int(node_id[:_JOINED_NUMBER_DIGITS], 16)


class Replacement:
    """A member that has permanently replaced the node `old_id`."""

    def __init__(self, old_id: str, member: Member) -> None:
        self.old_id = old_id
        self.member = member


def encode_replacements(replacements: list[Replacement], founders: list[int] | None = None) -> str:
    """Return the replacements as JSON, in commit order.

    The final list also names the `founders` of the metadata group, which manages membership from
    then on.
    """
    rows: list[dict[str, Any]] = [
        {"old_id": each.old_id, "member": each.member.fields()} for each in replacements
    ]
    if founders:
        rows.append({"founders": founders})
    return json.dumps(rows, sort_keys=True, separators=(",", ":"))


def decode_replacements(encoded: str) -> list[Replacement]:
    """Parse the output of `encode_replacements`; an empty string is an empty list.

    Raises:
        ValueError: the data is malformed.
    """
    try:
        return [
            Replacement(fields["old_id"], Member(**fields["member"]))
            for fields in json.loads(encoded or "[]")
            if "founders" not in fields
        ]
    except (KeyError, TypeError) as error:
        raise ValueError(f"not a list of replacements: {error!r}") from None


def decode_founders(encoded: str) -> list[int]:
    """Return the founders of the metadata group; empty unless this is the final list."""
    rows = json.loads(encoded or "[]")
    founders: list[int] = rows[-1].get("founders", []) if rows else []
    return founders


class MemberList:
    """The initial cluster plus all replacements since, in commit order."""

    def __init__(self, initial_cluster: InitialCluster, replacements: list[Replacement]) -> None:
        self.initial_cluster = initial_cluster
        self.replacements: list[Replacement] = []
        self._ever: dict[int, Member] = dict(enumerate(initial_cluster.members, 1))
        self._successor: dict[int, int] = {}
        self.merge(replacements)

    def merge(self, replacements: list[Replacement]) -> bool:
        """Add replacements; return whether any of them was new.

        Raises:
            ValueError: a replacement contradicts an earlier one, or replaces a non-member.
        """
        changed = False
        for each in replacements:
            old = self.number_ever(each.old_id)
            new = joined_node_number(each.member.node_id)
            if not old or self._successor.get(old, new) != new:
                raise ValueError(f"node {each.member.node_id} cannot replace {each.old_id}")
            if old not in self._successor:
                self._successor[old] = new
                self._ever[new] = each.member
                self.replacements.append(each)
                changed = True
        return changed

    def members(self) -> dict[int, Member]:
        """Return the current members by their numbers."""
        return {
            number: member for number, member in self._ever.items() if number not in self._successor
        }

    def number_ever(self, node_id: str) -> int:
        """Return the number of a node that is or once was a member, 0 if it never was."""
        for number, member in self._ever.items():
            if member.node_id == node_id:
                return number
        return 0

    def number_of(self, node_id: str) -> int:
        """Return a member's number, 0 if the node is not a member now."""
        number = self.number_ever(node_id)
        return 0 if number in self._successor else number

    def successor(self, number: int) -> int:
        """Follow the chain of replacements from a node number to the current member's."""
        while number in self._successor:
            number = self._successor[number]
        return number

    def ring_id(self, number: int) -> str:
        """Return the id that fixes a member's ring position: that of its initial predecessor."""
        for first, member in enumerate(self.initial_cluster.members, 1):
            if self.successor(first) == number:
                return member.node_id
        raise KeyError(number)
