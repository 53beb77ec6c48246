"""Finds out which member runs at which address in `cluster-peers` (sans-io).

A member asks every listed address for its bootstrap STATUS, which all releases answer, but only
with the same secret and the same list. An answer merely says where to dial: the peer handshake
authenticates the node.
"""

from typing import Any, Final

from respkv.base.config import Config
from respkv.base.semantics import SEMANTICS
from respkv.replication.cluster.bootstrap import FIELDS, STATUS, member_at
from respkv.replication.cluster.initial_cluster import InitialCluster, Member, peers_digest
from respkv.replication.cluster.join import Answer
from respkv.replication.cluster.signing import Signer

Address = tuple[str, int]

MOVED: Final = "moved"  # the key of a node's new address in its introduction
# The fields of an introduction that describe the place where the node ran.
_ADDRESS_KEYS: Final = ("host", "port", "bus_port", "hostname", "tls_port", "listeners")


class Locator:
    """Collects the answers of the addresses in `cluster-peers`. The caller sends the requests.

    `found` has the nodes of this cluster, and `refusals` the latest error of each address that
    has replied with one.
    """

    def __init__(self, config: Config, initial_cluster: InitialCluster) -> None:
        self.listed: list[Address] = sorted(set(config["cluster-peers"]))
        self.unanswered = list(self.listed)
        self.found: dict[Address, Member] = {}
        self.refusals: dict[Address, str] = {}
        self._cluster = initial_cluster.encode()
        self._signer = Signer(config)

    def command(self) -> list[bytes]:
        """Begin a round, and return the request for each address in `unanswered`."""
        self._signer.begin_round()
        return self._signer.command(STATUS, peers_digest(self.listed).encode(), b"%d" % SEMANTICS)

    def handle_answers(self, answers: list[Answer]) -> list[Member]:
        """Handle the answers of `unanswered`, in the same order; return the nodes just found."""
        self._signer.note_answers(answers)
        asked, self.unanswered, self.refusals = self.unanswered, [], {}
        for address, answer in zip(asked, answers, strict=True):
            if isinstance(answer, bytes):
                self.refusals[address] = answer[1:].decode(errors="replace") or "it is not respkv"
            if not isinstance(answer, list):
                self.unanswered.append(address)
            elif len(answer) == FIELDS[STATUS] and answer[5] == self._cluster:
                try:
                    self.found[address] = member_at(address, answer)
                except ValueError:
                    continue
        return [self.found[address] for address in asked if address in self.found]

    def can_move(self, members: list[Member], own_id: str) -> bool:
        """Return whether `new_addresses` may still succeed, if the silent addresses answer."""
        found = {member.node_id for member in members} & self._found_ids()
        silent = len(self.unanswered)
        return 2 * (len(found) + silent) > len(members) and (own_id in found or silent > 0)

    def new_addresses(self, members: list[Member], own_id: str) -> list[Member]:
        """Return a listed address for every member, once a majority and this node are found.

        The result is empty until then. A member that has not answered gets one of the remaining
        addresses, without a peer port: it may still be running at its old address, which must
        never be used again. The list must have an address for every member.
        """
        ids = {member.node_id for member in members}
        chosen = {each.node_id: at for at, each in self.found.items() if each.node_id in ids}
        if own_id not in chosen or 2 * len(chosen) <= len(members):
            return []
        remaining = [at for at in self.listed if at not in chosen.values()]
        remaining.sort(key=self.found.__contains__)
        missing = [member for member in members if member.node_id not in chosen]
        return [self.found[address] for address in chosen.values()] + [
            Member(member.node_id, host, port, 0, member.zone, host)
            for member, (host, port) in zip(missing, remaining, strict=False)
        ]

    def _found_ids(self) -> set[str]:
        return {member.node_id for member in self.found.values()}


def address_fields(member: Member) -> dict[str, Any]:
    """Return the value of `MOVED` for a member."""
    return {name: member.fields()[name] for name in ("host", "port", "bus_port", "peer_host")}


def at_address(member: Member, moved: dict[str, Any] | None) -> Member:
    """Return a member with the address in a value of `MOVED`, if there is one."""
    return Member(**(member.fields() | moved)) if moved else member


def introduction_at(member: Member, introduction: dict[str, Any]) -> dict[str, Any]:
    """Return a stored introduction with this member's address in place of all earlier ones."""
    kept = {key: value for key, value in introduction.items() if key not in _ADDRESS_KEYS}
    return {"starts": 0, **kept, MOVED: address_fields(member)}


def hosts_to_dial(member: Member, introduction: dict[str, Any], has_moved: bool) -> tuple[str, str]:
    """Return a member's host as `cluster-peers` names it, and the announced one as a fallback.

    Either is empty if it may lead to the cluster that this directory was copied from. `has_moved`
    describes the dialing node, and `introduction` is empty if that knows none of the member.
    """
    if has_moved and not introduction:  # it may have joined before the move, unknown to this node
        return "", ""
    # Options that were copied with a directory may still announce the host of the original.
    announced = "" if introduction.get(MOVED) else introduction.get("host", "")
    return member.peer_host or member.host, announced
