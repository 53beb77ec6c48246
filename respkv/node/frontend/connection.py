"""One client's connection: bytes in, commands to the replica, replies out once a turn."""

import asyncio
import time
from collections.abc import Callable
from typing import Any, Final

from respkv.cluster.redirect import Entrance
from respkv.config import BufferLimit
from respkv.errors import CommandError, TryAgain
from respkv.network.addresses import is_from_this_machine, keep_alive, other_end, own_end
from respkv.network.socket_writer import Outlet
from respkv.node.clients.session import UNKNOWN
from respkv.node.frontend.dispatch import Dispatcher
from respkv.node.frontend.query_buffer import CHUNK_BYTES, Backlog
from respkv.node.node import Node
from respkv.replica.apply.transaction import answer_to
from respkv.wire.reply import (
    BULK_HEADERS,
    CRLF,
    INTEGERS,
    NULL_RESP2,
    NULL_RESP3,
    OK,
    OK_RESP,
    SHORT_BULK_BYTES,
    SMALL_INTEGERS,
    Reply,
    Several,
)
from respkv.wire.request import RequestParser
from respkv.wire.run import Argv, Run, encode_command
from respkv.wire.streamed_reply import Encoded, LongReply, encode_or_begin

UNANSWERED_BYTES_MAX: Final = 4 << 20  # of one client's requests; then it is read no further
# Reasons not to read from a client: its requests wait for answers, or have still to run.
ANSWERS: Final = "answers"
BACKLOG: Final = "backlog"
ENDED_SECONDS_MAX: Final = 5  # a client that has finished sending may be gone, unnoticed


class Connection(Dispatcher):
    """An asyncio protocol (by its methods) and the session that connection commands work on."""

    def __init__(self, node: Node) -> None:
        super().__init__(node)
        self.muted = False  # CLIENT REPLY OFF
        self.mute_next = 0  # CLIENT REPLY SKIP
        self._parser = RequestParser(node.config["proto-max-bulk-len"])
        self._transport: Any = None
        self._outlet: Outlet | None = None
        self._reads_slowly = False  # too much waits in the transport
        self._long: LongReply | None = None  # being sent
        self._has_long = False  # one is being sent, or in `replies`
        self._keyspaces_replaced = 0  # the node's count when the first of them was computed
        self._waits_for_long = False  # the next requests wait for a long reply
        self._long_is_due = False  # the long reply goes on once the client has read more
        self._over_soft_since = 0.0  # when more than the soft limit began to wait; 0: it does not
        self._waiting: list[Run] | None = None  # requests behind one that waits
        self._backlog = Backlog()  # bytes that came after those
        self._unread_for: set[str] = set()  # reasons why the client is not read
        self._unanswered_bytes = 0  # at most: read since all was last seen to be answered
        self._holds_end = False  # the client's end is handled after those requests
        self._has_ended = False  # and it has come
        self._when_answered: Callable[[], None] | None = None

    # --- asyncio -----------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.Transport) -> None:
        """A client has connected: admit it, or say why not."""
        self._transport = transport
        self._outlet = Outlet(transport)
        path = transport.get_extra_info("sockname")
        is_unix = self.is_unix = isinstance(path, (str, bytes))
        peer, local = other_end(transport), own_end(transport)
        self.peer = f"{path}:0" if is_unix else f"{peer[0]}:{peer[1]}"
        self.local = f"{path}:0" if is_unix else f"{local[0]}:{local[1]}"
        self.is_tls = transport.get_extra_info("ssl_object") is not None
        if not is_unix:
            keep_alive(transport, self.node.config["tcp-keepalive"])
        self.is_local = is_unix or is_from_this_machine(peer[0])
        self._forget_login()  # only now: a password may have been set during a handshake of TLS
        refusal = self.node.admit(self, self.is_local)
        if refusal:
            transport.write(b"-" + refusal + b"\r\n")
            self.closing = True
            transport.close()

    def data_received(self, data: bytes) -> None:
        """Run the requests that have come, or keep them while earlier ones wait.

        Requests are read even if the client does not read its replies: many clients send a whole
        pipeline first.
        """
        if self.closing:
            return
        self.node.input_bytes += len(data)
        if self._waiting is None and not self._unread_for:
            if len(data) <= CHUNK_BYTES or self._parser.is_amid_long:
                self._read(data)
            else:  # an event loop might bring 32 times as much before it serves others
                self._backlog.add(data)
                self._begin_backlog()
            return
        self.last_input = self.node.turn_time
        self._backlog.add(data)
        self._check_input()

    def _check_input(self) -> None:
        """Close the client if more waits to be run than client-query-buffer-limit allows."""
        size = self._parser.buffered_bytes + self._backlog.size
        if size > self.node.config["client-query-buffer-limit"]:
            self.abort()

    def _read(self, data: bytes) -> None:
        """Parse and dispatch; replies that are there already do not wait for the log."""
        node = self.node
        runtime = node.runtime
        runtime.current_client = self
        self.users_are = UNKNOWN
        self.begin_input()
        parser = self._parser
        self.last_input = node.turn_time
        runs = parser.feed(data)
        while runs:
            for argvs, raw in runs:
                if self._waiting is not None:
                    self._waiting.append((argvs, raw))
                    continue
                self.dispatch(argvs, raw)
                if self.closing:
                    break
            if not parser.held or self.closing:
                break
            runs = parser.feed(b"")
        if parser.error is not None and not self.closing:
            self._broken_stream()
        elif parser.buffered_bytes:
            self._check_input()
        self._unanswered_bytes += len(data)
        if self._unanswered_bytes > UNANSWERED_BYTES_MAX:
            self._catch_up()
        runtime.current_client = None
        if self.replies:
            runtime.input_answered(self)

    def _catch_up(self) -> None:
        """Read no more until the commands under way have been answered."""
        self._unanswered_bytes = 0
        if self._waiting is None and not self.closing and not self.node.router.is_idle(self):
            self._stop_reading(ANSWERS)
            self.call_when_answered(lambda: self._read_on(ANSWERS))

    def _stop_reading(self, reason: str) -> None:
        """Read nothing more: the client has sent more than has been run.

        A client in a blocking call is read all the same, to notice when it leaves.
        """
        self._unread_for.add(reason)
        if not self.closing:
            self._transport.pause_reading()

    def _read_on(self, reason: str) -> None:
        self._unread_for.discard(reason)
        if not (self._unread_for or self.closing):
            self._transport.resume_reading()

    def _begin_backlog(self) -> None:
        self._stop_reading(BACKLOG)
        self.node.call_soon(self._read_backlog)

    def _read_backlog(self) -> None:
        """Run the next chunk of the backlog; other clients are served between two chunks."""
        if self._waiting is not None or self.closing:
            self._read_on(BACKLOG)
            return
        data = self._backlog.take()
        if data:
            self._read(data)
            self.node.call_soon(self._read_backlog)
            return
        self._read_on(BACKLOG)
        if self._has_ended and not self.eof_received():
            self.close_now()

    def _broken_stream(self) -> None:
        error = self._parser.error
        if error is not None and self._waiting is None:
            self.node.router.answer(self, error)
            self._close_after_replies()

    def wait(self) -> None:
        """Let this client's next requests wait until `go_on`, and the end of its input as well."""
        if self._waiting is None:
            self._waiting = []
            self._holds_end = True

    def park_when_answered(self, call: Callable[[], None]) -> None:
        """Have the next requests wait, and `call` called once all before have been answered.

        `call` has to see to `go_on`. If the client leaves, that is noticed at once.
        """
        if self._waiting is None:
            self._waiting = []
        self._when_answered = call
        self._check_answered()

    def go_on(self) -> None:
        """Run the requests that waited, up to one that waits again."""
        waiting, self._waiting = self._waiting, None
        self._holds_end = self._waits_for_long = False
        if waiting is None or self.closing:
            return
        self.begin_input()
        for position, (argvs, raw) in enumerate(waiting):
            self.dispatch(argvs, raw)
            if self.closing:
                return
            still_waiting = self.requests_waiting()
            if still_waiting is not None:
                still_waiting.extend(waiting[position + 1 :])
                return
        self._broken_stream()
        if (self._backlog.size or self._has_ended) and BACKLOG not in self._unread_for:
            self._begin_backlog()

    @property
    def is_waiting(self) -> bool:
        """Whether requests wait for `go_on`."""
        return self._waiting is not None

    @property
    def has_left(self) -> bool:
        """Whether it has finished sending, and its requests wait for too long, or for a key.

        False while a long reply is sent: a client that has only finished sending still gets it.
        """
        if not self._has_ended or self._waiting is None or self._long is not None:
            return False
        is_late = self.node.turn_time - self.last_input > ENDED_SECONDS_MAX
        return is_late or self.blocked is not None

    @property
    def is_answered(self) -> bool:
        """Whether every command of the client has been answered, and nothing is still to be sent."""
        return not self._has_long and self.node.router.is_idle(self)

    def requests_waiting(self) -> list[Run] | None:
        """Return the requests that wait for `go_on`; None when nothing does."""
        return self._waiting

    def eof_received(self) -> bool:
        """The client has finished sending; what it sent is still answered."""
        self.send_replies()
        self.node.end_blocking(self)
        if self._holds_end or BACKLOG in self._unread_for:
            self._has_ended = True
            self.last_input = self.node.turn_time
            return True
        if self.closing or self.blocked is not None or self.is_answered:
            return False
        self.node.close_when_answered(self)
        return True

    def connection_lost(self, error: Exception | None) -> None:
        """The connection is gone; what it proposed goes on without it."""
        self.closing = True
        self.replies.clear()
        long, self._long = self._long, None
        if long is not None:
            self.node.runtime.run_steps(long.giving_up())
        self._has_long = False
        self.node.forget(self)
        if self.blocked is not None:
            self.unblocked()

    def pause_writing(self) -> None:
        """The client reads more slowly than it is answered."""
        self._reads_slowly = True

    def resume_writing(self) -> None:
        """The client has caught up."""
        if self._reads_slowly:
            self._reads_slowly = False
            if self._long_is_due:
                self._long_is_due = False
                self.node.long_replies.add(self)

    # --- replies -----------------------------------------------------------------------------

    def reply(self, reply: Reply) -> None:
        """Append one reply, unless the client asked for none."""
        if type(reply) is not bytes and isinstance(reply, CommandError):
            self.node.count_error(reply)
        if self.muted or self.mute_next:
            self.mute_next = max(0, self.mute_next - 1)
            if not isinstance(reply, Several):  # confirmations are pushes
                return
        self._append(encode_or_begin(reply, self.resp))

    def reply_all(self, replies: list[Reply]) -> None:
        """Append the replies to a run of commands, the most frequent kinds flat."""
        if self.muted or self.mute_next:
            for reply in replies:
                self.reply(reply)
            return
        out = self.replies
        for reply in replies:
            if type(reply) is bytes and len(reply) < SHORT_BULK_BYTES:
                out += (BULK_HEADERS[len(reply)], reply, CRLF)
            elif reply is OK:
                out.append(OK_RESP)
            elif type(reply) is int:
                small = 0 <= reply < SMALL_INTEGERS
                out.append(INTEGERS[reply] if small else b":%d\r\n" % reply)
            elif reply is None:
                out.append(NULL_RESP2 if self.resp == 2 else NULL_RESP3)
            elif type(reply) is list or type(reply) is str:
                self._append(encode_or_begin(reply, self.resp))
            else:
                self.reply(reply)

    def take_encoded(self, replies: list[Encoded]) -> None:
        """Append replies that are encoded and counted already (cluster mode)."""
        for reply in replies:
            if self.mute_next:
                self.mute_next -= 1
            elif not self.muted:
                self._append(reply)

    def _append(self, reply: Encoded) -> None:
        self.replies.append(reply)
        if type(reply) is not bytes:
            if not self._has_long:
                self._keyspaces_replaced = self.node.keyspaces_replaced()
            self._has_long = True
            if self._waiting is None:  # further replies would pile up behind it
                self.wait()
                self._waits_for_long = True

    def count_error(self, error: CommandError) -> None:
        """Count an error inside the reply to a transaction."""
        self.node.count_error(error)

    def send_replies(self) -> None:
        """Write what is in `replies`; a client that lets too much wait is closed."""
        if self._when_answered is not None:
            self._check_answered()
        if self._has_long:
            self._begin_long()
            return
        if not self.replies:
            return
        replies: list[Any] = self.replies
        data = replies[0] if len(replies) == 1 else b"".join(replies)
        self.replies.clear()
        self._write(data)

    def _write(self, data: bytes) -> None:
        if self._outlet is None or not self._outlet.send(data):
            return
        self.node.output_bytes += len(data)
        if self._reads_slowly or self.output_limit.hard:
            self.check_output()

    @property
    def output_limit(self) -> BufferLimit:
        """How much may wait for the client to read it."""
        node = self.node
        return node.output_limit if self.subscriptions is None else node.subscriber_limit

    def _begin_long(self) -> None:
        """Send the replies up to the first long one, and begin that, unless one is under way."""
        if self._long is not None:
            return
        before: Any = []
        for reply in self.replies:
            if isinstance(reply, LongReply):
                self._long = reply
                break
            before.append(reply)
        del self.replies[: len(before) + 1]
        if before:
            self._write(b"".join(before))
        self.node.long_replies.add(self)

    def send_some(self) -> bool:
        """Send more of the long reply; return whether it can go on at once."""
        long = self._long
        if long is None or self._transport.is_closing():
            return False
        if not long.is_made and self.node.is_ahead():
            return True
        if long.looks_up and not long.is_made and self._reads_old_keyspace():
            long.end_with(TryAgain())
        parts: list[bytes] = []
        part: bytes | None = b""
        while part is not None and self.node.long_replies.has_time():
            try:
                part = long.next_part()
            except Exception as error:
                answer = answer_to(error, [])
                self.node.count_error(answer)
                long.end_with(answer)
                part = b""
            if part:
                parts.append(part)
        if parts:
            self._write(b"".join(parts))
        if part is None:
            self._long_sent()
        elif self._reads_slowly:
            self._long_is_due = True
        return part is not None and not self._reads_slowly

    def _reads_old_keyspace(self) -> bool:
        """A replaced keyspace may hold uncommitted writes, and is being freed."""
        return self._keyspaces_replaced != self.node.keyspaces_replaced()

    def _long_sent(self) -> None:
        self._long = None
        self._has_long = any([type(reply) is not bytes for reply in self.replies])
        self.send_replies()
        if self._waits_for_long and not self._has_long:
            self.node.call_soon(self._go_on_after_long)

    def _go_on_after_long(self) -> None:
        if self._waits_for_long:
            self.go_on()

    def check_output(self) -> None:
        """Close the client if more waits for it than client-output-buffer-limit allows."""
        limit = self.output_limit
        size = self.output_bytes()
        if limit.hard and size > limit.hard:
            self.abort()
        elif not limit.soft or size <= limit.soft:
            self._over_soft_since = 0.0
        elif not self._over_soft_since:
            self._over_soft_since = time.monotonic()
        elif time.monotonic() - self._over_soft_since > limit.seconds:
            self.abort()

    def call_when_answered(self, call: Callable[[], None]) -> None:
        """Have the next requests wait, and `call` called once all before have been answered."""
        self.wait()

        def answered() -> None:
            call()
            self.node.call_soon(self.go_on)

        self._when_answered = answered
        self._check_answered()

    def _check_answered(self) -> None:
        call = self._when_answered
        if call is not None and self.node.router.is_idle(self):
            self._when_answered = None
            call()

    def close_unknown(self) -> None:
        """The outcome of the next command is unknown: send what is known, then close."""
        if not self._transport.is_closing():
            self.node.unknown_outcomes += 1
            self.close_now()

    def quit(self) -> None:
        """Close once everything before has been answered."""
        self._close_after_replies()

    def _close_after_replies(self) -> None:
        if self.is_answered:
            self.send_replies()
            self._transport.close()
        else:
            self.node.close_when_answered(self)
        self.closing = True

    def close_now(self) -> None:
        """Send the replies that are there, then close."""
        self.send_replies()
        self.closing = True
        self.node.end_blocking(self)
        self._transport.close()

    def abort(self) -> None:
        """Close at once, whatever is still to be sent."""
        self.closing = True
        self.node.end_blocking(self)
        self._transport.abort()

    def fd(self) -> int:
        """Return the socket's descriptor, -1 when it is closed."""
        connected = self._transport.get_extra_info("socket")
        return -1 if connected is None else int(connected.fileno())

    def output_bytes(self) -> int:
        """Return how many bytes wait for the client to read them; an estimate for a long reply."""
        waiting = int(self._transport.get_write_buffer_size())
        return waiting if self._long is None else waiting + self._long.bytes_left

    # --- commands ----------------------------------------------------------------------------

    @property
    def entrance(self) -> Entrance:
        """Where the client has come in, which decides what addresses it is told."""
        if self.is_unix:
            return Entrance("127.0.0.1")
        host, _, port = self.local.rpartition(":")
        listener = self.node.config["client-listener"].place_of(int(port))
        return Entrance(host, listener, self.is_tls)

    def wait_with(self, argvs: list[Argv]) -> None:
        """Run these requests, and what follows, once `go_on` is called."""
        self.wait()
        waiting = self._waiting
        if waiting is not None and argvs:
            waiting.append((argvs, b"".join(map(encode_command, argvs))))

    def push(self, message: bytes) -> None:
        """Send something that answers no command."""
        if not self.replies:
            self.node.runtime.replies_ready(self)
        self.replies.append(message)

    def authenticate(self) -> None:
        """The right password was given."""
        self.authenticated = True
        self._parser.authenticated = True

    def _forget_login(self) -> None:
        self.authenticated = self._parser.authenticated = not self.node.users.asks_password

    def reset(self) -> None:
        """RESET: as if newly connected."""
        self.end_transaction()
        self.node.tracking.disable(self)
        self.node.pubsub.forget(self)
        self.node.monitors.forget(self)
        self.no_evict = False
        self.reads_followers = self.node.config["replica-reads"]
        self.mute_next = 0
        self.resp = 2
        self.db = 0
        self.name = b""
        self.muted = False
        self._forget_login()
        self.node.users.begin(self)
