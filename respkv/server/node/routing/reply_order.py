"""Cluster mode: merges a client's replies from independent partitions into request order."""

from collections import deque
from collections.abc import Callable
from typing import Final

from respkv.base.errors import CommandError, SlotMoved, Unblocked
from respkv.data.commands.common.blocking import unblock_reply
from respkv.data.keyspace.keyspace import Watched
from respkv.data.wire.reply import OK, OK_RESP, Reply, is_error
from respkv.data.wire.run import Argv
from respkv.data.wire.streamed_reply import Encoded, encode_or_begin
from respkv.replication.replica.client import BlockedCallHandle, Client, Item
from respkv.replication.replica.core.blocked_call import BlockedClientCall
from respkv.replication.replica.pipeline import Pipeline
from respkv.replication.replica.runtime import Runtime
from respkv.server.node.clients.session import Session
from respkv.server.node.routing.scan_history import Scanner
from respkv.server.node.waiting import reasons

SEARCHED_MAX: Final = 128  # items of `ReplyOrder.awaited`; see `_last_given`


class PartitionClient(Client):
    """Represents one connection to one partition's replica, and buffers that replica's replies."""

    def __init__(
        self,
        connection: Session,
        reply_order: ReplyOrder,
        partition: int,
        moved: Callable[[Session, int], CommandError],
        runtime: Runtime,
    ) -> None:
        super().__init__()
        self.connection = connection
        self.partition = partition
        self._reply_order = reply_order
        self._moved = moved
        self._runtime = runtime
        self.reports_next_reply = False  # a replica reports only the first reply in the buffer
        self.is_broken = False  # the outcome of its next command is unknown
        self.waits_for_slot = 0  # the slot of the last command that may block
        self.whole_pipeline: Pipeline | None = None  # the connection's; `pipeline` is a part of it

    @property
    def may_be_blocking(self) -> bool:
        """Whether the connection may be suspended in a blocking command of this partition."""
        has_blocked = self.waits_for_slot != 0 or self.submitted_call is not None
        return has_blocked and self.connection.inbox.pending(reasons.BLOCKED) is not None

    def holds_message(self, publish: Callable[[], None]) -> bool:
        """Return whether the running command's message must wait; if so, `publish` runs later."""
        is_subscriber = self.connection.subscriptions is not None
        return self._reply_order.hold_message(self, publish, is_subscriber)

    def expect_messages(self) -> HeldMessages:
        """Reserve the place of the next command's messages, which saves a search for it."""
        held = HeldMessages(self, self._reply_order)
        held.later_replies = {self: 1}
        self.has_held_message = True
        self._reply_order.add_call(held)
        return held

    def mark_late(self) -> None:
        """Refuse the connection's later commands too."""
        self.is_late = True
        self.connection.mark_late()

    def poll_closed(self) -> bool:
        """Return whether the connection's client has closed."""
        return self.connection.poll_closed()

    def take_back(self, item: Item) -> bool:
        """Offer the calls to the connection, unless it awaits another partition too."""
        if len(self._reply_order.awaited) > 1 or not self.connection.take_back(item):
            return False
        for _ in item.argvs:
            self._reply_order.forget_last()
        return True

    def publish_held(self) -> None:
        """Run the calls that are due before the next client's write, so messages keep log order."""
        self.has_held_message = self._reply_order.run_calls(self.connection)

    @property
    def is_tracking(self) -> bool:
        """Whether the connection has turned CLIENT TRACKING on."""
        return self.connection.is_tracking

    def reply(self, reply: Reply) -> None:
        """Buffer a reply until all earlier ones are sent; after an unknown outcome, drop it."""
        if self.is_broken:
            return
        if self.reports_next_reply:
            self.reports_next_reply = False
            self._runtime.replies_ready(self)
        if reply is OK:
            self.replies.append(OK_RESP)
            return
        if is_error(reply):
            if isinstance(reply, SlotMoved) and self._follow_split():
                return
            if isinstance(reply, Unblocked) and reply.text == Unblocked.default_text:
                reply = self._moved(self.connection, self.waits_for_slot)
            self.connection.count_error(reply)
        self.replies.append(encode_or_begin(reply, self.connection.resp))

    def _follow_split(self) -> bool:
        """Handle a blocked call whose keys have moved to a child; False leaves it to MOVED.

        XREAD runs again with its resolved ids: a client that repeated `$` would miss entries.
        """
        call = self.connection.blocked
        if not isinstance(call, BlockedClientCall) or not self.connection.is_waiting:
            return False
        if call.reason:
            self.reply(unblock_reply(call.reason))
            return True
        if call.argv[0] != b"XREAD":
            return False
        left_ms = max(call.deadline_ms - self._runtime.monotonic_ms(), 1) if call.timeout_ms else 0
        argv = [b"XREAD", b"BLOCK", b"%d" % left_ms, *call.argv[1:]]
        self.connection.inbox.put_back([argv])
        self._reply_order.forget_last()
        return True

    def count_error(self, error: CommandError) -> None:
        """Count an error inside the reply to a transaction."""
        self.connection.count_error(error)

    def count_refused(self, argv: Argv) -> None:
        """Count a write that does not run."""
        self.connection.count_refused(argv)

    def count_script_calls(self, calls: int) -> None:
        """Count the commands that the connection's scripts have called."""
        self.connection.count_script_calls(calls)

    def block(self, wait: BlockedCallHandle) -> None:
        """Block the connection: its last command waits for a key."""
        self.connection.block(wait)

    def send_replies(self) -> None:
        """Flush the replies that are next in request order."""
        self._reply_order.drain(self.connection)

    def close_unknown(self) -> None:
        """Close the connection when this partition's next reply is due."""
        if not self.is_broken:
            self.is_broken = True
            self._reply_order.drain(self.connection)


class OrderedCall:
    """Work that waits for the client's earlier replies, such as publishing a message."""

    def __init__(self, run: Callable[[], None], is_command: bool) -> None:
        self._run = run
        self.is_command = is_command  # it replies; otherwise it completes an earlier command
        self.is_open = False  # the later commands that it waits for are still being dispatched
        self.later_replies: dict[PartitionClient, int] | None = None  # how many it waits for

    def run(self) -> None:
        """Do the work."""
        self._run()

    def must_wait(self) -> bool:
        """Return whether the call, which is next, waits for a later reply; that drains again."""
        later = self.later_replies
        if later is None:
            return self.is_open
        for source, count in later.items():
            if len(source.replies) < count and not source.is_broken:
                source.reports_next_reply = len(source.replies) > 0
                return True
        return False


class HeldMessages(OrderedCall):
    """Messages of scripts or transactions, which wait in a `ReplyOrder` and in the `LogOrder`."""

    def __init__(self, source: PartitionClient, reply_order: ReplyOrder) -> None:
        super().__init__(_do_nothing, False)
        self.source = source
        self.reply_order = reply_order
        self.messages: list[Callable[[], None]] = []  # if it has any, it is in the `LogOrder`
        self.is_done = False

    def holds_message(self, publish: Callable[[], None]) -> bool:
        """Add a message of the command that is running; see `PartitionClient.holds_message`."""
        if self.is_done:
            return self.source.holds_message(publish)
        if not self.messages:
            self.reply_order.log_order.append(self)
        self.messages.append(publish)
        return True

    def must_wait(self) -> bool:
        return super().must_wait() or self.reply_order.log_order.must_wait(self)

    def run(self) -> None:
        self.is_done = True
        if self.messages:
            self.source.connection.hold_pushes()
        self.reply_order.log_order.publish_through(self)


def _do_nothing() -> None:
    pass


class LogOrder:
    """The held messages of all clients, in the order of each partition's log.

    Once a message waits for its client's commands in another partition, the later messages of its
    own partition wait too, and so do the replies to their commands.
    """

    def __init__(self, call_soon: Callable[[Callable[[], None]], object]) -> None:
        self._call_soon = call_soon
        self._queues: dict[int, deque[HeldMessages]] = {}  # by partition; none is empty
        self._woken: dict[ReplyOrder, PartitionClient] = {}  # their messages may be due now

    def last(self, partition: int) -> HeldMessages | None:
        """Return the newest held messages of a partition."""
        queue = self._queues.get(partition)
        return None if queue is None else queue[-1]

    def append(self, held: HeldMessages) -> None:
        """Queue the messages of the command that is running."""
        if held.source.partition not in self._queues:
            self._queues[held.source.partition] = deque()
        self._queues[held.source.partition].append(held)

    def must_wait(self, held: HeldMessages) -> bool:
        """Return whether messages that are next for their client wait for another client.

        Two partitions may have run two clients' commands in opposite orders. Those clients would
        wait for each other, so the order of the log wins.
        """
        first = self._first_before(held)
        while first is not None and self._waits_for(first, held.reply_order):
            self.publish_through(first)
            first = self._first_before(held)
        return first is not None

    def _first_before(self, held: HeldMessages) -> HeldMessages | None:
        first = self._queues[held.source.partition][0] if held.messages else held
        return None if first is held else first

    def _waits_for(self, first: HeldMessages, reply_order: ReplyOrder) -> bool:
        for _ in range(len(self._queues)):
            if first.reply_order is reply_order:
                return True
            call = first.reply_order.awaited[0][2]
            earlier = self._first_before(call) if isinstance(call, HeldMessages) else None
            if earlier is None:
                break
            first = earlier
        return False

    def publish_through(self, held: HeldMessages) -> None:
        """Publish these messages, and any earlier ones of their partition."""
        if not held.messages:
            return
        partition = held.source.partition
        queue = self._queues[partition]
        while held.messages:
            first = queue.popleft()
            messages, first.messages = first.messages, []
            for publish in messages:
                publish()
            if first is not held:
                self._wake(first)
        if queue:
            self._wake(queue[0])
        else:
            del self._queues[partition]

    def _wake(self, held: HeldMessages) -> None:
        if not self._woken:
            self._call_soon(self._drain_woken)
        self._woken[held.reply_order] = held.source

    def _drain_woken(self) -> None:
        while self._woken:
            self._woken.popitem()[1].send_replies()


# The source of the next replies: a partition client and a count, or None and a reply or a call.
Awaited = tuple[PartitionClient | None, int, Encoded | OrderedCall]


class ReplyOrder:
    """The router's state for one client: reply order, slot map and watched slots."""

    def __init__(self, masters: frozenset[int], log_order: LogOrder, now_ms: int) -> None:
        self.log_order = log_order  # shared by all clients
        self.masters = masters  # masters in the slot map that this client saw last
        self.has_map = False  # False: `masters` is only a guess from when the client connected
        self.map_ms = now_ms  # when `masters` was fetched or guessed
        self.has_inherited_map = False  # from a closed connection of the same client
        self.losses_known = 0  # `KeyShares.losses`, when this client last learned of them
        self.scanner: Scanner | None = None  # from its first SCAN on
        self.partition_clients: dict[int, PartitionClient] = {}
        self.awaited: list[Awaited] = []
        self.in_fan_out = False
        self.watches: list[Watched] = []  # the WATCH list that `watched_slots` belongs to
        self.watched_slots: set[int] = set()
        self.written_partitions: list[int] = []  # by the pipeline that is being dispatched
        self._calls = 0  # in `awaited`
        self._is_closed = False

    def expect(self, source: PartitionClient) -> None:
        """Record that the client's next reply comes from `source`."""
        order = self.awaited
        if order and order[-1][0] is source:
            order[-1] = (source, order[-1][1] + 1, b"")
        else:
            order.append((source, 1, b""))

    def add_call(self, call: OrderedCall) -> None:
        """Run a call once all replies that are awaited now have been passed on."""
        for source, _, reply in reversed(self.awaited):
            if source is not None:
                source.has_held_message = True
            elif isinstance(reply, OrderedCall):
                break
        self.awaited.append((None, 1, call))
        self._calls += 1

    def await_later(self, connection: Session, call: OrderedCall) -> None:
        """Make an open call wait for the commands that are now behind it, unless they may block."""
        later: dict[PartitionClient, int] = {}
        for source, count, reply in reversed(self.awaited):
            if reply is call:
                break
            if source is not None:
                source.has_held_message = True
                if not later and source.may_be_blocking:
                    count -= 1
                later[source] = later.get(source, 0) + count
        call.is_open, call.later_replies = False, later
        self.drain(connection)

    def hold_message(
        self, source: PartitionClient, publish: Callable[[], None], is_subscriber: bool
    ) -> bool:
        """Hold a message until the next reply of `source`, if a call or a held message is ahead.

        A subscriber's message is always held, because its own copy must follow that reply.
        """
        last = self.log_order.last(source.partition)
        if last is None and not self._calls and not is_subscriber:
            return False
        order, buffered = self.awaited, len(source.replies)
        is_behind = is_subscriber or last is not None
        for position, (each, count, reply) in enumerate(order):
            is_behind = is_behind or isinstance(reply, OrderedCall)
            if each is source:
                buffered -= count
            if buffered < 0:
                if is_subscriber and count + buffered > 0:  # the replies to its earlier commands
                    order[position] = each, -buffered, reply
                    order.insert(position, (each, count + buffered, reply))
                    position += 1
                if is_behind and not (position and order[position - 1][2] is last):
                    last = HeldMessages(source, self)
                    order.insert(position, (None, 1, last))
                    self._calls += 1
                break
        return last is not None and last.holds_message(publish)

    def insert_behind_replies(self, call: OrderedCall) -> bool:
        """Put a call behind the replies that partitions have given, unless none is buffered."""
        order = self.awaited
        position, given = self._last_given() if order else (-1, 0)
        if position < 0:
            return False
        source, count, _ = order[position]
        if given < count:
            order[position : position + 1] = [(source, given, b""), (source, count - given, b"")]
        order.insert(position + 1, (None, 1, call))
        self._calls += 1
        return True

    def _last_given(self) -> tuple[int, int]:
        """Return the position in `awaited` of the last buffered reply, and its count there.

        A search of a long pipeline for each of its invalidations would take quadratic time. So its
        replies all count as given, unless the last one may never come.
        """
        order, position, given = self.awaited, -1, 0
        buffered = {number: len(each.replies) for number, each in self.partition_clients.items()}
        if not any(buffered.values()):
            return position, given
        if len(order) > SEARCHED_MAX:
            source, count, _ = order[-1]
            if source is None or not source.may_be_blocking:
                return len(order) - 1, count
        for at, (source, count, reply) in enumerate(order):
            if source is not None and buffered.get(source.partition, 0) > 0:
                position, given = at, min(count, buffered[source.partition])
                buffered[source.partition] -= count
            elif (
                isinstance(reply, OrderedCall) and not reply.is_command and position == at - 1 >= 0
            ):
                position, given = at, count
        return position, given

    def forget_last(self) -> None:
        """Undo the last `expect`."""
        source, count, _ = self.awaited.pop()
        if count > 1:
            self.awaited.append((source, count - 1, b""))

    def drain(self, connection: Session) -> None:
        """Pass the connection all replies that are ready, up to the first missing one."""
        if self._is_closed and not self._calls:
            return
        order = self.awaited
        if len(order) == 1:  # the usual case needs no copy
            source, count, _ = order[0]
            if source is not None and len(source.replies) == count:
                order.pop()
                source.keep_replies()
                replies, source.replies = source.replies, []
                connection.append_encoded(replies)
                connection.send_replies()
                return
        if self._pass_on(connection):
            self._drop_awaited()
            connection.close_unknown()
        connection.send_replies()

    def run_calls(self, connection: Session) -> bool:
        """Run the calls that are due, but send nothing; return whether others still wait."""
        if self._calls:
            self._pass_on(connection)
        return self._calls > 0

    def _pass_on(self, connection: Session) -> bool:
        """Move the ready replies to the connection; return whether the next will never come."""
        order = self.awaited
        out: list[Encoded] = []
        done = 0
        broken = False
        for source, count, reply in order:
            if source is not None:
                source.keep_replies()
            if isinstance(reply, OrderedCall):
                if reply.must_wait():
                    break
                connection.append_encoded(out)
                out = []
                self._calls -= 1
                reply.run()
            elif source is None:
                out.append(reply)
            elif len(source.replies) > count:
                out += source.replies[:count]
                del source.replies[:count]
            else:
                missing = count - len(source.replies)
                out.extend(source.replies)
                source.replies.clear()
                if missing:
                    order[done] = (source, missing, b"")
                    broken = source.is_broken
                    break
            done += 1
        if done == len(order):
            order.clear()
        else:
            del order[:done]
        connection.append_encoded(out)
        if self._is_closed and not self._calls:
            order.clear()
        return broken

    def _drop_awaited(self) -> None:
        dropped, self.awaited, self._calls = self.awaited, [], 0
        for _, _, call in dropped:
            if isinstance(call, OrderedCall) and not call.is_command:
                call.run()

    def close(self) -> None:
        """Release the partition clients of a closed connection, which breaks a reference cycle.

        The waiting calls still run in their turn.
        """
        self._is_closed = True
        self.partition_clients.clear()
        if not self._calls:
            self.awaited.clear()
