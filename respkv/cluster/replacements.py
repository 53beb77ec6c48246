"""The members before a cluster has a metadata group: those of the genesis, and who replaced some.

A member that has lost its data comes back with a new node id, in the place of its old self. The
ring does not move, and the old id is no longer a member. Numbers are never used twice: a newcomer's
number is computed from its node id, so all nodes find the same one without asking.
"""

import json
from typing import Any, Final

from respkv.cluster.initial_cluster import Genesis, Member

_NEWCOMERS_FROM: Final = 1 << 48
_NEWCOMER_DIGITS: Final = 12  # of the node id


def newcomer_number(node_id: str) -> int:
    """Return the number of a node that joined after the genesis."""
    return _NEWCOMERS_FROM + int(node_id[:_NEWCOMER_DIGITS], 16)


class Replacement:
    """A member that has replaced the node `old_id` for good."""

    def __init__(self, old_id: str, member: Member) -> None:
        self.old_id = old_id
        self.member = member


def encode_replacements(replacements: list[Replacement], founders: list[int] | None = None) -> str:
    """Return the replacements as JSON, in the order in which they were decided.

    The last list names the `founders` of the metadata group, which decides from then on.
    """
    rows: list[dict[str, Any]] = [
        {"old_id": each.old_id, "member": each.member.fields()} for each in replacements
    ]
    if founders:
        rows.append({"founders": founders})
    return json.dumps(rows, sort_keys=True, separators=(",", ":"))


def decode_replacements(text: str) -> list[Replacement]:
    """Return what `encode_replacements` wrote; nothing for an empty text.

    Raises:
        ValueError: the text is something else.
    """
    try:
        return [
            Replacement(fields["old_id"], Member(**fields["member"]))
            for fields in json.loads(text or "[]")
            if "founders" not in fields
        ]
    except (KeyError, TypeError) as error:
        raise ValueError(f"not a list of replacements: {error!r}") from None


def decode_founders(text: str) -> list[int]:
    """Return the founders of the metadata group, if this is the last list."""
    rows = json.loads(text or "[]")
    founders: list[int] = rows[-1].get("founders", []) if rows else []
    return founders


class Roster:
    """The genesis and the replacements since, in the order in which they were decided."""

    def __init__(self, genesis: Genesis, replacements: list[Replacement]) -> None:
        self.genesis = genesis
        self.replacements: list[Replacement] = []
        self._ever: dict[int, Member] = dict(enumerate(genesis.members, 1))
        self._successor: dict[int, int] = {}
        self.merge(replacements)

    def merge(self, replacements: list[Replacement]) -> bool:
        """Add replacements; return whether any of them was new.

        Raises:
            ValueError: one contradicts an earlier one, or replaces a node that is no member.
        """
        news = False
        for each in replacements:
            old = self.number_ever(each.old_id)
            new = newcomer_number(each.member.node_id)
            if not old or self._successor.get(old, new) != new:
                raise ValueError(f"node {each.member.node_id} cannot stand in for {each.old_id}")
            if old not in self._successor:
                self._successor[old] = new
                self._ever[new] = each.member
                self.replacements.append(each)
                news = True
        return news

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
        """Return the number that now has this member's place: its own, unless it was replaced."""
        while number in self._successor:
            number = self._successor[number]
        return number

    def ring_id(self, number: int) -> str:
        """Return the node id that fixes a member's place on the ring: that of its first node."""
        for first, member in enumerate(self.genesis.members, 1):
            if self.successor(first) == number:
                return member.node_id
        raise KeyError(number)

    def successor_of(self, node_id: str) -> Member | None:
        """Return the member that directly replaced a node, None if there is none."""
        new = self._successor.get(self.number_ever(node_id))
        return None if new is None else self._ever[new]
