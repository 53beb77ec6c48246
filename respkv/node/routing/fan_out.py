"""Runs a command for all keys on many partitions, and makes one reply of theirs."""

from collections.abc import Callable
from typing import Any, Final

from respkv.clock import Chance
from respkv.commands.common.scan_options import parse_cursor
from respkv.commands.table import WRITE, Command
from respkv.errors import CommandError, LeadersChanged
from respkv.node.routing.keys_fan_out import all_or_error
from respkv.node.routing.leader_rpc import LeaderCalls
from respkv.replica.client import Client
from respkv.replica.replica import Replica
from respkv.steps import Steps
from respkv.wire.reply import OK, Reply, SteppedReply
from respkv.wire.run import Argv, encode_command

CHANGES_LIBRARIES: Final = frozenset(
    (b"FUNCTION|DELETE", b"FUNCTION|FLUSH", b"FUNCTION|LOAD", b"FUNCTION|RESTORE")
)
SHOWS_LIBRARIES: Final = frozenset((b"FUNCTION|DUMP", b"FUNCTION|LIST"))

# Makes one reply of (partition, reply) pairs, which are in the order of asking.
Combine = Callable[[list[tuple[int, Reply]]], Reply]


class Part(Client):
    """The client that one partition's replica answers."""

    def __init__(self, gathering: "Gathering", partition: int) -> None:
        super().__init__()
        self.gathering = gathering
        self.partition = partition

    def reply(self, reply: Reply) -> None:
        """Take the partition's reply."""
        self.gathering.take(self.partition, reply)

    def send_replies(self) -> None:
        """There is no connection to send them to."""

    def close_unknown(self) -> None:
        """Whether the partition ran the command is unknown; for a read that does not matter."""
        self.gathering.has_unknown = True
        self.gathering.take(self.partition, LeadersChanged())


class Gathering:
    """One command under way on the `wanted` partitions, whoever leads them."""

    def __init__(
        self,
        replicas: dict[int, Replica],
        wanted: list[int],
        calls: LeaderCalls,
        command: Command,
        argv: Argv,
        combine: Combine,
        done: Callable[[Reply], None],
    ) -> None:
        self.has_unknown = False  # a partition may or may not have run a command that writes
        self._replicas = replicas
        self._calls = calls
        self._command = command
        self._argv = argv
        self._combine = combine
        self._done = done
        self._replies: dict[int, Reply] = {}
        self.parts: dict[int, Part] = {}
        self._wanted = wanted

    def start(self, partitions: int, chance: Chance) -> None:
        """Submit to all; SCAN goes through one partition at a time, named by its cursor."""
        name = self._command.name
        if name == b"SCAN":
            self._scan(partitions)
            return
        if name in CHANGES_LIBRARIES:
            self._wanted = [0]
            part = self.parts[0] = Part(self, 0)
            self._calls.change_libraries(self._argv, part)
            return
        if name in SHOWS_LIBRARIES:  # each partition has them all
            leading = [number for number, replica in self._replicas.items() if replica.leads]
            followers = list(self._replicas) if self._calls.may_ask else []
            self._wanted = (leading or followers)[:1]
        if name == b"RANDOMKEY":
            self._wanted = sorted(self._wanted, key=lambda _: chance.below(1 << 30))
        if not self._wanted:
            self._done(self._combine([]))
        for partition in list(self._wanted):
            self._submit(partition, self._argv)

    def _submit(self, partition: int, argv: Argv) -> None:
        part = self.parts[partition] = Part(self, partition)
        replica = self._replicas.get(partition)
        if replica is not None and replica.leads:
            if self._command.flags & WRITE:
                replica.submit_write(part, self._command, [argv], encode_command(argv))
            else:
                replica.begin_input()
                replica.submit_read(part, self._command, [argv])
        elif self._command.flags & WRITE:
            self._calls.write(partition, argv, part)
        elif replica is not None:
            self._calls.read(replica, self._command, argv, part)

    def take(self, partition: int, reply: Reply) -> None:
        """Take a partition's reply; if its leader has changed, the client has to ask again."""
        if partition in self._replies:
            return
        if isinstance(reply, CommandError) and reply.text.startswith((b"MOVED ", b"CLUSTERDOWN ")):
            reply = LeadersChanged()
        self._replies[partition] = reply
        if len(self._replies) == len(self._wanted):
            self._done(self._combine([(number, self._replies[number]) for number in self._wanted]))

    def _scan(self, partitions: int) -> None:
        """A cursor is (cursor in the partition) * partitions + partition; 0 begins the first.

        A partition whose scan began on this node is scanned to its end here, even if another node
        answers for it by now.
        """
        try:
            cursor = parse_cursor(self._argv[1])
        except CommandError as error:
            self._done(error)
            return
        begins_with = cursor % partitions
        inside = cursor // partitions
        rest = [number for number in self._wanted if number >= begins_with]
        if not rest or rest[0] != begins_with:
            if inside and begins_with in self._replicas:
                rest.insert(0, begins_with)
            else:
                inside = 0
        if not rest:
            self._done([b"0", []])
            return
        partition = rest[0]
        self._wanted = [partition]

        def combine(replies: list[tuple[int, Reply]]) -> Reply:
            reply = replies[0][1]
            if isinstance(reply, SteppedReply):
                return SteppedReply(in_steps(reply.steps), reply.held, reply.looks_up)
            return cursor_of_node(reply)

        def in_steps(steps: Steps[Reply]) -> Steps[Reply]:
            return cursor_of_node((yield from steps))

        def cursor_of_node(reply: Any) -> Reply:
            if not isinstance(reply, (list, tuple)):
                return reply
            then = int(reply[0])
            following = then * partitions + partition if then else (rest[1:] or [0])[0]
            return [b"%d" % following, reply[1]]

        self._combine = combine
        self._submit(partition, [self._argv[0], b"%d" % inside, *self._argv[2:]])


def _first_error(replies: list[tuple[int, Reply]]) -> CommandError | None:
    for _, reply in replies:
        if isinstance(reply, CommandError):
            return reply
    return None


def _sum(replies: list[tuple[int, Reply]]) -> Reply:
    return _first_error(replies) or sum([int(reply) for _, reply in replies])


def _all(replies: list[tuple[int, Reply]]) -> Reply:
    found: list[Reply] = []
    for _, reply in replies:
        if isinstance(reply, CommandError):
            return reply
        found += reply
    return found


def _first(replies: list[tuple[int, Reply]]) -> Reply:
    return replies[0][1] if replies else LeadersChanged()


def _ok(replies: list[tuple[int, Reply]]) -> Reply:
    return _first_error(replies) or OK


def _any(replies: list[tuple[int, Reply]]) -> Reply:
    error = _first_error(replies)
    if error is not None:
        return error
    found = [reply for _, reply in replies if reply is not None]
    return found[0] if found else None  # they were asked in a random order


COMBINED: Final[dict[bytes, Combine]] = {
    b"DBSIZE": _sum,
    b"KEYS": all_or_error,  # see `Listing`
    b"FLUSHALL": _ok,
    b"FLUSHDB": _ok,
    **dict.fromkeys(CHANGES_LIBRARIES | SHOWS_LIBRARIES, _first),
    b"RANDOMKEY": _any,
    b"SCAN": _all,
    b"SWAPDB": _ok,
}
