"""Fan-out: runs a keyspace-wide command on many partitions and merges their replies."""

from collections.abc import Callable
from typing import Any, Final

from respkv.clock import Rng
from respkv.commands.common.scan_options import parse_cursor
from respkv.commands.table import WRITE, Command
from respkv.errors import CommandError, LeadersChanged
from respkv.node.routing.keys_fan_out import all_keys
from respkv.node.routing.leader_rpc import LeaderRpc
from respkv.node.routing.propagation import LibraryPropagator
from respkv.replica.client import Client
from respkv.replica.replica import Replica
from respkv.steps import Steps
from respkv.wire.reply import OK, Reply, SteppedReply
from respkv.wire.run import Argv, encode_command

CHANGES_LIBRARIES: Final = frozenset(
    (b"FUNCTION|DELETE", b"FUNCTION|FLUSH", b"FUNCTION|LOAD", b"FUNCTION|RESTORE")
)
SHOWS_LIBRARIES: Final = frozenset((b"FUNCTION|DUMP", b"FUNCTION|LIST"))

# Merges (partition, reply) pairs, given in request order, into one reply.
Combine = Callable[[list[tuple[int, Reply]]], Reply]


class PartitionCall(Client):
    """The internal client that receives one partition's reply."""

    def __init__(self, fan_out: "FanOut", partition: int) -> None:
        super().__init__()
        self.fan_out = fan_out
        self.partition = partition

    def reply(self, reply: Reply) -> None:
        """Pass the partition's reply to the fan-out."""
        self.fan_out.handle_reply(self.partition, reply)

    def send_replies(self) -> None:
        """Do nothing: there is no connection."""

    def close_unknown(self) -> None:
        """Record that the outcome on this partition is unknown, which matters only for writes."""
        self.fan_out.has_unknown = True
        self.fan_out.handle_reply(self.partition, LeadersChanged())


class FanOut:
    """One command in flight on the `wanted` partitions, whichever nodes lead them."""

    def __init__(
        self,
        replicas: dict[int, Replica],
        wanted: list[int],
        calls: LeaderRpc,
        libraries: LibraryPropagator,
        command: Command,
        argv: Argv,
        combine: Combine,
        done: Callable[[Reply], None],
    ) -> None:
        self.has_unknown = False  # a partition may or may not have run the command
        self._replicas = replicas
        self._calls = calls
        self._libraries = libraries
        self._command = command
        self._argv = argv
        self._combine = combine
        self._done: Callable[[Reply], None] | None = done
        self._replies: dict[int, Reply] = {}
        self.parts: dict[int, PartitionCall] = {}
        self._wanted = wanted

    def start(self, partitions: int, rng: Rng) -> None:
        """Submit the command; SCAN visits one partition at a time, selected by its cursor."""
        name = self._command.name
        if name == b"SCAN":
            self._scan(partitions)
            return
        if name in CHANGES_LIBRARIES:
            self._wanted = [0]
            part = self.parts[0] = PartitionCall(self, 0)
            self._libraries.submit_command(self._argv, part)
            return
        if name in SHOWS_LIBRARIES:  # every partition has all libraries
            leading = [number for number, replica in self._replicas.items() if replica.leads]
            followers = list(self._replicas) if self._calls.is_supported else []
            self._wanted = (leading or followers)[:1]
        if name == b"RANDOMKEY":
            self._wanted = sorted(self._wanted, key=lambda _: rng.below(1 << 30))
        if not self._wanted:
            self._finish(self._combine([]))
        for partition in list(self._wanted):
            self._submit(partition, self._argv)

    def _submit(self, partition: int, argv: Argv) -> None:
        part = self.parts[partition] = PartitionCall(self, partition)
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

    def handle_reply(self, partition: int, reply: Reply) -> None:
        """Record a partition's reply; a leader change becomes an error for the client to retry."""
        if partition in self._replies:
            return
        if isinstance(reply, CommandError) and reply.text.startswith((b"MOVED ", b"CLUSTERDOWN ")):
            reply = LeadersChanged()
        self._replies[partition] = reply
        if len(self._replies) == len(self._wanted):
            self._finish(
                self._combine([(number, self._replies[number]) for number in self._wanted])
            )

    def _finish(self, reply: Reply) -> None:
        """Deliver the reply, and break the reference cycles through `parts` and the callback."""
        done, self._done = self._done, None
        if done is not None:
            done(reply)
        self.parts.clear()

    def _scan(self, partitions: int) -> None:
        """Run one SCAN call on the partition that the cursor selects.

        A cursor is (cursor within the partition) * partitions + partition, so 0 starts the first.
        A partition whose scan began on this node is scanned to its end here, even if another node
        is responsible for it by now.
        """
        try:
            cursor = parse_cursor(self._argv[1])
        except CommandError as error:
            self._finish(error)
            return
        first_partition = cursor % partitions
        inner_cursor = cursor // partitions
        rest = [number for number in self._wanted if number >= first_partition]
        if not rest or rest[0] != first_partition:
            if inner_cursor and first_partition in self._replicas:
                rest.insert(0, first_partition)
            else:
                inner_cursor = 0
        if not rest:
            self._finish([b"0", []])
            return
        partition = rest[0]
        self._wanted = [partition]

        def combine(replies: list[tuple[int, Reply]]) -> Reply:
            reply = replies[0][1]
            if isinstance(reply, SteppedReply):
                return SteppedReply(incrementally(reply.steps), reply.held, reply.looks_up)
            return cursor_of_node(reply)

        def incrementally(steps: Steps[Reply]) -> Steps[Reply]:
            return cursor_of_node((yield from steps))

        def cursor_of_node(reply: Any) -> Reply:
            if not isinstance(reply, (list, tuple)):
                return reply
            next_inner = int(reply[0])
            following = next_inner * partitions + partition if next_inner else (rest[1:] or [0])[0]
            return [b"%d" % following, reply[1]]

        self._combine = combine
        self._submit(partition, [self._argv[0], b"%d" % inner_cursor, *self._argv[2:]])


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
    keys = [reply for reply in found if not isinstance(reply, SteppedReply)]
    if keys:
        return keys[0]  # the partitions were queried in random order
    return SteppedReply(_first_found(found), []) if found else None


def _first_found(searches: list[SteppedReply]) -> Steps[Reply]:
    for search in searches:
        if (key := (yield from search.steps)) is not None:
            return key
    return None


FAN_OUT_COMMANDS: Final[dict[bytes, Combine]] = {
    b"DBSIZE": _sum,
    b"KEYS": all_keys,
    b"FLUSHALL": _ok,
    b"FLUSHDB": _ok,
    **dict.fromkeys(CHANGES_LIBRARIES | SHOWS_LIBRARIES, _first),
    b"RANDOMKEY": _any,
    b"SCAN": _all,
    b"SWAPDB": _ok,
}
