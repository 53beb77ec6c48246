"""The session in which a broadcast command runs on behalf of another node's client.

This is a separate module so that the compiled build can compile it: only compiled classes can
extend `Session`.
"""

from collections.abc import Callable

from respkv.data.wire.reply import Reply
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node
from respkv.server.node.waiting.inbox import Wait


class RemoteSession(Session):
    """A session without a connection: it runs one command and passes the reply to `answered`."""

    def __init__(self, node: Node, answered: Callable[[Reply], None]) -> None:
        super().__init__(0, node.turn_time, node.ready)
        self.node = node
        self._answered = answered

    def finish(self, wait: Wait, reply: Reply) -> None:
        """Pass on the reply of a command that has taken time."""
        wait.end()
        self._answered(reply)

    def reply(self, reply: Reply) -> None:
        """Pass the reply to the callback."""
        self._answered(reply)

    def send_replies(self) -> None:
        """Do nothing: there is no connection."""
