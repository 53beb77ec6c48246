"""Node-to-node RPC, independent of leadership: a RESP command and its reply."""

from collections.abc import Callable
from typing import Any, Final

import hiredis

from respkv.base.errors import CommandError
from respkv.data.wire.reply import OK, Reply, Verbatim, encode
from respkv.data.wire.request import RequestParser
from respkv.data.wire.run import Argv, encode_command
from respkv.replication.cluster.rpc import NODE_REPLY, NODE_REQUEST, RpcMessage
from respkv.server.node.node import Node

ANSWER_SECONDS: Final = 2.0

Answered = Callable[[Reply], None]


class _PendingCall:
    """An RPC that some of its recipients have not answered yet."""

    def __init__(self, recipients: list[int], done: Callable[[dict[int, Reply]], None]) -> None:
        self.open = set(recipients)
        self.replies: dict[int, Reply] = {}
        self.done = done


class NodeRpc:
    """Sends and serves node RPCs. `handlers` serves them by command name."""

    def __init__(
        self, node: Node, own_number: int, send: Callable[[int, RpcMessage], None], starts: int
    ) -> None:
        """`starts` is this node's start count, which makes call ids unique across restarts."""
        self.handlers: dict[bytes, Callable[[int, Argv, Answered], None]] = {}
        self._node = node
        self._own_number = own_number
        self._send = send
        self._number = starts << 32  # larger than any call id of an earlier start
        self._pending: dict[int, _PendingCall] = {}

    def call(
        self,
        nodes: list[int],
        argv: Argv,
        done: Callable[[dict[int, Reply]], None],
        seconds: float | None = ANSWER_SECONDS,
    ) -> int:
        """Run a command on several nodes. `done` receives the replies by node, in a later turn.

        A peer that times out or becomes unreachable is omitted. The local node has no timeout.
        Returns the call's number. Without `seconds`, the caller must `abandon` a call that is late.
        """
        self._number += 1
        number = self._number
        self._pending[number] = _PendingCall(nodes, done)
        payload = encode_command(argv)
        own = self._own_number
        for node in nodes:
            if node == own:
                self._run(own, argv, lambda reply: self._answered(number, own, reply))
            else:
                self._send_message(node, NODE_REQUEST, number, payload)
        if not nodes:
            self._node.call_soon(lambda: self._end(number))
        elif seconds is not None:
            self._node.call_later(seconds, lambda: self.abandon(number))
        return number

    def abandon(self, number: int) -> None:
        """Stop waiting for the peers' replies to a call."""
        self._wait_only_for(number, [])

    def notify(self, node: int, argv: Argv) -> None:
        """Run a command on a peer, and ignore its reply."""
        self._send_message(node, NODE_REQUEST, 0, encode_command(argv))

    def handle_message(self, call: RpcMessage) -> None:
        """Handle an RPC request or response from a peer."""
        node, number = call.sender, call.number
        if call.kind == NODE_REPLY:
            self._answered(number, node, _decoded(call.payload))
            return
        ((argvs, _),) = RequestParser().feed(call.payload)
        self._run(
            node,
            argvs[0],
            lambda reply: self._send_message(node, NODE_REPLY, number, encode(reply, 2)),
        )

    def _run(self, node: int, argv: Argv, answered: Answered) -> None:
        self.handlers.get(argv[0], self._node.mode.handle_broadcast)(node, argv, answered)

    def _answered(self, number: int, node: int, reply: Reply) -> None:
        pending = self._pending.get(number)
        if pending is None or node not in pending.open:
            return
        pending.open.remove(node)
        # Make a local reply look like the remote ones, which were decoded from RESP2.
        pending.replies[node] = reply.text if isinstance(reply, Verbatim) else reply
        if not pending.open:
            self._node.call_soon(lambda: self._end(number))

    def abandon_all_but(self, reachable: list[int]) -> None:
        """Stop waiting for responses from unreachable nodes."""
        for number in list(self._pending):
            self._wait_only_for(number, reachable)

    def _wait_only_for(self, number: int, others: list[int]) -> None:
        pending = self._pending.get(number)
        if pending is not None:
            pending.open &= {self._own_number, *others}
            if not pending.open:
                self._end(number)

    def _end(self, number: int) -> None:
        pending = self._pending.pop(number, None)
        if pending is not None:
            pending.done(dict(sorted(pending.replies.items())))

    def _send_message(self, node: int, kind: int, number: int, payload: bytes) -> None:
        self._send(0, RpcMessage(kind, self._own_number, node, number, 0, payload))


def _decoded(payload: bytes) -> Reply:
    reader = hiredis.Reader()
    reader.feed(payload)
    reply: Any = reader.gets()
    if isinstance(reply, hiredis.ReplyError):
        return CommandError(str(reply).encode())
    return OK if reply == b"OK" else reply
