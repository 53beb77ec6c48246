"""How a node joins a cluster that has formed: it asks the members until they have let it in.

A node without a genesis whose peers have formed their cluster is a *newcomer*. It knows nothing of
the promises made by a node that was in its place before. So it waits until an operator adds it, or
gives it the place of a lost node.
"""

import hmac
import json
from collections.abc import Callable
from typing import Final

from respkv.cluster.initial_cluster import Genesis, Member
from respkv.cluster.replacements import Roster, decode_replacements, encode_replacements
from respkv.cluster.storage import Kept
from respkv.cluster.topology import Register, first_register
from respkv.entry import UNTOLD_SEMANTICS
from respkv.errors import CommandError

JOINED: Final = b"JOINED"  # signed by the node that answers a newcomer
FIELDS: Final = 3  # of that answer
NEWCOMERS_MAX: Final = 64
NEWCOMER_MS: Final = 10_000  # a newcomer that has not asked for so long is forgotten
DIGEST_DIGITS: Final = 16  # of a list of peers, which the release before sends with its question

# A peer's answer: the fields of its reply, an error line, or None if it did not answer in time.
Answer = list[bytes] | bytes | None
Sign = Callable[[bytes, bytes, bytes], bytes]


class Newcomers:
    """Those that have asked this node lately."""

    def __init__(self, kept: Kept, sign: Sign) -> None:
        self._kept = kept
        self._sign = sign
        self._asked: dict[tuple[str, int], tuple[Member, int]] = {}  # and when each asked last

    def answer(self, data: bytes, knows: bytes, now_ms: int, host: str) -> list[bytes]:
        """Note a newcomer, which asks from `host`, and tell it who the members are.

        Raises:
            CommandError: there is no cluster yet, or the newcomer's release is too old for it.
        """
        kept = self._kept
        if kept.genesis is None or not kept.is_confirmed:
            raise CommandError(b"ERR it has not formed its cluster yet")
        try:
            member = Member(**json.loads(data))
            semantics = int(knows) if len(knows) < DIGEST_DIGITS else UNTOLD_SEMANTICS
        except (ValueError, TypeError):
            raise CommandError(b"ERR this is no description of a node") from None
        if semantics < kept.semantics:
            raise CommandError(
                b"ERR its cluster uses semantics %d: start this node with the release that the "
                b"cluster runs" % kept.semantics
            )
        member.host = member.host or host
        member.peer_host = member.peer_host or host
        address = (member.peer_host, member.port)  # only one node at a time can have this address
        if len(self._asked) < NEWCOMERS_MAX or address in self._asked:
            self._asked[address] = (member, now_ms)
        genesis = kept.genesis.encode()
        members = (kept.register or encode_replacements(kept.replacements)).encode()
        return [genesis, members, self._sign(JOINED, genesis, members)]

    def waiting(self, now_ms: int) -> list[Member]:
        """Return the nodes that asked within the last `NEWCOMER_MS`."""
        self._asked = {
            address: (member, asked_ms)
            for address, (member, asked_ms) in self._asked.items()
            if asked_ms > now_ms - NEWCOMER_MS
        }
        return [member for member, _ in self._asked.values()]


class Joining:
    """A newcomer's side. `members` are the addresses of all nodes that it has heard of."""

    def __init__(self, kept: Kept, sign: Sign, databases: int) -> None:
        """`databases`: how many this node has if it is to look like a server with others, else 0."""
        self.members: list[tuple[str, int]] = []
        self._kept = kept
        self._sign = sign
        self._databases = databases

    def take(self, own: Member, answers: list[Answer]) -> list[str]:
        """Join if a peer lists this node as a member; else return the ways to become one."""
        ways_in: list[str] = []
        for answer in answers:
            if not isinstance(answer, list) or len(answer) != FIELDS:
                continue
            data, members, signature = answer
            if not hmac.compare_digest(signature, self._sign(JOINED, data, members)):
                continue
            genesis = Genesis.decode(data)
            way_in = self._join(genesis, members.decode(), own)
            if not way_in:
                return []
            if way_in not in ways_in:
                ways_in.append(way_in)
        return ways_in

    def _join(self, genesis: Genesis, members: str, own: Member) -> str:
        """Join if the members include this node; else return what to do."""
        if (genesis.databases > 0) != (self._databases > 0):
            wanted = "no" if genesis.databases else "yes"
            return f"the nodes of that cluster have cluster-enabled {wanted}: start this one so too"
        if members.startswith("{"):
            register, replacements = Register.decode(members), []
        else:
            replacements = decode_replacements(members)
            register, members = first_register(genesis, Roster(genesis, replacements), []), ""
        if register.number_of(own.node_id):
            self._kept.join(genesis, replacements, members)
            return ""
        known = [each.member for each in register.members.values()]
        self.members = [(member.peer_host or member.host, member.port) for member in known]
        return _way_in(genesis, known, own)


def _way_in(genesis: Genesis, members: list[Member], own: Member) -> str:
    text = (
        f"this node, {own.node_id}, is no member of cluster {genesis.cluster_id}, and "
        "takes no part until it is. "
    )
    for member in members:
        if (member.peer_host or member.host) == own.peer_host and (
            member.port == own.port or member.bus_port == own.bus_port
        ):
            return text + (
                f"Its directory is not that of node {member.node_id}, whose place this is. If the "
                "data of the old node is lost for ever, run this against any running node: "
                f"respkv cluster replace {member.node_id} --with {own.node_id}"
            )
    return text + (
        f"Run this against any running node: respkv cluster add {own.node_id}, or, in the place "
        f"of a node whose data is lost for ever: respkv cluster replace OLD_NODE_ID --with "
        f"{own.node_id}"
    )
