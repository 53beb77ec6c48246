"""Another node, or its client, for which a command about this node itself runs here.

In a module by itself: the compiled build compiles it, as only compiled classes can extend `Session`.
"""

from collections.abc import Callable

from respkv.node.clients.session import Session
from respkv.node.node import Node
from respkv.wire.reply import Reply


class Visitor(Session):
    """It sends one command, and `answered` gets the reply."""

    def __init__(self, node: Node, answered: Callable[[Reply], None]) -> None:
        super().__init__(0, node.turn_time)
        self.node = node
        self._answered = answered

    def wait(self) -> None:
        """There are no next requests."""

    def go_on(self) -> None:
        """There are none."""

    def reply(self, reply: Reply) -> None:
        """Take the answer."""
        self._answered(reply)

    def send_replies(self) -> None:
        """There is no connection to send them to."""
