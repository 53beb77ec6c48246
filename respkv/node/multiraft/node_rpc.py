"""Questions that nodes ask each other as nodes, whoever leads: a command, and its reply."""

from collections.abc import Callable
from typing import Any, Final

import hiredis

from respkv.cluster.rpc import NODE_ANSWERED, NODE_ASKED, LeaderCall
from respkv.errors import CommandError
from respkv.node.node import Node
from respkv.wire.reply import OK, Reply, Verbatim, encode
from respkv.wire.request import RequestParser
from respkv.wire.run import Argv, encode_command

ANSWER_SECONDS: Final = 2.0

Answered = Callable[[Reply], None]


class _Question:
    """One that some nodes have not answered yet."""

    def __init__(self, asked: list[int], done: Callable[[dict[int, Reply]], None]) -> None:
        self.open = set(asked)
        self.replies: dict[int, Reply] = {}
        self.done = done


class NodeCalls:
    """The questions of one node. `run(node, argv, answered)` runs those to it; others may set it."""

    def __init__(
        self, node: Node, own_number: int, send: Callable[[int, LeaderCall], None], starts: int
    ) -> None:
        """`starts`: how often the node was started."""
        self.run: Callable[[int, Argv, Answered], None] = lambda *_: None
        self.verbs: dict[bytes, Callable[[int, Argv, Answered], None]] = {}  # these come first
        self._node = node
        self._own_number = own_number
        self._send = send
        self._number = starts << 32  # larger than any number before this start
        self._questions: dict[int, _Question] = {}

    def ask(
        self,
        nodes: list[int],
        argv: Argv,
        done: Callable[[dict[int, Reply]], None],
        seconds: float = ANSWER_SECONDS,
    ) -> None:
        """Have nodes run a command; `done` gets the replies by node, in a later turn.

        A node that does not answer in time is left out, and so is one that becomes unreachable;
        this one is waited for.
        """
        self._number += 1
        number = self._number
        self._questions[number] = _Question(nodes, done)
        text = encode_command(argv)
        own = self._own_number
        for node in nodes:
            if node == own:
                self._run(own, argv, lambda reply: self._answered(number, own, reply))
            else:
                self._tell(node, NODE_ASKED, number, text)
        if nodes:
            self._node.call_later(seconds, lambda: self._wait_only_for(number, []))
        else:
            self._node.call_soon(lambda: self._end(number))

    def tell(self, node: int, argv: Argv) -> None:
        """Have another node run a command whose reply nobody wants."""
        self._tell(node, NODE_ASKED, 0, encode_command(argv))

    def take(self, call: LeaderCall) -> None:
        """Take a question of another node, or its answer."""
        node, number = call.sender, call.number
        if call.kind == NODE_ANSWERED:
            self._answered(number, node, _decoded(call.text))
            return
        ((argvs, _),) = RequestParser().feed(call.text)
        self._run(
            node, argvs[0], lambda reply: self._tell(node, NODE_ANSWERED, number, encode(reply, 2))
        )

    def _run(self, node: int, argv: Argv, answered: Answered) -> None:
        self.verbs.get(argv[0], self.run)(node, argv, answered)

    def _answered(self, number: int, node: int, reply: Reply) -> None:
        question = self._questions.get(number)
        if question is None or node not in question.open:
            return
        question.open.remove(node)
        # A reply of this node looks like the others', which have come as bytes.
        question.replies[node] = reply.text if isinstance(reply, Verbatim) else reply
        if not question.open:
            self._node.call_soon(lambda: self._end(number))

    def abandon_all_but(self, reachable: list[int]) -> None:
        """Stop waiting for the answers of unreachable nodes."""
        for number in list(self._questions):
            self._wait_only_for(number, reachable)

    def _wait_only_for(self, number: int, others: list[int]) -> None:
        question = self._questions.get(number)
        if question is not None:
            question.open &= {self._own_number, *others}
            if not question.open:
                self._end(number)

    def _end(self, number: int) -> None:
        question = self._questions.pop(number, None)
        if question is not None:
            question.done(dict(sorted(question.replies.items())))

    def _tell(self, node: int, kind: int, number: int, text: bytes) -> None:
        self._send(0, LeaderCall(kind, self._own_number, node, number, 0, text))


def _decoded(text: bytes) -> Reply:
    reader = hiredis.Reader()
    reader.feed(text)
    reply: Any = reader.gets()
    if isinstance(reply, hiredis.ReplyError):
        return CommandError(str(reply).encode())
    return OK if reply == b"OK" else reply
