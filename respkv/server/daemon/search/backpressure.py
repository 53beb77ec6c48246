"""Holds the writers of indexed keys while the backlog is long, so that they cannot starve searches."""

import math
from typing import Final

from respkv.base.errors import CommandError
from respkv.data.commands.table import Argv, Command, keys_of
from respkv.data.search.indexer import Indexer
from respkv.server.frontend.once import PIPELINE
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.inbox import Wait

BACKLOG_MAX: Final = 1_000  # keys
HOLD_MS_MAX: Final = 3_000  # writes through other nodes may keep the backlog from shrinking
# With replicas, writers wait this much longer, so that a slightly slower node catches up too.
SLACK: Final = 0.25


class Backpressure:
    """Begins above `BACKLOG_MAX`, and ends when the backlog is empty."""

    def __init__(self, node: Node) -> None:
        self.active_ms = -math.inf  # when it last began or ended
        self._node = node
        self._prefixes: tuple[bytes, ...] = ()
        self._held: list[Wait] = []
        self._began_ms = 0
        self._is_ending = False

    def update(self, indexers: list[Indexer]) -> None:
        """Begin or end, by the present backlog."""
        node, indexes = self._node, [local for indexer in indexers for local in indexer.built()]
        backlog = max([local.backlog_size() for local in indexes], default=0)
        now_ms = node.runtime.monotonic_ms()
        if not node.throttles_indexed:
            if backlog > BACKLOG_MAX:
                behind = [local for local in indexes if local.backlog_size()]
                self._prefixes = tuple({each for local in behind for each in local.schema.prefixes})
                self._began_ms = now_ms
                self._set(True)
        elif not self._is_ending and (not backlog or now_ms - self._began_ms > HOLD_MS_MAX):
            self._is_ending = True
            slack_ms = min(now_ms - self._began_ms, HOLD_MS_MAX) * SLACK if node.has_peers else 0
            node.call_later(slack_ms / 1000, self._end)

    def hold(self, client: Session, command: Command, argv: Argv) -> Wait | None:
        """Hold a client if its write names an indexed key."""
        if command is PIPELINE:
            is_indexed = any([b"\n" + prefix in argv[1] for prefix in self._prefixes])
        else:
            try:
                is_indexed = any([key.startswith(self._prefixes) for key in keys_of(command, argv)])
            except CommandError:  # its handler words the error
                return None
        if not is_indexed:
            return None
        self._held.append(client.inbox.begin_wait(reasons.INDEX_BACKLOG))
        return self._held[-1]

    def _end(self) -> None:
        held, self._held, self._is_ending = self._held, [], False
        self._set(False)
        for wait in held:
            wait.end()
        self._node.call_soon(self._node.search.tick)  # once they have run

    def _set(self, is_on: bool) -> None:
        self._node.throttles_indexed = is_on
        self.active_ms = self._node.runtime.monotonic_ms()
