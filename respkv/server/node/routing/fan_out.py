"""Fan-out: runs a keyspace-wide command on many partitions and merges their replies."""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.clock import Rng
from respkv.base.errors import CommandError, LeadersChanged, SlotsMoved, TryAgain
from respkv.base.steps import Steps
from respkv.data.commands.table import WRITE, Command
from respkv.data.wire.reply import OK, Reply, SteppedReply, note_call
from respkv.data.wire.run import Argv, encode_command
from respkv.replication.cluster.view import ClusterView
from respkv.replication.replica.client import Client
from respkv.replication.replica.principal import on_behalf_of
from respkv.replication.replica.replica import Replica
from respkv.server.node.clients.internal_client import InternalClient
from respkv.server.node.routing.keys_fan_out import all_keys
from respkv.server.node.routing.leader_rpc import HAS_OMITTED, OMITTED, LeaderRpc
from respkv.server.node.routing.propagation import LibraryPropagator
from respkv.server.node.routing.scan import KeyShares
from respkv.server.node.routing.scan_call import ScanCall

CHANGES_LIBRARIES: Final = frozenset(
    (b"FUNCTION|DELETE", b"FUNCTION|FLUSH", b"FUNCTION|LOAD", b"FUNCTION|RESTORE")
)
SHOWS_LIBRARIES: Final = frozenset((b"FUNCTION|DUMP", b"FUNCTION|LIST"))

# Merges (partition, reply) pairs, given in request order, into one reply.
Combine = Callable[[list[tuple[int, Reply]]], Reply]


class PartitionCall(Client):
    """The internal client that receives one partition's reply; `replica` is None if remote."""

    def __init__(self, fan_out: FanOut, partition: int, replica: Replica | None) -> None:
        super().__init__()
        if fan_out.client is not None:
            self.principal = on_behalf_of(fan_out.client.principal.name)
        self.fan_out = fan_out
        self.partition = partition
        self.split_partitions = 0  # `SplitState.partitions` when the command ran
        self._replica = replica
        self._is_answered = False

    def record_split(self, partitions: int) -> None:
        """Record a remote partition's last split before the command."""
        self.split_partitions = partitions

    def reply(self, reply: Reply) -> None:
        """Pass the partition's reply to the fan-out."""
        if self._replica is not None:
            self.split_partitions = self._replica.keyspace.split.partitions
        if not self._is_answered:
            self._is_answered = True
            self.fan_out.handle_reply(self, reply)

    def send_replies(self) -> None:
        """Do nothing: there is no connection."""

    def close_unknown(self) -> None:
        """Record that the outcome on this partition is unknown, which matters only for writes."""
        self.fan_out.has_unknown = True
        self.reply(LeadersChanged())


class FanOut:
    """One command in flight on the `wanted` partitions, whichever nodes lead them.

    A partition may have split before the command ran there. The command then also goes to the
    child. It must not go to a child that split off afterwards, which has inherited its effect.

    `retry` schedules a call, or returns False if the command has waited long enough.
    """

    def __init__(
        self,
        view: ClusterView,
        replicas: dict[int, Replica],
        shares: KeyShares,
        calls: LeaderRpc,
        command: Command,
        argv: Argv,
        retry: Callable[[Callable[[], None]], bool],
        done: Callable[[Reply], None],
    ) -> None:
        self.has_unknown = False  # a partition may or may not have run the command
        self.client: Client | None = None  # to whom the parts and their time count
        self._view = view
        self._known_partitions = view.partitions  # when `wanted` was chosen
        self._replicas = replicas
        self._shares = shares
        self._calls = calls
        self._command = command
        self.argv = argv
        self._combine = FAN_OUT_COMMANDS[command.name]
        self._retry = retry
        self._done: Callable[[Reply], None] | None = done
        self._replies: dict[int, Reply] = {}
        self.parts: dict[int, PartitionCall] = {}
        self._wanted: list[int] = []
        self._lost: list[int] = []  # the partitions that a listing may have missed elsewhere
        self._has_missed_loss = False
        self._scan_call: ScanCall | None = None

    def start(self, wanted: list[int], libraries: LibraryPropagator, rng: Rng) -> None:
        """Submit any command but SCAN, KEYS and DBSIZE."""
        name, self._wanted = self._command.name, wanted
        if name in CHANGES_LIBRARIES:
            self._wanted = [0]
            part = self.parts[0] = PartitionCall(self, 0, None)
            libraries.submit_command(self.argv, part)
            return
        if name in SHOWS_LIBRARIES:  # every partition has all libraries
            leading = [number for number, replica in self._replicas.items() if replica.leads]
            self._wanted = (leading or list(self._replicas))[:1]
        if name == b"RANDOMKEY":
            shuffled, own = (
                sorted(wanted, key=lambda _: rng.below(1 << 30)),
                self._shares.reported(),
            )
            self._wanted = sorted(
                shuffled, key=lambda each: each not in own
            )  # a key that it serves
        self._submit_wanted()

    def start_scan(self, call: ScanCall) -> None:
        """Submit SCAN, which visits one partition at a time, selected by its cursor."""
        self._scan_call = call
        try:
            call.parse(self.argv)
        except CommandError as error:
            self._finish(error)
            return
        call.choose_share(partial(self._scan, call))

    def start_listing(self, wanted: list[int], has_missed_loss: bool, adds_lost: bool) -> None:
        """Submit KEYS or DBSIZE; see "Listing all keys" in cluster/DESIGN.md.

        `has_missed_loss` is true at a client's first listing after this node has lost slots.
        With `adds_lost` the reply covers those slots, whatever their new leaders have answered.
        """
        self._wanted, self._has_missed_loss = wanted, has_missed_loss
        self._shares.note_listing(self._command.name, wanted)
        if adds_lost:
            self._wanted += self._shares.just_lost()
        elif has_missed_loss or self._command.name == b"KEYS":
            self._lost = self._shares.just_lost()
        self._ask_leaders(self._lost)

    def _ask_leaders(self, lost: list[int]) -> None:
        """Ask the leaders of lost partitions in turn whether the client may have missed them."""
        name = self._command.name
        if lost:
            answered = partial(self._handle_omitted, lost)
            client = InternalClient(0, answered, partial(answered, LeadersChanged()))
            self._calls.run(lost[0], [HAS_OMITTED, name], client)
        elif name == b"KEYS" and self._has_missed_loss:
            self._finish(SlotsMoved(name))  # the client may not know the new masters
        else:
            self._submit_wanted()

    def _handle_omitted(self, lost: list[int], reply: Reply) -> None:
        if not isinstance(reply, CommandError):
            self._ask_leaders(lost[1:])
        elif reply.text != OMITTED and self._view.live_leader(lost[0]) != self._view.own_number:
            if not self._retry(partial(self._ask_leaders, lost)):
                self._finish(LeadersChanged())
        elif self._command.name == b"KEYS":
            self._wanted += self._lost
            self._submit_wanted()
        else:
            self._finish(SlotsMoved(self._command.name))

    def _submit_wanted(self) -> None:
        if not self._wanted:
            self._finish(self._combine([]))
        for partition in list(self._wanted):
            self._submit(partition)

    def _scan(self, call: ScanCall) -> None:
        page = call.page()
        if page.partition is None:
            call.note_end()
            self._finish([b"0", []])
            return
        self._wanted, self._known_partitions = [page.partition], self._view.partitions
        self._combine = lambda replies: page.reply(replies[0][1], call.note_end)
        self.argv = [self.argv[0], b"%d" % page.position, *self.argv[2:]]
        self._submit(page.partition)

    def _submit(self, partition: int) -> None:
        replica, command, argv = self._replicas.get(partition), self._command, self.argv
        is_remote = command.flags & WRITE != 0
        if replica is not None and replica.leads:
            is_remote = False
        elif command.name == b"SCAN":
            is_remote = replica is None or not replica.follows
        part = PartitionCall(self, partition, None if is_remote else replica)
        self.parts[partition] = part
        if is_remote:
            self._calls.run(partition, argv, part, part.record_split)
        elif replica is None:
            part.reply(LeadersChanged())
        elif not replica.leads:
            self._calls.read(replica, command, argv, part)
        elif command.flags & WRITE:
            replica.submit_write(part, command, [argv], encode_command(argv))
        else:
            replica.begin_input()
            replica.submit_read(part, command, [argv])

    def handle_reply(self, part: PartitionCall, reply: Reply) -> None:
        """Record a partition's reply, or try again if a leader change has kept it from running."""
        children: list[int] = []
        if not isinstance(reply, CommandError):
            known = self._known_partitions
            children = new_children(self._view, part.partition, known, part.split_partitions)
        elif is_leader_change(reply):
            if self._may_retry() and self._retry(partial(self._submit, part.partition)):
                return
            reply = LeadersChanged()
        if children and self._scan_call is not None:  # the position was from before the split
            self._scan(self._scan_call)
            return
        self._replies[part.partition] = reply
        self._wanted += children
        if len(self._replies) == len(self._wanted):
            self._finish(
                self._combine([(number, self._replies[number]) for number in self._wanted])
            )
        for child in children:
            self._submit(child)

    def _may_retry(self) -> bool:
        if self._command.name in CHANGES_LIBRARIES:
            return False
        return not (self.has_unknown and self._command.flags & WRITE)

    def _finish(self, reply: Reply) -> None:
        """Deliver the reply, and break the reference cycles through `parts` and the callback."""
        done, self._done = self._done, None
        if done is not None:
            note_call(reply, self.argv)
            done(reply)
        self.parts.clear()


def is_leader_change(error: CommandError) -> bool:
    """Return whether a partition has not run a command, but its next leader would."""
    texts = b"MOVED ", b"CLUSTERDOWN ", LeadersChanged.default_text, TryAgain.default_text
    return error.text.startswith(texts)


def new_children(view: ClusterView, partition: int, known: int, splits: int) -> list[int]:
    """Return a partition's children beyond the `known` partitions, given its last split."""
    return [each for each in range(known, splits) if view.layout.parent_of(each) == partition]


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
    if found and isinstance(found[0], SteppedReply):
        return SteppedReply(_first_found(found), [])
    return found[0] if found else None  # the partitions were queried in order of preference


def _first_found(searches: list[Reply]) -> Steps[Reply]:
    for search in searches:
        if not isinstance(search, SteppedReply):
            return search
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
