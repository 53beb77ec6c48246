"""One pass of an FT command: gets the part of every partition, or fails."""

from collections.abc import Callable
from functools import partial
from typing import Final

from msgspec.structs import replace

from respkv.base.errors import CommandError, TryAgain, copy_of
from respkv.data.commands.table import Argv
from respkv.data.search.arguments import invalid
from respkv.data.search.parts import Part, PartRequest, pack, unpack_part
from respkv.data.search.result_guard import ResultGuard
from respkv.data.wire.reply import Reply
from respkv.server.member.multiraft.partitions import Partitions
from respkv.server.node.node import Node
from respkv.server.node.routing.fan_out import is_leader_change, new_children
from respkv.server.node.routing.propagation import SOURCE_PARTITION
from respkv.server.node.routing.router import RETRY_SECONDS
from respkv.server.node.search_service import SEARCH_PART

FETCHED_BYTES_MAX: Final = 512 << 20
ANSWER_MS: Final = 20_000  # of a leader that stays reachable; it may have many searches to run
NO_LEADER: Final = (
    b"TRYAGAIN the leader of partition %d has not answered, and a result must cover all partitions"
)

# Schedules another attempt, unless too much time has passed since the first failure.
Retry = Callable[[int, Callable[[], None]], bool]


class Gather:
    """The parts cover each slot once: a partition that has split before it ran names its children.

    `done` gets the parts, with that of partition 0 first, or an error. A part has an error only if
    the command has run there.
    """

    def __init__(
        self,
        node: Node,
        partitions: Partitions,
        argv: Argv,
        request: PartRequest,
        began_ms: int,
        retry: Retry,
        done: Callable[[list[Part] | CommandError], None],
    ) -> None:
        self.is_done = False
        self._node, self._partitions, self._argv = node, partitions, argv
        self._request, self._began_ms, self._retry, self._done = request, began_ms, retry, done
        self._known = partitions.view.partitions
        self._unfinished: dict[int, Part | None] = {}  # with the pages so far
        self._finished: dict[int, Part] = {}
        self._failing_since: dict[int, int] = {}
        self._calls: dict[int, tuple[int, int]] = {}  # by partition: the number and the deadline
        self._guard = ResultGuard(budget=node.environment.memory_budget)
        self._bytes: dict[int, int] = {}
        self._covers_all = True

    def start(self, covers_all: bool) -> None:
        """Ask all partitions, or only the one that orders the definitions."""
        self._covers_all = covers_all
        self._add(list(range(self._known)) if covers_all else [SOURCE_PARTITION])

    def tick(self) -> None:
        """Fail if a call is late."""
        now_ms = self._node.runtime.monotonic_ms()
        for partition, (_, deadline_ms) in list(self._calls.items()):
            if deadline_ms < now_ms:
                self._finish(CommandError(NO_LEADER % partition))

    def _add(self, partitions: list[int]) -> None:
        self._unfinished |= dict.fromkeys(partitions)
        for partition in sorted(partitions, key=self._is_local):  # peers can begin meanwhile
            self._ask(partition)

    def _is_local(self, partition: int) -> bool:
        return self._partitions.view.live_leader(partition) == self._partitions.view.own_number

    def _ask(self, partition: int, may_wait: bool = True, leader: int = 0) -> None:
        if self.is_done:
            return
        if not (leader := leader or self._partitions.view.live_leader(partition)):
            self._ask_again(partition)
            return
        begun = self._unfinished[partition]
        position = [] if begun is None else begun.position
        request = replace(self._request, partition=partition, may_wait=may_wait, position=position)
        number = self._partitions.node_calls.call(
            [leader],
            [SEARCH_PART, pack(request), *self._argv],
            partial(self._answered, partition, leader),
            None,
        )
        self._calls[partition] = number, self._node.runtime.monotonic_ms() + ANSWER_MS

    def _ask_again(self, partition: int) -> None:
        """Start a partition's part over, since its leader has changed."""
        self._unfinished[partition], self._bytes[partition] = None, 0
        since_ms = self._failing_since.setdefault(partition, self._node.runtime.monotonic_ms())
        if not self._retry(since_ms, partial(self._ask, partition)):
            self._finish(CommandError(NO_LEADER % partition))

    def _answered(self, partition: int, leader: int, replies: dict[int, Reply]) -> None:
        del self._calls[partition]
        if self.is_done:
            return
        reply = replies.get(leader)
        part = unpack_part(reply) if isinstance(reply, bytes) else Part(TryAgain.default_text)
        if b" this node" in part.error and (peer := self._partitions.view.nodes.get(leader)):
            part.error += b" (node %b, which leads partition %d)" % (
                peer.node_id.encode(),
                partition,
            )
        if part.error and is_leader_change(CommandError(part.error)):
            self._ask_again(partition)
        elif part.wait_ms:
            may_wait = self._node.runtime.monotonic_ms() - self._began_ms < part.wait_ms
            self._node.call_later(RETRY_SECONDS, partial(self._ask, partition, may_wait))
        elif part.error and (part.definition is None or partition == SOURCE_PARTITION):
            self._finish(CommandError(part.error))
        else:
            try:
                self._take(partition, leader, part)
            except CommandError as error:
                self._finish(copy_of(error))

    def _take(self, partition: int, leader: int, part: Part) -> None:
        self._bytes[partition] = self._bytes.get(partition, 0) + sum(map(len, part.chunks))
        if (size := sum(self._bytes.values())) > FETCHED_BYTES_MAX:
            raise invalid(
                "a query may fetch at most 512 MiB from the partitions; select fewer documents or "
                "fields"
            )
        self._guard.check(size)
        begun = self._unfinished[partition]
        if begun is not None and part.definition is None:  # a further page of hits
            begun.chunks += part.chunks
            begun.position, part = part.position, begun
        self._unfinished[partition] = part
        if part.position:
            self._ask(partition, leader=leader)
            return
        del self._unfinished[partition]
        self._finished[partition] = part
        self._partitions.grow(part.splits)
        if self._covers_all:
            self._add(new_children(self._partitions.view, partition, self._known, part.splits))
        if not self._unfinished:
            self._finish([self._finished[number] for number in sorted(self._finished)])

    def _finish(self, outcome: list[Part] | CommandError) -> None:
        if not self.is_done:
            self.is_done, self._unfinished, self._finished = True, {}, {}
            for number, _ in list(self._calls.values()):
                self._partitions.node_calls.abandon(number)
            self._done(outcome)
