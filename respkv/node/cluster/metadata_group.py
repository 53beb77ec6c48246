"""One node's part in the metadata group, which decides who the members are and where copies lie.

The group's leader makes each new version of the register (`cluster/topology.py`) from what operators
order and what nodes tell. All nodes hear of it, from the group's log or from each other.
"""

import json
import logging
from collections.abc import Callable
from typing import Any, Final

from respkv.cluster.initial_cluster import Member
from respkv.cluster.topology import METADATA, Register, refusal
from respkv.cluster.view import ClusterView
from respkv.commands.internal import register_text, register_version
from respkv.config import Config
from respkv.config.tokenizer import to_bytes, to_text
from respkv.errors import CommandError
from respkv.node.multiraft.node_rpc import Answered, NodeCalls
from respkv.node.multiraft.partitions import Partitions
from respkv.replica.replica import Replica
from respkv.wire.run import Argv

logger = logging.getLogger("respkv")

ORDER: Final = b"ORDER"  # what nodes ask the group's leader
ORDER_SECONDS: Final = 5.0
NEWCOMER_TICKS: Final = 20  # in which the leader may hear of a node that is to be added

WORDS: Final = {  # of each order, behind its name
    "ADD": 1, "REPLACE": 2, "REMOVE": 1, "DRAIN": 1, "COPIES": 1, "MOVE": 2, "REBALANCE": 0,
    "CANCEL": 0,
}  # fmt: skip

NO_LEADER: Final = b"TRYAGAIN no leader of the metadata group is known, or it has just changed"
NOT_KNOWN: Final = (
    b"TRYAGAIN the leader of the metadata group has changed, and it is not known whether this was "
    b"decided"
)


class _NotHeardOf(CommandError):
    """No such node waits to join; it may have asked others only."""


class _Order:
    """What an operator wants, and how to answer; `newcomers` are those that the asked node knows."""

    def __init__(self, argv: Argv, newcomers: list[Member], answered: Answered) -> None:
        self.verb, *self.words = [to_text(word) for word in argv]
        self.newcomers = newcomers
        self.answered = answered
        self.patience = NEWCOMER_TICKS
        self.done: dict[str, Any] = {}


class Metadata:
    """`register` is the newest version that this node has heard of."""

    def __init__(
        self,
        register: Register,
        partitions: Partitions,
        calls: NodeCalls,
        config: Config,
        learn: Callable[[Register], None],
        newcomers: Callable[[], list[Member]],
    ) -> None:
        """`learn` takes a newer register; `newcomers` returns the nodes that wait to join."""
        self.register = register
        self._partitions = partitions
        self._view: ClusterView = partitions.view
        self._calls = calls
        self._config = config
        self._learn = learn
        self._newcomers = newcomers
        self._told: dict[int, dict[str, Any]] = {}  # by node: what it has told last
        self._judged_version = -1  # by then nothing of that was news
        self._orders: list[_Order] = []
        self._proposed: list[_Order] = []  # those in the version that is being decided
        self._proposed_text = ""
        calls.verbs[ORDER] = lambda _, argv, answered: self._take_order(argv[1:], answered)

    def tick(self, told: dict[str, Any]) -> None:
        """Learn what is decided, and decide on what has come; `told`: what this node tells."""
        if told is not self._told.get(self._view.own_number):
            self.take_told(self._view.own_number, told)
        replica = self._partitions.groups.get(METADATA)
        if replica is None:
            return
        if register_version(replica.keyspace) > self.register.version:
            self._learn(Register.decode(register_text(replica.keyspace)))
        if self._proposed and replica.is_settled:
            self._answer(register_text(replica.keyspace) == self._proposed_text)
        if replica.serving and replica.is_settled:
            if self._has_news():
                self._decide(replica)
        elif self._orders and not replica.leads:
            orders, self._orders = self._orders, []
            for order in orders:
                order.answered(CommandError(NO_LEADER))

    def take_told(self, number: int, told: dict[str, Any]) -> None:
        """Take what a node tells of its copies."""
        self._told[number] = told
        self._judged_version = -1

    # --- orders ------------------------------------------------------------------------------

    def order(self, argv: Argv, answered: Answered) -> None:
        """Have the group's leader carry out an order; its answer is JSON."""
        verb = to_text(argv[0])
        if WORDS.get(verb) != len(argv) - 1:
            answered(refusal(f"there is no order {verb} with {len(argv) - 1} words"))
            return
        leader = self._partitions.metadata_leader
        if leader not in self._view.nodes:
            answered(CommandError(NO_LEADER))
            return
        self._calls.ask(
            [leader],
            [ORDER, _encode(self._newcomers()), *argv],
            lambda replies: answered(replies.get(leader, CommandError(NOT_KNOWN))),
            ORDER_SECONDS,
        )

    def _take_order(self, argv: Argv, answered: Answered) -> None:
        replica = self._partitions.groups.get(METADATA)
        if replica is None or not replica.leads:
            answered(CommandError(NO_LEADER))
        else:
            self._orders.append(_Order(argv[1:], _decode(argv[0]), answered))

    def _answer(self, is_decided: bool) -> None:
        proposed, self._proposed = self._proposed, []
        for order in proposed:
            done = json.dumps(order.done).encode()
            order.answered(done if is_decided else CommandError(NOT_KNOWN))

    # --- deciding ----------------------------------------------------------------------------

    def _has_news(self) -> bool:
        return bool(
            self._orders
            or self._judged_version != self.register.version
            or (self._config["cluster-auto-join"] and self._waiting([]))
        )

    def _decide(self, replica: Replica) -> None:
        before = self.register.encode()
        following = Register.decode(before)
        for number, told in self._told.items():
            _take_told(following, number, told)
        following.settle()
        if self._config["cluster-auto-join"]:
            for member in self._waiting([]):
                following.add(member)
        orders, self._orders = self._orders, []
        for order in orders:
            try:
                before_it = following.encode()
                order.done = self._carry_out(following, order)
                self._refuse_without_majority(following)
            except CommandError as error:
                following = Register.decode(before_it)
                order.patience -= 1
                if isinstance(error, _NotHeardOf) and order.patience:
                    self._orders.append(order)
                else:
                    order.answered(error)
            else:
                self._proposed.append(order)
        if following.encode() == before:
            self._judged_version = self.register.version
            self._answer(True)
            return
        following.choose_leaders()
        following.version += 1
        self._proposed_text = following.encode()
        replica.keep_register(following.version, self._proposed_text)

    def _carry_out(self, register: Register, order: _Order) -> dict[str, Any]:
        verb, words = order.verb, order.words
        if verb == "ADD":
            return self._add(register, words[0], order.newcomers)
        if verb == "REPLACE":
            return self._replace(register, words[0], words[1], order.newcomers)
        if verb == "REMOVE" and words[0] in register.gone:
            return register.plan()  # it has been asked before
        if verb == "REMOVE":
            number = self._member(register, *words)
            is_lost = not self._is_up(number)
            if is_lost:
                self._check_majorities(register, number)
            register.remove(number, is_lost)
        elif verb == "DRAIN":
            if register.on_every_node:
                raise refusal(
                    "every node has a copy of everything here: use respkv cluster remove instead"
                )
            register.drain(self._member(register, *words))
        elif verb == "COPIES":
            register.set_copies(_number(words[0]))
        elif verb == "MOVE":
            left = register.move(_number(words[0]), self._member(register, words[1]))
            whose = register.members[left].member.node_id if left in register.members else ""
            return {"from": whose, **register.plan()}
        elif verb == "REBALANCE":
            register.rebalance()
        elif verb == "CANCEL":
            register.cancel()
        return register.plan()

    def _add(self, register: Register, named: str, newcomers: list[Member]) -> dict[str, Any]:
        waiting = self._waiting(newcomers)
        known = [each.member for each in register.members.values()]
        chosen = [each for each in [*waiting, *known] if named in (each.node_id, _address(each))]
        if not chosen:
            shown = ", ".join(f"{each.node_id} at {_address(each)}" for each in waiting)
            text = f"ERR no node {named} waits to join (waiting: {shown or 'none'})"
            raise _NotHeardOf(to_bytes(text))
        member = chosen[0]
        register.add(member)
        return {"new": member.node_id, **register.plan()}

    def _replace(
        self, register: Register, old_id: str, new_id: str, newcomers: list[Member]
    ) -> dict[str, Any]:
        successor = register.gone.get(old_id)
        if successor is not None:
            if new_id not in ("", successor):
                raise refusal(f"node {old_id} was replaced by node {successor or 'none: removed'}")
            return {"state": "decided", "new": successor}
        old = self._member(register, old_id)
        if self._is_up(old):
            raise refusal(
                f"node {old_id} is connected; stop it first. This is for a node whose data is lost "
                "for ever: it is refused from then on"
            )
        self._check_majorities(register, old)
        member = newcomer_for(register.members[old].member, new_id, self._waiting(newcomers))
        register.replace(old, member)
        return {"state": "decided", "new": member.node_id}

    def _waiting(self, newcomers: list[Member]) -> list[Member]:
        """Return the nodes that wait to join, each once: those known here, and these."""
        register = self.register
        known = {member.node_id: member for member in [*newcomers, *self._newcomers()]}
        return [
            member
            for node_id, member in known.items()
            if not register.number_of(node_id) and node_id not in register.gone
        ]

    def _member(self, register: Register, named: str) -> int:
        for number, each in register.members.items():
            if named in (each.member.node_id, _address(each.member)):
                return number
        raise refusal(f"no node of this cluster has the id or address {named}")

    def _is_up(self, number: int) -> bool:
        return number == self._view.own_number or self._view.nodes[number].up

    def _refuse_without_majority(self, register: Register) -> None:
        """Refuse to have copies where most of a partition's nodes are down."""
        nodes = self._view.nodes
        for partition, place in register.moving().items():
            down = [
                number for number in place.wanted if number in nodes and not self._is_up(number)
            ]
            if 2 * len(down) >= len(place.wanted):
                names = ", ".join(nodes[number].node_id for number in down)
                raise refusal(
                    f"partition {partition} would have no majority: {names} is not reached. Start "
                    "it, or take it out with respkv cluster remove or replace if its data is lost"
                )

    def _check_majorities(self, register: Register, lost: int) -> None:
        """Refuse to give a node up without which some partition cannot decide any more."""
        for partition, place in register.places.items():
            left = [number for number in place.voters if number != lost]
            up = [number for number in left if number in register.members and self._is_up(number)]
            if lost in place.voters and len(up) <= len(place.voters) // 2:
                down = [
                    register.members[number].member.node_id
                    for number in left
                    if number in register.members and number not in up
                ]
                raise refusal(
                    f"partition {partition} would have no majority: {', '.join(down) or 'nobody'} "
                    "is not reached either. Start that node first"
                )


def newcomer_for(old: Member, new_id: str, waiting: list[Member]) -> Member:
    """Return the waiting node that is to replace another: that of this id, or at its address.

    Raises:
        CommandError: there is none.
    """
    chosen = [
        member
        for member in waiting
        if (new_id and member.node_id == new_id)
        or (
            not new_id
            and member.peer_host == (old.peer_host or old.host)
            and (member.port == old.port or member.bus_port == old.bus_port)
        )
    ]
    if len(chosen) == 1:
        return chosen[0]
    shown = ", ".join(f"{each.node_id} at {_address(each)}" for each in waiting)
    wanted = f"the id {new_id}" if new_id else "the address of the old one"
    raise refusal(
        f"no node with an empty directory and {wanted} waits to join (waiting: "
        f"{shown or 'none'}); start it first"
    )


def _take_told(register: Register, number: int, told: dict[str, Any]) -> None:
    if number not in register.members:
        return
    for partition, (stamp, voters, learners) in told["places"].items():
        register.places[int(partition)].take_told(stamp, voters, list(register.members), learners)
    for partition, released in told["deleted"].items():
        register.places[int(partition)].take_deleted(number, released)


def _encode(newcomers: list[Member]) -> bytes:
    return json.dumps([member.fields() for member in newcomers]).encode()


def _decode(newcomers: bytes) -> list[Member]:
    return [Member(**fields) for fields in json.loads(newcomers)]


def _number(word: str) -> int:
    if not word.isascii() or not word.isdigit():
        raise refusal(f"{word!r} is no number")
    return int(word[:9])


def _address(member: Member) -> str:
    return f"{member.peer_host or member.host}:{member.port}"
