"""Copies cached scripts between nodes, so that a restart loses none; see member/DESIGN.md."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from respkv.base.steps import Waits
from respkv.data.scripts.cache import Listed
from respkv.data.wire.reply import OK, Reply
from respkv.data.wire.run import Argv
from respkv.server.member.multiraft.node_rpc import Answered
from respkv.server.member.multiraft.partitions import Partitions
from respkv.server.node.node import Node

# Argument: the time of the last flush. The recipient copies the sender's scripts, and then replies.
OFFER: Final = b"SCRIPTS-OFFER"
# Argument: the end of the page, or none for the newest. Reply: the time of the last flush, the end
# of the next page, and the scripts as `Listed`.
LIST: Final = b"SCRIPTS-LIST"
SOURCES: Final = b"SCRIPTS-SOURCES"  # arguments: SHA1s; reply: the sources of the first of them

PAGE_SCRIPTS: Final = 1_000
SOURCES_BYTES: Final = 256 << 10  # a reply ends with the source that reaches this size
STOPPING_POLL_SECONDS: Final = 0.001


class _Copy:
    """One pass over a peer's scripts, from the newest to the oldest."""

    def __init__(self, peer: int, done: Answered) -> None:
        self.peer = peer
        self.done = done  # answers the OFFER that began it
        self.next_done: Answered | None = None  # likewise for a later one, which needs another pass
        self.listed: list[Listed] = []  # what remains of the current page
        self.next_end = 0


class ScriptExchange:
    """Copies a peer's scripts when it becomes reachable, and when it offers them.

    At most one request to each peer is outstanding. If it fails, the copy ends: that peer is slow
    or unreachable, and offers its scripts again when it reconnects or stops.
    """

    def __init__(self, node: Node, partitions: Partitions) -> None:
        self._node = node
        self._cache = node.scripts
        self._view = partitions.view
        self._calls = partitions.node_calls
        self._copies: dict[int, _Copy] = {}  # by peer
        self._unseen: set[int] = set()  # the peers whose first copy since their return is running
        self._calls.handlers[OFFER] = self._handle_offer
        self._calls.handlers[LIST] = self._handle_list
        self._calls.handlers[SOURCES] = self._handle_sources

    @property
    def is_copying(self) -> bool:
        """Whether this node may still lack scripts that a peer had when it became reachable."""
        return bool(self._unseen)

    def peer_reached(self, peer: int) -> None:
        """Exchange scripts in both directions: a peer that was frozen has noticed no outage."""
        self._unseen.add(peer)
        if peer not in self._copies:
            self._begin_copy(peer, lambda _: None)
        self._offer([peer])

    def flushed(self) -> None:
        """Date the SCRIPT FLUSH that a client of this node has sent, and tell the peers."""
        self._cache.flushed_ms = self._cache.stamp()
        self._offer(self._view.reachable_peers())

    def before_stop(self) -> Waits:
        """Wait until the peers have the scripts that only this node has, or their RPC times out."""
        if len(self._cache) or self._cache.flushed_ms:
            replies: list[dict[int, Reply]] = []
            self._calls.call(
                self._view.reachable_peers(),
                [OFFER, b"%d" % self._cache.flushed_ms],
                replies.append,
            )
            while not replies:
                yield STOPPING_POLL_SECONDS

    def _offer(self, peers: list[int]) -> None:
        if len(self._cache) or self._cache.flushed_ms:
            for peer in peers:
                self._calls.notify(peer, [OFFER, b"%d" % self._cache.flushed_ms])

    def _learn_flush(self, flushed_ms: int) -> None:
        """In cluster mode a flush empties one node, so the others only stop copying what it covers.

        A node that is still loading has nothing but copies.
        """
        if flushed_ms <= self._cache.flushed_ms:
            return
        self._cache.flushed_ms = flushed_ms
        if self._node.loading or not self._node.in_cluster_mode:
            self._cache.drop_flushed()
        if not self._node.in_cluster_mode:  # EVALSHA would fetch from a peer that has missed it
            self._offer(self._view.reachable_peers())

    # --- copying -----------------------------------------------------------------------------

    def _begin_copy(self, peer: int, done: Answered) -> None:
        copy = self._copies[peer] = _Copy(peer, done)
        self._request(copy, [LIST], self._take_page)

    def _request(self, copy: _Copy, argv: Argv, take: Callable[[_Copy, list[Any]], None]) -> None:
        self._calls.call([copy.peer], argv, partial(self._answered, copy, take))

    def _answered(
        self, copy: _Copy, take: Callable[[_Copy, list[Any]], None], replies: dict[int, Reply]
    ) -> None:
        reply = replies.get(copy.peer)
        if isinstance(reply, list):
            take(copy, reply)
            copy.listed = [each for each in copy.listed if self._cache.needs_source(each)]
            if copy.listed:
                names = [each.sha for each in copy.listed]
                self._request(copy, [SOURCES, *names], self._take_sources)
                return
            if copy.next_end:
                self._request(copy, [LIST, b"%d" % copy.next_end], self._take_page)
                return
        del self._copies[copy.peer]
        self._unseen.discard(copy.peer)
        if copy.peer in self._view.nodes:
            copy.done(OK)
            if copy.next_done is not None:
                self._begin_copy(copy.peer, copy.next_done)

    def _take_page(self, copy: _Copy, reply: list[Any]) -> None:
        flushed_ms, copy.next_end, rows = reply
        self._learn_flush(flushed_ms)
        copy.listed = [Listed(sha, loaded_ms, is_pinned == 1) for sha, loaded_ms, is_pinned in rows]
        for listed in copy.listed:
            self._cache.merge(listed, None)

    def _take_sources(self, copy: _Copy, sources: list[Any]) -> None:
        for listed, source in zip(copy.listed, sources, strict=False):
            self._cache.merge(listed, source)
        del copy.listed[: len(sources)]

    # --- RPC handlers ------------------------------------------------------------------------

    def _handle_offer(self, peer: int, argv: Argv, answered: Answered) -> None:
        self._learn_flush(int(argv[1]))
        if peer in self._copies:
            self._copies[peer].next_done = answered
        else:
            self._begin_copy(peer, answered)

    def _handle_list(self, _: int, argv: Argv, answered: Answered) -> None:
        """Removals move scripts only to lower positions, so the pages skip none."""
        end = int(argv[1]) if len(argv) > 1 else len(self._cache)
        start = max(end - PAGE_SCRIPTS, 0)
        page = reversed(self._cache.listed(start, end))
        rows = [[each.sha, each.loaded_ms, int(each.is_pinned)] for each in page]
        answered([self._cache.flushed_ms, start, rows])

    def _handle_sources(self, _: int, argv: Argv, answered: Answered) -> None:
        sources: list[bytes | None] = []
        size = 0
        for sha in argv[1:]:
            source = self._cache.peek(sha)
            sources.append(source)
            size += len(source or b"")
            if size >= SOURCES_BYTES:
                break
        answered(sources)
