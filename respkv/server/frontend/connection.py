"""A client connection: takes the socket's events, and moves requests through its parts.

    socket -> Inbox -> Stretch -> Gates -> Dispatcher -> router -> batch or read round -> Output
                ^                   |
                '------ Wait -------'

1. Requests run only from the event loop: when input arrives, or when the inbox is READY.
2. A connection runs one chunk of its input in a turn, so that other clients are served in between.
3. What has arrived runs even if the client closes, unless the reason of a wait says otherwise.
4. Only the transport and an open inbox refer to this object. The replicas and the node's services
   know the session, which may outlive it.
"""

import asyncio
from typing import Final

from respkv.data.wire.run import Run
from respkv.replication.replica.client import UNDATED
from respkv.replication.replica.outages import STALL_MS
from respkv.server.frontend.client_session import ClientSession
from respkv.server.frontend.dispatch import Dispatcher
from respkv.server.frontend.gates.gates import Gates
from respkv.server.frontend.gates.replies import without_reads
from respkv.server.frontend.output import COUNTED_BYTES_MIN
from respkv.server.frontend.stretch import Stretch
from respkv.server.network.tls.certificates import peer_names
from respkv.server.node.clients.client_socket import OPEN, PEER_CLOSED
from respkv.server.node.clients.login import UNKNOWN
from respkv.server.node.clients.stalls import FULL_SOCKET_BYTES_MIN
from respkv.server.node.node import Node
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.inbox import CLOSED, IDLE
from respkv.server.node.waiting.query_buffer import CHUNK_BYTES

UNANSWERED_BYTES_MAX: Final = 4 << 20  # of requests, after which the next ones await their replies
COMMAND_BYTES_MAX: Final = 1 << 30  # unless client-query-buffer-limit is higher
BURST_BYTES_MIN: Final = 512  # shorter input takes about as long to read as to run


class Connection:
    """Implements `asyncio.Protocol` by duck typing."""

    def __init__(self, node: Node, session: ClientSession | None = None) -> None:
        self.session = session = session or ClientSession(node)
        self.accepted_from: object = None  # set by `SocketAcceptor`
        self._node = node
        self._inbox = session.inbox
        self._stretch = Stretch(session)
        self._gates = Gates(session)
        self._dispatcher = Dispatcher(session)
        self._unanswered_bytes = 0  # at most
        self._is_counted = False  # as having left

    # --- the socket's events -----------------------------------------------------------------

    def connection_made(self, transport: asyncio.Transport) -> None:
        """Accept a new client, or send the reason for refusing it and close."""
        node, session, socket = self._node, self.session, self.session.socket
        socket.open(transport, self.accepted_from)
        session.output.open()
        session.reset_authentication()  # not earlier: a password may be set during a TLS handshake
        refusal = node.accept_client(session, socket.is_local)
        if refusal:
            transport.write(b"-" + refusal + b"\r\n")
            session.stop_requests()
            transport.close()
            return
        field = node.config["tls-auth-clients-user"]
        if (
            socket.is_tls
            and not session.login.is_peer_only
            and (names := peer_names(transport, field))
        ):
            node.users.log_in_by_certificate(session, names)
        self._inbox.on_ready = self._resume
        node.runtime.notice_stall()
        if since_ms := node.stalls.queued_since_ms:
            socket.note_stall(since_ms, True)
            if socket.is_tls:  # it may have read requests with the end of its handshake
                socket.note_unread(since_ms, True)
                node.call_soon(socket.check_unread)

    def data_received(self, data: bytes) -> None:
        """Run the requests, or keep them in the inbox behind earlier ones."""
        node, inbox, session = self._node, self._inbox, self.session
        if inbox.state == CLOSED:
            return
        if session.pops is not None:
            session.confirm_pops()
        node.stats.input_bytes += len(data)
        node.stats.socket_reads += 1
        session.activity.input_bytes += len(data)
        session.activity.last_input = node.turn_time
        arrived_ms = self._date_input(len(data)) if node.has_peers else UNDATED
        if inbox.state == IDLE and (len(data) <= CHUNK_BYTES or inbox.parser.in_long_argument):
            node.runtime.begin_input(session)
            try:
                self._run(data, arrived_ms)
            except BaseException:
                session.abort()
                raise
            finally:
                node.runtime.end_input()
        else:
            inbox.add(data, arrived_ms)
            session.note_input()
            self._check_input()
            session.update_reading()

    def pause_writing(self) -> None:
        """Note that the client reads too slowly: the write buffer is above its high-water mark."""
        self.session.output.pause()

    def resume_writing(self) -> None:
        """Note that the write buffer has drained."""
        self.session.output.resume(self.session)

    def eof_received(self) -> bool:
        """Handle a half-close. Return True to stay open until all requests are answered."""
        session, inbox = self.session, self._inbox
        self._note_leaving()
        session.send_replies()
        is_cancelled = session.is_cancelled_by_close
        self._node.end_blocking(session)
        if is_cancelled and session.awaits_receipt():  # of an earlier pop of the pipeline
            session.close_cancelled()
            return True
        if is_cancelled or inbox.state == CLOSED:
            session.stop_requests()
            return not (is_cancelled or session.is_answered)
        wait = inbox.wait
        if inbox.has_requests or (wait is not None and wait.reason.on_close == reasons.RUN):
            inbox.end_input()
        elif session.is_answered:
            return False
        elif wait is None and self._may_take_back():
            inbox.end_input()
        else:
            session.quit()
        return True

    def connection_lost(self, error: Exception | None) -> None:
        """Drop the output. A client that closes without reading its replies ends like this."""
        session, inbox = self.session, self._inbox
        session.socket.mark_lost()
        if session.pops is not None:
            session.end_pops()
        self._note_leaving()
        session.output.discard(session)
        self._node.end_blocking(session)
        is_writing = inbox.wait is not None and inbox.wait.reason.writes  # a drain must find it
        if is_writing or (
            inbox.state != CLOSED and inbox.has_requests and not session.is_cancelled_by_close
        ):
            inbox.end_input()
        else:
            session.release()

    def _note_leaving(self) -> None:
        session = self.session
        if not self._is_counted:
            self._is_counted = True
            self._node.connection_groups.note_left(session)
        session.socket.advance(PEER_CLOSED)

    # --- running requests --------------------------------------------------------------------

    def _resume(self) -> None:
        session, inbox, wait = self.session, self._inbox, self._inbox.wait
        try:
            if session.has_given_up():
                session.close_cancelled()
            elif inbox.runs or inbox.parser.held or inbox.parser.error or not inbox.backlog.size:
                self._run(b"", session.arrived_ms)
            else:
                data, arrived_ms = inbox.backlog.pop_chunk()
                self._run(data, arrived_ms)
        except BaseException:
            session.abort()
            raise
        finally:
            if wait is not None:
                wait.release()
        session.update_reading()

    def _run(self, data: bytes, arrived_ms: int) -> None:
        """Dispatch the parsed requests, or else those of `data`, and send the ready replies."""
        node, inbox, session, runtime = self._node, self._inbox, self.session, self._node.runtime
        runtime.current_client = session
        inbox.begin_dispatch()
        self._dispatcher.begin_input()
        parsed_bytes = self._parse(data, arrived_ms) if len(data) else 0
        runs = inbox.runs
        self._dispatch()
        while inbox.parser.held and inbox.wait is None and inbox.state != CLOSED:
            parsed_bytes += self._parse(b"", arrived_ms)  # the last command may have been AUTH
            self._dispatch()
        self._unanswered_bytes += parsed_bytes
        if self._unanswered_bytes >= BURST_BYTES_MIN:
            self._count_input(parsed_bytes)
        if parsed_bytes != len(data) or session.multi.queued_bytes >= COUNTED_BYTES_MIN:
            self._check_input()
        inbox.end_dispatch()
        session.note_input()
        runtime.current_client = None
        if inbox.parser.error is not None or inbox.is_ending:
            self._close_if_done()
        is_in_flight = not node.router.is_idle(session)
        if is_in_flight or inbox.wait is not None or session.output.streamed.is_pending:
            self._start_timer(runs)
        if not session.replies:
            return
        if inbox.wait is None and is_in_flight:
            runtime.input_partly_answered(session)
        else:
            runtime.input_answered(session)

    def _start_timer(self, runs: list[Run]) -> None:
        session, timer, runtime = self.session, self._inbox.timer, self._node.runtime
        if not runs or session.blocked is not None or session.output.muted:
            return
        if not timer.is_running:
            now_ms = runtime.fast_monotonic_ms()
            timer.start(now_ms, runtime.clients_work_ms, session.input_serial, runs)
        elif timer.input_serial != session.input_serial:
            timer.later_runs = timer.later_runs or runs

    def _parse(self, data: bytes, arrived_ms: int) -> int:
        """Parse the next input, and return the size of the requests that it completes."""
        node, session, parser = self._node, self.session, self._inbox.parser
        node.runtime.inputs = session.input_serial = node.runtime.inputs + 1
        session.login.acl_state = UNKNOWN
        is_idle = node.router.is_idle(session)
        if is_idle:
            session.submitted_bytes = self._unanswered_bytes = 0
            if self._inbox.timer.is_running and not (
                session.replies or session.output.streamed.is_pending
            ):
                self._inbox.timer.stop()  # the last reply was muted
        parser.bulk_bytes_max = node.bulk_bytes_max
        size = parser.buffered_bytes + len(data)
        session.arrived_ms = self._inbox.parse(data, arrived_ms)
        self._gates.begin_input(is_idle)
        size -= parser.buffered_bytes
        if size >= node.large_request_bytes and session.login.authenticated:
            self._dispatcher.record_large_requests()
        return size

    def _dispatch(self) -> None:
        inbox, session, stretch = self._inbox, self.session, self._stretch
        if session.socket.is_lost and session.transaction is None:
            inbox.put_first(without_reads(inbox.take(len(inbox.runs))))
        if not inbox.runs or self._gates.prepare() is not None:
            return
        while inbox.runs and inbox.wait is None:
            stretch.take()
            if self._gates.check(stretch) is None:
                self._dispatcher.run(stretch)
            else:
                inbox.put_back_runs(stretch.runs)
            stretch.clear()

    def _close_if_done(self) -> None:
        session, inbox, error = self.session, self._inbox, self._inbox.parser.error
        if inbox.state == CLOSED or inbox.runs or inbox.wait is not None:
            return
        if error is not None:
            self._node.router.answer(session, error)
            session.mark_killed(b"it broke the protocol")
            if inbox.parser.is_over_limit:
                limit = self._node.bulk_bytes_max
                self._node.log_limit(session.label, f"proto-max-bulk-len ({limit} bytes)")
        elif inbox.state != IDLE:
            return
        elif session.socket.state == OPEN and session.has_more_input():
            return  # after a late write, all that the client has sent so far gets its error
        elif self._may_take_back():
            session.when_answered(inbox.end_input)
            return
        session.quit()

    def _may_take_back(self) -> bool:
        """Return whether an undo may yet return the last call of a closed client to the inbox."""
        session = self.session
        is_script = session.last_command.startswith(("eval", "fcall", "exec"))
        return is_script and session.has_closed and not self._node.router.is_idle(session)

    # --- measuring the input -----------------------------------------------------------------

    def _count_input(self, parsed_bytes: int) -> None:
        node, inbox, session = self._node, self._inbox, self.session
        if parsed_bytes >= BURST_BYTES_MIN and not node.router.is_idle(session):
            node.admission.note_burst(min(parsed_bytes, CHUNK_BYTES))
        if parsed_bytes >= COUNTED_BYTES_MIN:
            session.submitted_bytes += parsed_bytes
            node.client_memory.update(session)
            if node.client_memory.is_tight:
                self._unanswered_bytes = UNANSWERED_BYTES_MAX
        if self._unanswered_bytes >= UNANSWERED_BYTES_MAX and inbox.wait is None:
            self._unanswered_bytes = 0
            if inbox.state != CLOSED and not node.router.is_idle(session):
                session.await_replies(reasons.REPLIES)

    def _check_input(self) -> None:
        """Close the client if its unprocessed input exceeds client-query-buffer-limit."""
        node, inbox, session = self._node, self._inbox, self.session
        size, limit = inbox.unparsed_bytes(), node.input_limit_bytes
        node.stats.samples.input_buffer.note(size)
        # As in Valkey, a transaction's queue counts, and a command's complete arguments do not.
        counted = size - inbox.parser.parsed_bytes + session.multi.queued_bytes
        if counted > limit or size > max(limit, COMMAND_BYTES_MAX):
            node.stats.input_limit_closes += 1
            node.log_limit(session.label, f"client-query-buffer-limit ({limit} bytes)")
            session.mark_killed(b"its input is over client-query-buffer-limit")
            session.abort()
        else:
            node.client_memory.update(session)

    def _date_input(self, size: int) -> int:
        """Return when the bytes that were just read have arrived, at the earliest."""
        node, inbox, socket = self._node, self._inbox, self.session.socket
        awake_ms = node.runtime.awake_ms
        if node.runtime.fast_monotonic_ms() - awake_ms >= STALL_MS:
            node.check_stall()
            socket.note_unread(awake_ms, node.stalls.queued_since_ms != 0)
        arrived_ms = socket.unread_ms
        if not arrived_ms:
            return awake_ms
        if socket.may_hide_close and size >= FULL_SOCKET_BYTES_MIN and inbox.state == IDLE:
            node.runtime.run_waits(node.stalls.reading_ahead(self.session))
        socket.count_unread(size)
        if inbox.pending(reasons.READ_AHEAD) is None:
            socket.check_unread()
        elif not node.stalls.count_read_ahead(size):
            inbox.end_wait(reasons.READ_AHEAD)
        return arrived_ms
