"""The streamed replies of one connection: which one is being sent, and its next slice."""

from typing import Final

from respkv.base.errors import DataDamaged
from respkv.data.storage.damage import RecordDamaged
from respkv.data.storage.prefetch import Probe
from respkv.data.wire.streamed_reply import Encoded, StreamedReply, in_pieces
from respkv.replication.replica.execution.call import error_reply
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node

SLICE_BYTES: Final = 2 << 20  # passing on large strings takes no time, so size ends a slice too
ONE_REPLY_PIECES: Final = 3


def is_too_large_to_join(pieces: list[bytes]) -> bool:
    """Return whether replies are better sent in slices: large values among them need no copy."""
    if len(pieces) <= ONE_REPLY_PIECES:
        return False
    size = 0
    for piece in pieces:
        size += len(piece)
    return size > 2 * SLICE_BYTES


class StreamedOutput:
    """Takes a connection's streamed replies from its reply buffer, one at a time and in order.

    Invariants:
    - `is_pending` is true exactly if there is a `current` reply, or the buffer holds a streamed
      one. Otherwise the buffer holds only bytes, and can be sent with one write.
    - While there is a `current` reply, nothing is sent from the buffer.
    """

    def __init__(self, node: Node) -> None:
        self.is_pending = False
        self.current: StreamedReply | None = None  # the reply that is being sent
        self.is_midway = False  # a part of `current` has been written
        self.is_stalled = False  # `current` is not scheduled until the write buffer has drained
        self.is_broken = False  # `current` has failed midway, and cannot be completed
        self.probe: Probe | None = None  # the cold records at which the last slice has ended
        self._node = node
        self._call: list[bytes] | None = None  # the command whose slices are being timed
        self._call_seconds = 0.0
        self._call_bytes = 0
        self._keyspaces_replaced = 0  # the node's counter when `is_pending` became true

    def note_queued(self) -> None:
        """Record that a streamed reply was appended to the buffer."""
        if not self.is_pending:
            self._keyspaces_replaced = self._node.keyspaces_replaced()
        self.is_pending = True

    def begin(self, buffer: list[Encoded]) -> list[bytes]:
        """Make the first streamed reply `current`. Remove and return the replies before it.

        If those are too large to join, they become `current` themselves.
        """
        before: list[bytes] = []
        for reply in buffer:
            if isinstance(reply, StreamedReply):
                self.current = reply
                break
            before.append(reply)
        if is_too_large_to_join(before):
            self.current = in_pieces(before)
            del buffer[: len(before)]
            return []
        del buffer[: len(before) + 1]
        return before

    def reads_old_keyspace(self) -> bool:
        """Return whether a keyspace was replaced. The old one may hold uncommitted writes.

        The old keyspace is also being freed, so a streamed reply must not read from it.
        """
        return self._keyspaces_replaced != self._node.keyspaces_replaced()

    def next_slice(self, session: Session, reply: StreamedReply) -> tuple[bytes, bool]:
        """Encode `reply` for one time slice. Return the bytes, and whether more will follow."""
        node = self._node
        parts: list[bytes] = []
        part: bytes | None = b""
        self.probe = None
        size = 0
        while part is not None and self.probe is None and node.long_replies.has_time():
            call = reply.next_call()
            if call is not self._call:
                self._end_call(session)
                self._call = call
            began = 0.0 if call is None else node.command_stats.clock()
            try:
                part = reply.next_part()
                self.probe = reply.pop_probe()
            except Exception as error:
                answer = error_reply(DataDamaged() if type(error) is RecordDamaged else error, [])
                node.stats.count_error(answer)
                if not reply.end_with(answer):
                    self.is_broken = True
                    break
                part = b""
            if call is not None:
                self._call_seconds += node.command_stats.clock() - began
                self._call_bytes += len(part or b"")
            if part:
                parts.append(part)
                size += len(part)
            if size >= SLICE_BYTES or reply.ends_slice:
                break
        if part is None:
            self._end_call(session)
        return b"".join(parts), part is not None

    def _end_call(self, session: Session) -> None:
        call = self._call
        if call:
            self._node.slow_calls.record_slices(session, call, self._call_seconds, self._call_bytes)
        self._call, self._call_seconds, self._call_bytes = None, 0.0, 0

    def finish(self, buffer: list[Encoded]) -> None:
        """Record that `current` has been sent completely."""
        self.current = None
        self.is_pending = any([type(reply) is not bytes for reply in buffer])

    def discard(self, session: Session) -> None:
        """Free `current` incrementally. The connection has closed, and has cleared its buffer."""
        self._end_call(session)
        reply, self.current = self.current, None
        if reply is not None:
            self._node.runtime.run_steps(reply.discard())
        self.is_pending = False
