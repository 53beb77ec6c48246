"""One node's part in forming the cluster: what it asks the others, and what it answers (sans-io).

The questions are RESPKV.FORM commands, signed with the cluster's secret. A node answers them in any
state, so after a crash it is enough to ask again. `genesis` has the rule that they follow.
If the others have formed their cluster already, the node is a newcomer (`joining.py`).
"""

import hmac
import json
from collections.abc import Callable, Generator
from hashlib import blake2b
from typing import Final

from respkv.cluster.authentication import OPEN, bootstrap_refusal, join_refusal
from respkv.cluster.initial_cluster import Genesis, Member, peers_digest
from respkv.cluster.join import FIELDS as JOINED_FIELDS
from respkv.cluster.join import Answer, Joining, Newcomers
from respkv.cluster.ring import partitions_for
from respkv.cluster.storage import Kept
from respkv.cluster.view import announced_node, has_tls_links
from respkv.config import Config
from respkv.entry import SEMANTICS, UNTOLD_SEMANTICS
from respkv.errors import CommandError

STATUS: Final = b"STATUS"
GENESIS: Final = b"GENESIS"
CONFIRM: Final = b"CONFIRM"
JOIN: Final = b"JOIN"
AUTHENTICATION: Final = b"AUTHENTICATION"  # releases before 0.3.0 answer with an error
# How many fields the replies have that are not a plain OK. To a node that says what it knows, STATUS
# has two more: what the answering node knows, and its databases if the nodes are to look like one
# server.
FIELDS: Final = {STATUS: (7, 9), JOIN: (JOINED_FIELDS,)}

NOT_NAMED: Final = "cluster-peers names others, but not this node"
NOT_A_MEMBER: Final = (
    "a node with an empty directory is not the one in whose place it is, whose votes and entries "
    "it does not remember; it joins with respkv cluster replace"
)

Question = tuple[bytes, bytes]  # what is asked, and the genesis or description that goes with it


class FormingNode:
    """Decides what to ask and answer; its owner sends both."""

    def __init__(
        self, kept: Kept, config: Config, authentication: Callable[[], bytes] = lambda: OPEN
    ) -> None:
        """`authentication` returns one of the constants in `authentication.py` for this node."""
        self._authentication = authentication
        self.kept = kept
        self.is_newcomer = False  # to a cluster that has formed
        self.missing: list[str] = []  # addresses that did not answer in the last round
        self.peers: list[tuple[str, int]] = sorted(set(config["cluster-peers"]))
        self._joins: list[tuple[str, int]] = list(config["cluster-join"])
        self._config = config
        self._secret: bytes = config["cluster-secret"].encode()
        self._digest = peers_digest(self.peers).encode()
        self.newcomers = Newcomers(kept, self._sign)
        self._joining = Joining(kept, self._sign, databases_of(config))
        if self._joins:
            self.peers = list(self._joins)

    # --- asking ------------------------------------------------------------------------------

    def command(self, question: Question) -> list[bytes]:
        """Return the command for a question, signed to prove that this node knows the secret."""
        what, data = question
        digest = b"%d" % SEMANTICS if what == JOIN else self._digest
        return [b"RESPKV.FORM", what, digest, data, self._sign(what, digest, data)]

    def form_alone(self) -> None:
        """Form a cluster of this node alone, as it has no peers."""
        member = self._as_announced()
        self.kept.accept(self._genesis([member], SEMANTICS))
        self.kept.confirm()

    def round(self) -> Generator[Question, list[Answer], list[str]]:
        """Yield questions for all `peers`, this node included; be sent their answers in order.

        The generator returns the problems that waiting will not solve. If `kept` is not confirmed
        by then, the caller starts another round.
        """
        if self._joins and self.kept.genesis is None:
            return (yield from self._join())
        answers = yield STATUS, b"%d" % SEMANTICS
        self._note_missing(answers)
        if self.kept.genesis is None:
            own = self._own_description(answers)
            if own is not None:
                refusal, replies = yield from self._ask_to_join(own)
                ways_in = [refusal] if refusal else self._joining.take(own, replies)
                self.is_newcomer = bool(ways_in)
                if ways_in or self.kept.is_confirmed:
                    return ways_in
        complaints = self._complaints(STATUS, answers)
        if complaints:
            return complaints
        statuses = [answer for answer in answers if isinstance(answer, list)]
        kept = self.kept
        node_ids = [status[0].decode() for status in statuses]
        is_named = kept.node_id in node_ids
        for peer, answer in zip(self.peers, answers, strict=True):
            if not isinstance(answer, list) or answer[6] != b"1":
                continue
            if kept.genesis is None:
                # All members kept the genesis before one was confirmed, so this is a newcomer.
                return [] if is_named else [NOT_NAMED]
            if answer[5] != kept.genesis.encode():
                return [
                    f"{_shown(peer)} is in another cluster: this node's directory is of an "
                    f"earlier one"
                ]
            kept.confirm()
        if kept.is_confirmed or len(statuses) < len(self.peers):
            return []  # done, or some peers have not answered
        complaint = self._different_kinds(statuses)
        if complaint:
            return [complaint]
        if not is_named:
            return [NOT_NAMED]
        replies = yield AUTHENTICATION, b""
        complaint = bootstrap_refusal(self._by_address(replies))
        if complaint or None in replies:
            return [complaint] if complaint else []
        if node_ids[0] != kept.node_id:
            return []  # the node with the first address does the rest
        complaint = self._disagreement(statuses)
        if complaint:
            return [complaint]
        held = [status[5] for status in statuses if status[5]]
        data = held[0] if held else self._propose(statuses).encode()
        for what in (GENESIS, CONFIRM):
            answers = yield what, data
            complaints = self._complaints(what, answers)
            if complaints or None in answers:
                break
        return complaints

    def _complaints(self, what: bytes, answers: list[Answer]) -> list[str]:
        complaints = []
        for peer, answer in zip(self.peers, answers, strict=True):
            if isinstance(answer, bytes) and answer[:1] == b"-":
                refusal = answer[1:].decode(errors="replace")
                complaints.append(f"{_shown(peer)} refuses: {refusal}")
                continue
            if answer is not None and not _is_understood(what, answer):
                complaints.append(f"what answers at {_shown(peer)} is no respkv")
        return complaints

    # --- joining -----------------------------------------------------------------------------

    def _join(self) -> Generator[Question, list[Answer], list[str]]:
        """Ask the nodes of `cluster-join`, and all that they name."""
        member = self._as_announced()
        refusal, answers = yield from self._ask_to_join(member)
        self.is_newcomer = True
        if refusal:
            return [refusal]
        self._note_missing(answers)
        complaints = self._complaints(JOIN, answers)
        ways_in = self._joining.take(member, answers)
        self.peers = list(dict.fromkeys([*self._joins, *self._joining.members]))
        return ways_in or complaints

    def _ask_to_join(
        self, own: Member
    ) -> Generator[Question, list[Answer], tuple[str, list[Answer]]]:
        """Return why this node must not join, or else the peers' answers to JOIN.

        A node that is refused here never sends JOIN, so no operator can add it.
        """
        replies = yield AUTHENTICATION, b""
        refusal = join_refusal(self._authentication(), self._by_address(replies))
        if refusal or all(reply is None for reply in replies):
            return refusal, replies
        answers = yield _join_question(own)
        pairs = zip(replies, answers, strict=True)
        return "", [None if reply is None else answer for reply, answer in pairs]

    def _by_address(self, replies: list[Answer]) -> dict[str, bytes]:
        pairs = zip(self.peers, replies, strict=True)
        return {
            _shown(peer): reply[0] for peer, reply in pairs if reply and isinstance(reply, list)
        }

    def _note_missing(self, answers: list[Answer]) -> None:
        self.missing = [
            _shown(peer) for peer, answer in zip(self.peers, answers, strict=True) if answer is None
        ]

    def _as_announced(self) -> Member:
        own = announced_node(self.kept.node_id, self._config)
        port = own.tls_port if has_tls_links(self._config) else own.port
        return Member(own.node_id, own.host, port, own.bus_port, own.zone)

    def _own_description(self, answers: list[Answer]) -> Member | None:
        """Return this newcomer's description of itself, None if nobody has formed a cluster yet."""
        config = self._config
        own = announced_node(self.kept.node_id, config)
        described = None
        has_formed = False
        for (host, port), answer in zip(self.peers, answers, strict=True):
            if isinstance(answer, list) and len(answer) in FIELDS[STATUS]:
                has_formed = has_formed or answer[6] == b"1"
                if answer[0].decode() == own.node_id:
                    port = self._announced_port() or port
                    described = Member(
                        own.node_id, own.host or host, port, own.bus_port, own.zone, host
                    )
            elif isinstance(answer, bytes) and answer[:1] == b"-":
                has_formed = True  # with another list of peers, perhaps long ago
        return described if has_formed else None

    # --- agreeing ----------------------------------------------------------------------------

    def _disagreement(self, statuses: list[list[bytes]]) -> str:
        """Return why the nodes cannot all keep one genesis; empty if they can."""
        held: dict[bytes, tuple[str, int]] = {}
        hosts: dict[bytes, str] = {}
        for (host, port), status in zip(self.peers, statuses, strict=True):
            twin = hosts.get(status[0])
            if twin is not None:
                return f"cluster-peers names one node twice: {twin} and {host}, port {port}"
            hosts[status[0]] = host
            if status[5]:
                held[status[5]] = (host, port)
        if len(held) > 1:
            shown = " and ".join([_shown(peer) for peer in held.values()])
            return f"{shown} keep different geneses: some directory is of an earlier cluster"
        for data in held:
            genesis = Genesis.decode(data)
            for peer, status in zip(self.peers, statuses, strict=True):
                if not genesis.number_of(status[0].decode()):
                    return (
                        f"at {_shown(peer)} is a new node, and the cluster had not formed yet: give "
                        "it its directory back, or start all nodes with empty ones"
                    )
        return ""

    def _different_kinds(self, statuses: list[list[bytes]]) -> str:
        """Return which nodes would form another kind of cluster; empty if all want the same."""
        kinds: dict[int, list[str]] = {}
        for peer, status in zip(self.peers, statuses, strict=True):
            kinds.setdefault(_databases_in(status), []).append(_shown(peer))
        if len(kinds) == 1:
            return ""
        shown = [
            f"{' and '.join(peers)} {_kind(databases)}"
            for databases, peers in sorted(kinds.items())
        ]
        return f"the nodes have different options: {', '.join(shown)}. Give all of them the same"

    def _propose(self, statuses: list[list[bytes]]) -> Genesis:
        members = []
        for (host, port), status in zip(self.peers, statuses, strict=True):
            node_id, announced, own_port, bus, zone = [field.decode() for field in status[:5]]
            members.append(
                Member(node_id, announced or host, int(own_port) or port, int(bus), zone, host)
            )
        known = [int(status[7]) if len(status) > 7 else UNTOLD_SEMANTICS for status in statuses]
        return self._genesis(members, min(known))

    def _genesis(self, members: list[Member], semantics: int) -> Genesis:
        # The same in each life of this node: a genesis of the last one may still be on its way.
        cluster_id = blake2b(self.kept.node_id.encode(), digest_size=16).hexdigest()
        databases = databases_of(self._config)
        copies = self._config["cluster-replication-factor"]  # as soon as there are so many nodes
        if semantics == UNTOLD_SEMANTICS:  # that release has as many from the start
            copies = min(copies, len(members))
        if databases:  # every node holds everything
            return Genesis(cluster_id, 1, max(copies, len(members)), members, semantics, databases)
        partitions = self._config["cluster-partitions"] or partitions_for(len(members))
        return Genesis(cluster_id, partitions, copies, members, semantics)

    def _sign(self, what: bytes, digest: bytes, data: bytes) -> bytes:
        text = b"\n".join((b"respkv forming", what, digest, data))
        return hmac.new(self._secret, text, "sha256").hexdigest().encode()

    # --- answering ---------------------------------------------------------------------------

    def answer(self, argv: list[bytes], now_ms: int, host: str = "") -> list[bytes]:
        """Answer a question that a peer asks from `host`; an empty list means OK.

        `now_ms` is monotonic.

        Raises:
            CommandError: the peer has another secret, list of peers or genesis.
        """
        _, what, digest, data, signature = argv
        if not hmac.compare_digest(signature, self._sign(what, digest, data)):
            raise CommandError(b"ERR its cluster-secret is another one")
        if what == JOIN:
            return self.newcomers.answer(data, digest, now_ms, host)
        if what == AUTHENTICATION:
            return [self._authentication()]
        if digest != self._digest:
            shown = " ".join([_shown(peer) for peer in self.peers])
            raise CommandError(b"ERR its cluster-peers are %b" % shown.encode())
        kept = self.kept
        if what == STATUS:
            if not data:
                return self._status()
            return [*self._status(), b"%d" % SEMANTICS, b"%d" % databases_of(self._config)]
        try:
            genesis = Genesis.decode(data)
        except ValueError as error:
            raise CommandError(b"ERR %b" % str(error).encode()) from None
        databases = databases_of(self._config)
        if genesis.databases != databases:
            raise CommandError(b"ERR it has %b" % _kind(databases).encode())
        if not genesis.number_of(kept.node_id):
            raise CommandError(b"ERR it is another node than before: " + NOT_A_MEMBER.encode())
        if not kept.accept(genesis):
            raise CommandError(b"ERR it keeps another genesis: its directory is of another cluster")
        if what == CONFIRM:
            kept.confirm()
        return []

    def _announced_port(self) -> int:
        """Return where peers find this node's clients' port; 0: where they are told to look."""
        kind = "tls-port" if has_tls_links(self._config) else "port"
        return int(self._config[f"cluster-announce-{kind}"])

    def _status(self) -> list[bytes]:
        kept = self.kept
        own = announced_node(kept.node_id, self._config)
        return [
            kept.node_id.encode(),
            own.host.encode(),
            b"%d" % self._announced_port(),
            b"%d" % own.bus_port,
            own.zone.encode(),
            b"" if kept.genesis is None else kept.genesis.encode(),
            b"%d" % kept.is_confirmed,
        ]


def databases_of(config: Config) -> int:
    """Return how many databases nodes have that look like one server; 0 in cluster mode."""
    return 0 if config["cluster-enabled"] else int(config["databases"])


def _databases_in(status: list[bytes]) -> int:
    return int(status[8]) if len(status) > 8 else 0


def _kind(databases: int) -> str:
    return f"cluster-enabled no and databases {databases}" if databases else "cluster-enabled yes"


def _is_understood(what: bytes, answer: Answer) -> bool:
    """Return whether the answer has the form that this question calls for."""
    if what not in FIELDS:
        return answer == b"+OK"
    return isinstance(answer, list) and len(answer) in FIELDS[what]


def _join_question(own: Member) -> Question:
    return JOIN, json.dumps(own.fields()).encode()


def _shown(peer: tuple[str, int]) -> str:
    return f"{peer[0]}:{peer[1]}"
