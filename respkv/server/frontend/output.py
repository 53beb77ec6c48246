"""A connection's replies: encoding, withholding, streaming, and the limits of its output.

1. Replies collect in `Client.replies` in the order of their commands, and are written once a turn.
2. A streamed reply is sent in slices. Later replies stay behind it, and later requests wait.
3. Output may be withheld, for a message or a report on its way between nodes, or by a `hold`.
4. The reader is FLOWING, or SLOW while the transport's buffer is above its high-water mark. Large
   replies then wait for it. If it takes nothing for a second and has an output limit, it is STOPPED:
   its requests run until that limit closes it, as in Redis. After the idle timeout it is TIMED_OUT:
   its requests run while the clients' budget has room.

The methods take the session as an argument, because storing it would make a reference cycle.
"""

import time
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from respkv.base.buffers import concatenate
from respkv.base.config import BufferLimit
from respkv.base.errors import StillIndexing, TryAgain
from respkv.base.system import system
from respkv.data.wire.reply import (
    Reply,
    Several,
    encode_into,
    from_table,
    is_error,
    write_short,
)
from respkv.data.wire.streamed_reply import Encoded, StreamedReply, is_long
from respkv.server.frontend.buffers.streamed_output import StreamedOutput, is_too_large_to_join
from respkv.server.network.socket_writer import SocketWriter
from respkv.server.node.clients.client_socket import ClientSocket
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.query_buffer import CHUNK_BYTES

COUNTED_BYTES_MIN: Final = (
    16 << 10
)  # less input or output does not count as memory while it is in flight
# A reply in more pieces is joined at once: the final join needs 80 bytes of memory for each piece.
PIECES_MAX: Final = 64
_BEFORE_LOGIN: Final = "the output buffer limit of a client that has not logged in"

UNREAD_BYTES_MAX: Final = 4 << 20  # with more unsent output, further reads wait
LOW_WATER_BYTES: Final = 16 << 10  # the transport of a slow reader buffers at least this much
SPARED_SECONDS: Final = 10  # without progress, which the kernel's buffers may hide

FLOWING: Final = 0
SLOW: Final = 1
STOPPED: Final = 2
TIMED_OUT: Final = 3


class Output:
    """The part of a connection that sends replies."""

    def __init__(self, node: Node, socket: ClientSocket) -> None:
        self._node = node
        self._socket = socket
        self._on_answered: Callable[[], None] | None = None
        self.muted = False  # CLIENT REPLY OFF
        self.mute_next = 0  # CLIENT REPLY SKIP
        self._writer: SocketWriter | None = None
        # Output that waits for the end of all holds, for the leader to order its message, and for
        # the peers to acknowledge its report of subscriptions.
        self._withheld: list[tuple[int, int, bytes]] = []
        self._withheld_bytes = 0
        self._holds = 0  # see `hold`
        self._ordered_message = 0  # the client's last message that the leader has ordered
        self._acknowledged_report = 0
        self._reader = FLOWING
        self._drained_bytes = 0  # that had left this host at the last `check_reader`
        self._unread_streamed_bytes = 0  # of a streamed reply that the client has stopped reading
        self.streamed = StreamedOutput(node)
        self._streamed_bytes = 0  # sent so far, of the current streamed reply
        self._over_soft_since = 0.0  # when the output exceeded the soft limit; 0 while below it
        self.sent_bytes = 0  # passed to the transport
        self._dropped_bytes = 0  # since the socket was lost; pacing still measures them
        self._has_write_replies = False  # may be among the unread output
        self._spared_seconds = 0  # that are left; see `is_spared`

    def open(self) -> None:
        """Begin to write to the socket."""
        self._writer = SocketWriter(self._socket.transport, is_only_writer=True)

    def end(self) -> bool:
        """Send EOF; return False if the client has reset the connection."""
        self._writer = None
        try:
            if not (self._socket.is_lost or self._socket.transport.is_closing()):
                self._socket.transport.write_eof()
        except OSError:
            return False
        return True

    def send_kill_notice(self, session: Session) -> None:
        """Write any notice as the last output, unless that would put it inside a reply."""
        notice, session.kill_notice = session.kill_notice, b""
        is_open = self._writer is not None and not self._socket.transport.is_closing()
        if notice and is_open and not (self.streamed.is_midway or self._withheld):
            self._socket.transport.write(notice)

    def discard(self, session: Session) -> None:
        """Drop all output, because the socket is lost."""
        assert self._socket.is_lost
        session.replies.clear()
        self._withheld.clear()
        self._withheld_bytes = 0
        self.streamed.discard(session)
        self.resume(session)
        session.inbox.end_wait(reasons.STREAMING)

    def close(self, session: Session) -> None:
        """Like `discard`, and wait for no reply: a cancelled call gets none."""
        self._on_answered = None
        self.discard(session)

    @property
    def produced_bytes(self) -> int:
        """All output so far, apart from the rest of a streamed reply."""
        return self.sent_bytes + self._withheld_bytes + self._dropped_bytes

    def written_bytes(self) -> int:
        """Return the output that the kernel has taken. A lost transport no longer tells it exactly."""
        if self._socket.is_lost:
            return self.sent_bytes - (LOW_WATER_BYTES if self.reads_slowly else 0)
        return self.sent_bytes - int(self._socket.transport.get_write_buffer_size())

    def has_pending(self, session: Session) -> bool:
        """Return whether output is withheld, or is still being produced."""
        is_held = self._holds > 0 or session.awaited_message != 0 or session.awaited_report != 0
        return is_held or self.streamed.is_pending

    def when_answered(self, session: Session, call: Callable[[], None]) -> None:
        """See `Session.when_answered`."""
        self._on_answered = call
        self._check_answered(session)

    def _check_answered(self, session: Session) -> None:
        call = self._on_answered
        if call is not None and self._node.router.is_idle(session):
            self._on_answered = None
            call()

    def close_if_answered(self, session: Session) -> None:
        """Close right after the last reply, rather than at the node's next tick."""
        self._node.call_soon(partial(self._node.close_if_answered, session))

    # --- replies -----------------------------------------------------------------------------

    def reply(self, session: Session, reply: Reply) -> None:
        """Append one reply, unless CLIENT REPLY suppresses it."""
        if self._appends_from_table(session, reply):
            return
        if is_error(reply):
            if isinstance(reply, StillIndexing) and self._node.search.retries(session, reply.argv):
                self._node.client_totals.mark(session)
                return
            session.count_error(reply)
        if self.muted or self.mute_next:
            self.mute_next = max(0, self.mute_next - 1)
            session.keep_replies()
            if not isinstance(reply, Several):  # subscription confirmations are never muted
                return
        if is_long(reply):
            self._append(session, StreamedReply(reply, session.resp))
            return
        out: list[Any] = session.replies
        before = len(out)
        encode_into(reply, session.resp, out)
        if len(out) > before + PIECES_MAX:
            out[before:] = [b"".join(out[before:])]

    def reply_all(self, session: Session, replies: list[Reply]) -> None:
        """Append the replies to a run of commands. Adjacent short ones become one piece."""
        if len(replies) == 1 and self._appends_from_table(session, replies[0]):
            return
        short = self._node.short_replies
        short.truncate(0)  # an exception may have left another client's replies
        for reply in replies:
            if self.muted or self.mute_next or not write_short(reply, session.resp, short):
                self._end_piece(session)
                self.reply(session, reply)
            elif len(short) >= CHUNK_BYTES:  # the buffer never shrinks
                self._end_piece(session)
        self._end_piece(session)

    def _appends_from_table(self, session: Session, reply: Reply) -> bool:
        piece = from_table(reply, session.resp)
        if self.muted or self.mute_next or not len(piece):
            return False
        session.replies.append(piece)
        return True

    def _end_piece(self, session: Session) -> None:
        short = self._node.short_replies
        if len(short):
            session.replies.append(short.getvalue())
            short.truncate(0)

    def append_encoded(self, session: Session, replies: list[Encoded]) -> None:
        """Append replies that the cluster router has already encoded and counted."""
        for reply in replies:
            if self.mute_next:
                self.mute_next -= 1
            elif not self.muted:
                self._append(session, reply)

    def _append(self, session: Session, reply: Encoded) -> None:
        if self._socket.is_lost:
            return  # a streamed reply would never end, and may keep record files from deletion
        session.replies.append(reply)
        if isinstance(reply, StreamedReply):
            self.streamed.note_queued()
            pipeline = session.pipeline
            if reply.looks_up or pipeline is None or not pipeline.is_short:
                session.inbox.interrupt()

    def send_replies(self, session: Session) -> None:
        """Write `replies` to the socket, and enforce the output buffer limit."""
        if self._on_answered is not None:
            self._check_answered(session)
        if session.pipeline is not None:
            session.keep_replies()
        if self.streamed.is_pending:
            self._begin_long(session)
            return
        if session.inbox.timer.is_running:
            self._check_timer(session)
        if not session.replies:
            return
        replies: list[Any] = session.replies
        if self._socket.is_lost:  # a streamed reply would never end, and later requests never run
            self._dropped_bytes += sum([len(each) for each in replies if isinstance(each, bytes)])
            replies.clear()
            return
        if is_too_large_to_join(replies) and not self.limit_of(session).hard:
            self.streamed.note_queued()
            self._begin_long(session)
            return
        data = concatenate(replies)
        session.replies.clear()
        self._write(session, data)

    def _check_timer(self, session: Session) -> None:
        """Stop the timer at the last reply. If input keeps coming, it runs from reply to reply."""
        node, inbox, timer = self._node, session.inbox, session.inbox.timer
        wait = inbox.wait
        is_waiting = wait is not None and (wait.is_pending or len(inbox.runs) > 0)
        is_done = not is_waiting and node.router.is_idle(session)
        if not is_done and (timer.input_serial == session.input_serial or not session.replies):
            return
        now_ms = node.runtime.fast_monotonic_ms()
        duration_ms = now_ms - timer.began_ms
        if duration_ms >= node.runtime.slow_request_ms and node.stats.samples_request(
            now_ms, duration_ms
        ):
            node.slow_calls.record_timed(session)
        if is_done:
            timer.stop()
        else:
            runs = timer.later_runs or timer.runs
            timer.stop()
            timer.start(now_ms, node.runtime.clients_work_ms, session.input_serial, runs)

    def _write(self, session: Session, data: bytes) -> None:
        if session.awaited_message or session.awaited_report or self._holds:
            self._withheld.append((session.awaited_message, session.awaited_report, data))
            self._withheld_bytes += len(data)
            self._node.client_totals.mark(session)
            if self._withheld_bytes >= COUNTED_BYTES_MIN:
                self.check_limits(session)
        else:
            self._send(session, data)

    def _send(self, session: Session, data: bytes) -> None:
        if self._socket.is_lost:
            return
        if self._writer is None or self._node.runtime.has_failed or not self._writer.send(data):
            return
        self.sent_bytes += len(data)
        self._node.stats.output_bytes += len(data)
        self._node.stats.socket_writes += 1
        if not self._writer.has_sent_all:
            self._node.client_totals.mark(session)
        if self.reads_slowly or self._node.limits_output or session.subscriptions is not None:
            self.check_limits(session)

    # --- withheld output ---------------------------------------------------------------------

    def hold(self) -> None:
        """Withhold all output until `end_hold`: a command inside EXEC is not complete yet.

        If the connection closes first, that output is never sent.
        """
        self._holds += 1

    def end_hold(self, session: Session) -> None:
        """End one `hold`."""
        assert self._holds > 0
        self._holds -= 1
        self.release(session, 0, 0)

    def release(self, session: Session, message: int, report: int) -> None:
        """Send what was withheld until the leader had this message, or the peers this report."""
        self._acknowledged_report = max(self._acknowledged_report, report)
        if session.awaited_report <= report:
            session.awaited_report = 0
        self._ordered_message = max(self._ordered_message, message)
        if session.awaited_message <= message:
            session.awaited_message = 0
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
            self._send(session, data)
            if session.closing:
                self.close_if_answered(session)

    # --- streamed replies --------------------------------------------------------------------

    def _begin_long(self, session: Session) -> None:
        """Send the replies before the first streamed reply, and start it unless one is active."""
        if self.streamed.current is not None:
            return
        self._node.client_totals.mark(session)
        before = self.streamed.begin(session.replies)
        if before:
            self._write(session, b"".join(before))
        self._node.long_replies.add(session)

    def send_some(self, session: Session) -> bool:
        """See `Session.send_some`."""
        streamed = self.streamed
        long = streamed.current
        if long is None or self._socket.transport.is_closing():
            return False
        if long.looks_up and not long.is_computed and self._node.is_ahead():
            return True
        if long.looks_up and not long.is_computed and streamed.reads_old_keyspace():
            long.end_with(TryAgain())
        data, has_more = streamed.next_slice(session, long)
        self._streamed_bytes += len(data)
        if session.library.wants_kill_notice and not streamed.is_midway:
            self.check_limits(session)  # while the notice can still take the reply's place
        streamed.is_midway = has_more and (streamed.is_midway or len(data) > 0)
        if data:
            self._write(session, data)
        if streamed.is_broken:  # a client would take an array that ends in errors for complete
            session.close_now()
            return False
        if not has_more:
            self._long_sent(session)
        elif streamed.probe is not None:
            self._node.runtime.prefetch(
                streamed.probe, partial(self._node.long_replies.add, session)
            )
            return False
        elif self.awaits_reader(session):
            streamed.is_stalled = True
        return has_more and not streamed.is_stalled

    def _long_sent(self, session: Session) -> None:
        self._node.slow_calls.record_streamed(session, self._streamed_bytes)
        self._streamed_bytes = 0
        self.streamed.finish(session.replies)
        self.send_replies(session)
        if session.closing:
            self.close_if_answered(session)
        if not self.streamed.is_pending:
            session.inbox.end_wait(reasons.STREAMING)

    # --- slow readers ------------------------------------------------------------------------

    @property
    def reads_slowly(self) -> bool:
        """Whether the transport's write buffer is above its high-water mark."""
        return self._reader != FLOWING

    def pause(self) -> None:
        """Record that the write buffer has filled."""
        self._reader = SLOW

    def resume(self, session: Session) -> None:
        """Record that the write buffer has drained."""
        self._reader, self._unread_streamed_bytes = FLOWING, 0
        self.produce_more(session)

    def produce_more(self, session: Session) -> None:
        """Produce the replies that have waited for the reader."""
        if self.streamed.is_stalled:
            self.streamed.is_stalled = False
            self._node.long_replies.add(session)
        session.inbox.end_wait(reasons.READER)

    def awaits_reader(self, session: Session) -> bool:
        """Return whether further replies should wait until the client reads.

        It may read only once it has sent everything, so either its input or its replies must be
        buffered. Letting the smaller one grow takes at most twice the memory of the better choice.
        """
        if self._reader == FLOWING:
            return False
        bytes_max = max(self._encoded_bytes(session), CHUNK_BYTES)
        return session.inbox.backlog.size <= min(bytes_max, self._node.input_limit_bytes // 4)

    def is_full(self, session: Session) -> bool:
        """Return whether so much is unread that requests with large replies must wait."""
        limit = 0 if self._node.client_memory.avoids_evictions else UNREAD_BYTES_MAX
        is_paced = self._reader == SLOW or (
            self._reader == TIMED_OUT and self._node.client_memory.is_tight
        )
        return is_paced and self.awaits_reader(session) and self.size(session) > limit

    def note_write(self, session: Session) -> None:
        """Record that writes are dispatched. A client that outruns its own reading is not spared."""
        self._has_write_replies = True
        is_paced = self._reader == FLOWING or self.size(session) <= UNREAD_BYTES_MAX
        self._spared_seconds = SPARED_SECONDS if is_paced else 0

    def is_spared(self, session: Session) -> bool:
        """Return whether the client is reading the replies to its writes, which it cannot repeat."""
        return self._spared_seconds > 0 and self.reads_slowly and session.subscriptions is None

    def end_pacing(self, session: Session) -> bool:
        """Let the requests run that wait for a reader of writes' replies; return whether any did.

        Such replies may be the only copy of popped jobs. Others are not worth their memory.
        """
        wait = session.inbox.pending(reasons.READER)
        if wait is None or not self._has_write_replies or self._reader == TIMED_OUT:
            return False
        self._reader = TIMED_OUT
        wait.end()
        return True

    def check_reader(self, session: Session) -> None:
        """Note whether a slow reader has advanced. Called once a second."""
        if self._reader == FLOWING or self._socket.is_lost:
            if self._has_write_replies and self._node.router.is_idle(session):
                self._has_write_replies = self.has_pending(session)
                self._spared_seconds = SPARED_SECONDS * self._has_write_replies
            return
        drained = self.written_bytes()
        drained -= system.unsent_bytes(self._socket.fd())  # the kernel may hold megabytes
        has_advanced = drained != self._drained_bytes
        self._spared_seconds = (
            SPARED_SECONDS * self._has_write_replies if has_advanced else self._spared_seconds - 1
        )
        if has_advanced:
            self._drained_bytes, session.activity.last_waited = drained, self._node.turn_time
        elif self.streamed.current is not None:
            self._unread_streamed_bytes = self.streamed.current.held_bytes
        elif (wait := session.inbox.pending(reasons.READER)) is not None:
            limit = self.limit_of(session)
            if limit.hard or self.size(session) <= limit.soft:
                self._reader = STOPPED
                wait.end()
        self.check_limits(session)

    # --- limits ------------------------------------------------------------------------------

    def limit_of(self, session: Session) -> BufferLimit:
        """Return the client-output-buffer-limit of the client's class: normal or pubsub."""
        node = self._node
        return node.output_limit if session.subscriptions is None else node.subscriber_limit

    def held_bytes(self, session: Session) -> int:
        """Return the memory that counts towards `maxmemory-clients`."""
        return self._encoded_bytes(session) + self._unread_streamed_bytes

    def size(self, session: Session) -> int:
        """See `Session.output_bytes`."""
        long = self.streamed.current
        return self._encoded_bytes(session) + (0 if long is None else long.bytes_left)

    def _encoded_bytes(self, session: Session) -> int:
        if self._socket.is_lost:
            return 0
        size = self._withheld_bytes + int(self._socket.transport.get_write_buffer_size())
        if self.streamed.is_stalled:  # messages pile up behind it
            size += sum([len(each) for each in session.replies if isinstance(each, bytes)])
        return size

    def check_limits(self, session: Session) -> None:
        """Close the client if its output exceeds client-output-buffer-limit."""
        if self._socket.is_lost:
            return
        limit = self.limit_of(session)
        size = self.size(session)
        if size:
            self._node.stats.samples.output_buffer.note(size)
        if 0 < limit.hard < size or (self.reads_slowly and self._must_log_in(session)):
            self._node.stats.output_limit_closes += 1
            name = "the hard client-output-buffer-limit" if 0 < limit.hard < size else _BEFORE_LOGIN
            self._node.log_limit(session.label, name)
            session.mark_killed(b"its output is over the limit")
            session.abort()
        elif not limit.soft or size <= limit.soft:
            self._over_soft_since = 0.0
        elif not self._over_soft_since:
            self._over_soft_since = time.monotonic()
            self._reader = min(self._reader, SLOW)
        elif time.monotonic() - self._over_soft_since > limit.seconds:
            self._node.stats.output_limit_closes += 1
            self._node.log_limit(session.label, "the soft client-output-buffer-limit")
            session.mark_killed(b"its output is over the limit")
            session.abort()
        if size:
            self._node.client_memory.update(session)

    def _must_log_in(self, session: Session) -> bool:
        return (
            not (session.login.authenticated or session.login.was_authenticated)
            and self._node.users.requires_password
        )
