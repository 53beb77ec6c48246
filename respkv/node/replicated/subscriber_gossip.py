"""Tells the other nodes how many subscribers there are here, and notes what they tell.

Messages to a node are numbered. Who has missed one, or has just started, asks for everything anew.
"""

from collections.abc import Callable, Iterator
from typing import Final

from respkv.node.pubsub.broker import KINDS, Kind, PubSub
from respkv.node.pubsub.remote_subscribers import Elsewhere
from respkv.wire.run import Argv

PART_BYTES: Final = 32 << 10  # of names in one message


class SubscriberNews:
    """`tell(node, number, is_anew, words)` sends; `words` are kinds, names and counts."""

    def __init__(
        self,
        pubsub: PubSub,
        nodes: Callable[[], list[int]],
        call_soon: Callable[[Callable[[], None]], object],
        tell: Callable[[int, int, bool, Argv], None],
        starts: int,
    ) -> None:
        """`nodes` returns the other nodes that are reached."""
        self._pubsub = pubsub
        self._elsewhere: Elsewhere = pubsub.elsewhere
        self._nodes = nodes
        self._call_soon = call_soon
        self._tell = tell
        self._first = starts << 32  # larger than any number before this start
        self._told: dict[int, int] = {}  # by node, the number of the last message to it
        self._heard: dict[int, int] = {}  # and of the last one from it
        self._changed: dict[tuple[Kind, bytes], None] = {}
        pubsub.changed = self._note_change

    def number_for(self, node: int) -> int:
        """Return the number of the last message to a node."""
        return self._told.get(node, self._first)

    def has_all(self, node: int, number: int) -> bool:
        """Return whether this node knows all that another one has told up to this number."""
        return self._heard.get(node) == number

    def take(self, node: int, number: int, is_anew: bool, words: Argv) -> None:
        """Note what another node tells, unless something before it is missing."""
        if is_anew:
            self._elsewhere.forget(node)
        elif self._heard.get(node) != number - 1:
            self._heard.pop(node, None)
            return
        self._heard[node] = number
        for at in range(0, len(words), 3):
            self._elsewhere.note(node, words[at], words[at + 1], int(words[at + 2]))

    def forget(self, node: int) -> None:
        """A node is not reached any more."""
        if self._heard.pop(node, None) is not None:
            self._elsewhere.forget(node)

    def tell_all(self, node: int) -> None:
        """Tell a node everything."""
        subscribers = self._pubsub.subscribers
        names = [(kind, name) for kind in KINDS for name in subscribers[kind]]
        is_anew = True
        for words in self._parts(names) if names else [[]]:
            self._send(node, is_anew, words)
            is_anew = False

    def _note_change(self, kind: Kind, name: bytes) -> None:
        if not self._changed:
            self._call_soon(self._tell_changes)
        self._changed[kind, name] = None

    def _tell_changes(self) -> None:
        changed, self._changed = self._changed, {}
        for words in self._parts(list(changed)):
            for node in self._nodes():
                self._send(node, False, words)

    def _send(self, node: int, is_anew: bool, words: Argv) -> None:
        self._told[node] = self.number_for(node) + 1
        self._tell(node, self._told[node], is_anew, words)

    def _parts(self, names: list[tuple[Kind, bytes]]) -> Iterator[Argv]:
        words: Argv = []
        size = 0
        for kind, name in names:
            count = len(self._pubsub.subscribers[kind].get(name, ()))
            words += (kind.letter, name, b"%d" % count)
            size += len(name) + 30
            if size > PART_BYTES:
                yield words
                words, size = [], 0
        if words:
            yield words
