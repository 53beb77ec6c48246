"""One direction of a link between two machines that has a limited bandwidth."""

from collections import Counter, deque
from collections.abc import Callable
from functools import partial

from respkv.data.wire.frames import BODY_BYTES_MAX
from respkv.replication.consensus.messages import APPEND, Message
from respkv.replication.replica.protocol.codec import PeerMessage, encode_message
from respkv.replication.replica.protocol.forward import Forward
from respkv.replication.replica.protocol.snapshot_transfer import SnapshotChunk
from respkv.server.network.peer.send_queue import EXPRESS_BYTES_MAX
from respkv.testing.simulation.world import SECOND, World

Messages = list[tuple[int, PeerMessage]]  # each with its partition
Call = Callable[[], None]


class _Queue:
    """Items that are sent in order, a frame at a time."""

    def __init__(self) -> None:
        self.items: deque[tuple[int, Call]] = deque()  # the unsent bytes, and what follows the last

    def pop_frame(self, calls: list[Call]) -> int:
        """Return the size of the next frame, and add the calls of the items that it completes."""
        room = BODY_BYTES_MAX
        while self.items and room:
            size, call = self.items.popleft()
            if size > room:
                self.items.appendleft((size - room, call))
            else:
                calls.append(call)
            room -= min(size, room)
        return BODY_BYTES_MAX - room


class LimitedLink:
    """Holds messages for the time that their bytes take, in the order of a real link.

    Small messages, large ones and pub/sub messages have a queue each, and the queues take turns
    (`network/peer/send_queue.py`). These queues have no limit, so no copy goes uncounted.
    """

    def __init__(self, world: World, bytes_per_second: int) -> None:
        self.bytes_per_second = bytes_per_second
        self.bytes_queued = 0  # in total, whether they have been sent or not
        self._world = world
        self._express, self._bulk, self._publications = _Queue(), _Queue(), _Queue()
        self._bulk_partitions: Counter[int] = Counter()
        self._is_sending = False

    def send(self, messages: Messages, transmit: Callable[[Messages], None]) -> None:
        """Queue the messages of a turn, and pass them to `transmit` once they have been sent."""
        express: Messages = []
        express_bytes = 0
        for partition, message in messages:
            size = sum(map(len, encode_message(partition, message)))
            if self._is_bulk(partition, message, size):
                self._bulk_partitions[partition] += 1
                self._add(self._bulk, size, partial(self._bulk_sent, partition, message, transmit))
            else:
                express.append((partition, message))
                express_bytes += size
        if express:
            self._add(self._express, express_bytes, partial(transmit, express))
        self._send_if_idle()

    def publish(self, size: int, transmit: Call) -> None:
        """Queue a pub/sub message."""
        self._add(self._publications, size, transmit)
        self._send_if_idle()

    def clear(self) -> None:
        """Drop the queued messages, because the connection is lost."""
        for queue in (self._express, self._bulk, self._publications):
            queue.items.clear()
        self._bulk_partitions = Counter()

    def _is_bulk(self, partition: int, message: PeerMessage, size: int) -> bool:
        if isinstance(message, SnapshotChunk) or size > EXPRESS_BYTES_MAX:
            return True
        is_append = isinstance(message, Message) and message.kind == APPEND
        return (is_append or isinstance(message, Forward)) and self._bulk_partitions[partition] > 0

    def _add(self, queue: _Queue, size: int, call: Call) -> None:
        queue.items.append((size, call))
        self.bytes_queued += size

    def _bulk_sent(
        self, partition: int, message: PeerMessage, transmit: Callable[[Messages], None]
    ) -> None:
        self._bulk_partitions -= Counter([partition])
        transmit([(partition, message)])

    def _send_if_idle(self) -> None:
        if self._is_sending:
            return
        size = 0
        for queue in (self._express, self._bulk, self._publications):
            calls: list[Call] = []
            size += queue.pop_frame(calls)
            for call in calls:
                self._world.after(size * SECOND // self.bytes_per_second, call)
        if size:
            self._is_sending = True
            self._world.after(size * SECOND // self.bytes_per_second, self._frames_sent)

    def _frames_sent(self) -> None:
        self._is_sending = False
        self._send_if_idle()
