"""Closes the clients of a stopping node, each once it has the replies to all that took effect.

Clients resend what was not answered. A socket that is closed while input arrives sends a reset,
which discards replies on their way. So the node first closes only its sending side, and discards
input until the client has closed too (a lingering close).

A client cannot tell this close from a crash. After CLIENT CAPA STOP-NOTICE, it gets `STOP_NOTICE`
before the close, even if it seems idle: its next command may be on its way.
"""

import logging
from typing import Final

from respkv.base.steps import Waits
from respkv.base.system import system
from respkv.server.frontend.client_session import sessions_of
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.drain import DONE

logger = logging.getLogger("respkv")

POLL_SECONDS: Final = 0.002
REPLIES_MS: Final = 5_000  # for the commands in flight, and for clients to take their replies
OPEN_ENDED_MS: Final = 1_000  # for what may never end, such as WAIT or a script
LINGER_MS: Final = 1_000  # for a busy client to close, after its last reply
PAUSE_MS: Final = 3_600_000  # longer than any shutdown
STOP_NOTICE: Final = (
    b"-STOPPING the node is stopping, and no unanswered command has had an effect\r\n"
)


def take_no_commands(node: Node) -> None:
    """Hold every further command until the process ends."""
    node.pauses.stop.begin(PAUSE_MS, everything=True)


def awaits_save(node: Node, client: Session) -> bool:
    """Return whether a client stays until the stop has saved: its script may copy the file next."""
    return client.last_command == "shutdown" and node.process.saved_file is not None


class ClosingClients:
    """The clients that a node still waits for after `take_no_commands`."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._now_ms = node.runtime.monotonic_ms
        self._began_ms = self._now_ms()
        self._in_flight = node.drain(REPLIES_MS)
        self._open = sessions_of(node)
        self._busy = {each for each in self._open if not each.is_answered and each.blocked is None}
        self._lingering: dict[Session, int] = {}  # with the time until which input is expected

    def waits(self) -> Waits:
        """Wait until closing the connections loses no reply, or for `REPLIES_MS`."""
        while self._has_clients() and self._now_ms() - self._began_ms < REPLIES_MS:
            yield POLL_SECONDS
            self._end_answered()
            self._lingering = {
                client: until_ms
                for client, until_ms in self._lingering.items()
                if self._lingers(client, until_ms)
            }
        if unanswered := sum([not each.is_answered for each in self._open]):
            logger.warning("closing %d clients whose commands are still unanswered", unanswered)

    @property
    def _is_late(self) -> bool:
        return self._now_ms() - self._began_ms >= OPEN_ENDED_MS

    def _has_clients(self) -> bool:
        if self._lingering or not (self._open and self._is_late):
            return bool(self._lingering or self._open)
        # A script that is still running has no effect, and neither has what waits behind it.
        unsettled = [each for each in self._node.replicas() if not each.is_settled]
        return not (unsettled and all([each.is_script_running() for each in unsettled]))

    def _end_answered(self) -> None:
        node = self._node
        clients = [each for each in self._open if each.id in node.clients]
        # A sole voter gets no further pushes, but an expiry or an idle entry can still serve a call.
        must_be_sure = any([each.library.wants_stop_notice for each in clients])
        are_suspended = [
            (each.is_sole_voter and not must_be_sure) or each.suspend_blocked()
            for each in node.replicas()
        ]
        may_serve_blocked = not all(are_suspended) or self._in_flight.poll() != DONE
        waiting = {each for each in clients if self._awaits_reply(each, may_serve_blocked)}
        self._open = []
        for client in clients:
            if client in waiting or (waiting and _listens(client)):
                self._open.append(client)
                continue
            is_busy = (
                client in self._busy
                or self._is_paused(client)
                or client.inbox.has_requests
                or client.inbox.unparsed_bytes() > 0
            )
            self._lingering[client] = self._now_ms() + (LINGER_MS if is_busy else 0)
            if client.library.wants_stop_notice and self._has_no_open_outcome(client):
                client.push(STOP_NOTICE)
            if not awaits_save(node, client):
                client.end_output()

    def _has_no_open_outcome(self, client: Session) -> bool:
        """Return whether a client that awaits no reply has got one for all that took effect."""
        if client.closing or _listens(client) or client.awaited_report:
            return False
        return client.blocked is not None or not client.is_waiting or self._is_paused(client)

    def _awaits_reply(self, client: Session, may_serve_blocked: bool) -> bool:
        if client.blocked is not None:
            return may_serve_blocked or client.awaited_message != 0 or client.output_bytes() > 0
        if not client.is_answered:
            return True
        # A command that the node answers later, such as CONFIG SET.
        return client.is_waiting and not (
            self._is_paused(client) or client.last_command == "shutdown" or self._is_late
        )

    def _is_paused(self, client: Session) -> bool:
        return client.inbox.wait is not None and client.inbox.wait.reason in (
            reasons.PAUSE,
            reasons.MAINTENANCE,
            reasons.UNDO,
        )

    def _lingers(self, client: Session, until_ms: int) -> bool:
        if client.id not in self._node.clients:
            return False
        if client.output_bytes() or system.unsent_bytes(client.socket.fd()):
            return not (self._is_late and _listens(client) and client not in self._busy)
        return not client.has_closed and self._now_ms() < until_ms


def _listens(client: Session) -> bool:
    """Return whether the commands of others cause output for a client."""
    return client.subscriptions is not None or client.monitors
