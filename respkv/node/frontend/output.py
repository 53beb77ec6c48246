"""A connection's replies: encoding, withholding, streaming, and the limits of its output."""

import time
from functools import partial
from typing import Any, Final

from respkv.buffers import concatenate
from respkv.config import BufferLimit
from respkv.errors import CommandError, StillIndexing, TryAgain
from respkv.network.socket_writer import SocketWriter
from respkv.node.frontend.buffers.query_buffer import CHUNK_BYTES
from respkv.node.frontend.buffers.streamed_output import StreamedOutput
from respkv.node.frontend.input import STREAMING, ConnectionInput
from respkv.node.node import Node
from respkv.wire.reply import (
    BULK_HEADERS,
    CRLF,
    OK,
    OK_RESP,
    SHORT_BULK_BYTES,
    Reply,
    Several,
    encode_into,
    is_error,
)
from respkv.wire.streamed_reply import Encoded, StreamedReply, is_long

COUNTED_BYTES_MIN: Final = (
    16 << 10
)  # less input or output does not count as memory while it is in flight
# A reply in more pieces is joined at once: the final join needs 80 bytes of memory for each piece.
PIECES_MAX: Final = 64


class ConnectionOutput(ConnectionInput):
    """The part of `Connection` that sends replies, once per turn."""

    def __init__(self, node: Node) -> None:
        super().__init__(node)
        self.muted = False  # CLIENT REPLY OFF
        self.mute_next = 0  # CLIENT REPLY SKIP
        self._writer: SocketWriter | None = None
        # Output that waits for the end of all holds, for the leader to order its message, and for
        # the peers to acknowledge its report of subscriptions.
        self._withheld: list[tuple[int, int, bytes]] = []
        self._withheld_bytes = 0
        self._holds = 0  # see `hold_output`
        self._ordered_message = 0  # the client's last message that the leader has ordered
        self._acknowledged_report = 0
        self._reads_slowly = False  # the transport's write buffer is above its high-water mark
        self._streamed = StreamedOutput(node)
        self._streamed_bytes = 0  # sent so far, of the current streamed reply
        self._over_soft_since = 0.0  # when the output exceeded the soft limit; 0 while below it
        self._was_authenticated = False  # before a RESET
        self._sent_bytes = 0  # passed to the transport
        self._has_stopped_reading = False  # an output limit will close it
        self._in_short_pipeline = False  # one is being dispatched

    @property
    def is_answered(self) -> bool:
        is_held = self._holds > 0 or self.awaited_message != 0 or self.awaited_report != 0
        return not (is_held or self._streamed.is_pending) and self.node.router.is_idle(self)

    def reply(self, reply: Reply) -> None:
        """Append one reply, unless CLIENT REPLY suppresses it."""
        if is_error(reply):
            if isinstance(reply, StillIndexing) and self.node.search.retries(self, reply.argv):
                return
            self.node.stats.count_error(reply)
        if self.muted or self.mute_next:
            self.mute_next = max(0, self.mute_next - 1)
            self.keep_replies()
            if not isinstance(reply, Several):  # subscription confirmations are never muted
                return
        if is_long(reply):
            self._append(StreamedReply(reply, self.resp))
            return
        out: list[Any] = self.replies
        before = len(out)
        encode_into(reply, self.resp, out)
        if len(out) > before + PIECES_MAX:
            out[before:] = [b"".join(out[before:])]

    def reply_all(self, replies: list[Reply]) -> None:
        """Append the replies to a run of commands. The most common types are encoded inline."""
        out: list[Any] = self.replies
        for reply in replies:
            if self.muted or self.mute_next:
                self.reply(reply)
            elif type(reply) is bytes and len(reply) < SHORT_BULK_BYTES:
                out.append(BULK_HEADERS[len(reply)])
                out.append(reply)
                out.append(CRLF)
            elif reply is OK:
                out.append(OK_RESP)
            elif reply is None or type(reply) is int:
                encode_into(reply, self.resp, out)
            else:
                self.reply(reply)

    def append_encoded(self, replies: list[Encoded]) -> None:
        """Append replies that the cluster router has already encoded and counted."""
        for reply in replies:
            if self.mute_next:
                self.mute_next -= 1
            elif not self.muted:
                self._append(reply)

    def _append(self, reply: Encoded) -> None:
        if self._is_lost:
            return  # a streamed reply would never end, and may keep record files from deletion
        self.replies.append(reply)
        if isinstance(reply, StreamedReply):
            self._streamed.note_queued()
            if reply.looks_up or not self._in_short_pipeline:
                self._suspend(STREAMING)  # otherwise more replies would pile up behind this one

    def push(self, message: bytes) -> None:
        if not self.replies:
            self.node.runtime.replies_ready(self)
        self.replies.append(message)

    def count_error(self, error: CommandError) -> None:
        """Count an error inside the reply to a transaction."""
        self.node.stats.count_error(error)

    def send_replies(self) -> None:
        """Write `replies` to the socket, and enforce the output buffer limit."""
        if self._when_answered is not None:
            self._check_answered()
        if self.pipeline is not None:
            self.keep_replies()
        if self._streamed.is_pending:
            self._begin_long()
            return
        if not self.replies:
            return
        replies: list[Any] = self.replies
        data = concatenate(replies)
        self.replies.clear()
        self._write(data)

    def _write(self, data: bytes) -> None:
        if self.awaited_message or self.awaited_report or self._holds:
            self._withheld.append((self.awaited_message, self.awaited_report, data))
            self._withheld_bytes += len(data)
            if self._withheld_bytes >= COUNTED_BYTES_MIN:
                self.check_output()
        else:
            self._send(data)

    def _send(self, data: bytes) -> None:
        if self._is_lost:
            return
        if self._writer is None or self.node.runtime.has_failed or not self._writer.send(data):
            return
        self._sent_bytes += len(data)
        self.node.stats.output_bytes += len(data)
        self.node.stats.socket_writes += 1
        if self._reads_slowly or self.node.limits_output or self.subscriptions is not None:
            self.check_output()

    def _close_if_answered(self) -> None:
        """Close right after the last reply, rather than at the node's next tick."""
        self.node.call_soon(lambda: self.node.close_if_answered(self))

    # --- withheld output ---------------------------------------------------------------------

    def hold_output(self) -> None:
        """Withhold all output until `end_hold`: a command inside EXEC is not complete yet.

        If the connection closes first, that output is never sent.
        """
        self._holds += 1

    def end_hold(self) -> None:
        """End one `hold_output`."""
        self._holds -= 1
        self.release_output(self._ordered_message)

    def release_output(self, message: int) -> None:
        self._ordered_message = max(self._ordered_message, message)
        if self.awaited_message <= message:
            self.awaited_message = 0
        withheld, count = self._withheld, 0
        while (
            count < len(withheld)
            and withheld[count][0] <= self._ordered_message
            and withheld[count][1] <= self._acknowledged_report
        ):
            count += 1
        if count and not self._holds:
            data = b"".join([output for _, _, output in withheld[:count]])
            del withheld[:count]
            self._withheld_bytes -= len(data)
            self._send(data)
            if self.closing:
                self._close_if_answered()

    def release_confirmations(self, report: int) -> None:
        self._acknowledged_report = max(self._acknowledged_report, report)
        if self.awaited_report <= report:
            self.awaited_report = 0
        self.release_output(self._ordered_message)

    # --- streamed replies --------------------------------------------------------------------

    def _begin_long(self) -> None:
        """Send the replies before the first streamed reply, and start it unless one is active."""
        if self._streamed.current is not None:
            return
        before = self._streamed.begin(self.replies)
        if before:
            self._write(b"".join(before))
        self.node.long_replies.add(self)

    def send_some(self) -> bool:
        streamed = self._streamed
        long = streamed.current
        if long is None or self._transport.is_closing():
            return False
        if long.looks_up and not long.is_computed and self.node.is_ahead():
            return True
        if long.looks_up and not long.is_computed and streamed.reads_old_keyspace():
            long.end_with(TryAgain())
        data, has_more = streamed.next_slice(long)
        self._streamed_bytes += len(data)
        if data:
            self._write(data)
        if streamed.is_broken:  # a client would take an array that ends in errors for complete
            self.close_now()
            return False
        if not has_more:
            self._long_sent()
        elif streamed.probe is not None:
            self.node.runtime.prefetch(streamed.probe, partial(self.node.long_replies.add, self))
            return False
        elif self._reads_slowly and not self._is_backlog_high():
            streamed.is_stalled = True
            self._update_reading()
        return has_more and not streamed.is_stalled

    def _is_backlog_high(self) -> bool:
        """Return whether to produce replies although the client does not read them.

        It may read only once it has sent everything, so either its input or its replies must be
        buffered. Letting the smaller one grow takes at most twice the memory of the better choice.
        """
        bytes_max = max(self._encoded_bytes(), CHUNK_BYTES)
        return self._backlog.size > min(bytes_max, self.node.input_limit_bytes // 4)

    def _long_sent(self) -> None:
        self.node.slow_calls.record_streamed(self, self._streamed_bytes)
        self._streamed_bytes = 0
        self._streamed.finish(self.replies)
        self.send_replies()
        if self.closing:
            self._close_if_answered()
        if self._state == STREAMING and not self._streamed.is_pending:
            self.node.call_soon(self._resume_after_long)

    def _resume_after_long(self) -> None:
        if self._state == STREAMING:
            self.resume()

    # --- limits ------------------------------------------------------------------------------

    @property
    def output_limit(self) -> BufferLimit:
        node = self.node
        return node.output_limit if self.subscriptions is None else node.subscriber_limit

    def output_bytes(self) -> int:
        long = self._streamed.current
        return self._encoded_bytes() + (0 if long is None else long.bytes_left)

    def _encoded_bytes(self) -> int:
        if self._is_lost:
            return 0
        size = self._withheld_bytes + int(self._transport.get_write_buffer_size())
        if self._streamed.is_stalled:  # messages pile up behind it
            size += sum([len(each) for each in self.replies if isinstance(each, bytes)])
        return size

    def check_output(self) -> None:
        if self.is_aborted:
            return
        limit = self.output_limit
        size = self.output_bytes()
        if size:
            self.node.stats.samples.output_buffer.note(size)
        if 0 < limit.hard < size or (self._reads_slowly and self._must_log_in()):
            self.node.stats.output_limit_closes += 1
            self.abort()
        elif not limit.soft or size <= limit.soft:
            self._over_soft_since = 0.0
        elif not self._over_soft_since:
            self._over_soft_since = time.monotonic()
            self._has_stopped_reading = False
        elif time.monotonic() - self._over_soft_since > limit.seconds:
            self.node.stats.output_limit_closes += 1
            self.abort()
        if size:
            self.node.client_memory.update(self)

    def _must_log_in(self) -> bool:
        return (
            not (self.authenticated or self._was_authenticated)
            and self.node.users.requires_password
        )
