"""Copies the commands and the replies of a connection that cannot move to another node."""

from collections.abc import Callable

from respkv.proxy.calls import REPLICATION_COMMANDS
from respkv.proxy.client_socket import ClientSocket, Handler
from respkv.proxy.errors import KILLED
from respkv.proxy.inbox import Inbox
from respkv.proxy.link import Link
from respkv.proxy.shared import Shared


class Pinned(Handler):
    """Serves a session's client and link from the first call in its inbox on."""

    def __init__(
        self,
        shared: Shared,
        client: ClientSocket,
        link: Link,
        inbox: Inbox,
        on_end: Callable[[bool], None],
    ) -> None:
        """`on_end` learns whether the link has failed, and must close it."""
        self._shared = shared
        self._client = client
        self._link = link
        self._inbox = inbox
        self._on_end = on_end
        self._is_resp = inbox.calls.as_list()[0].name not in REPLICATION_COMMANDS
        self._is_ending = client.has_eof

    def begin(self) -> None:
        """Take the client and the link over."""
        self._shared.sessions[self] = None
        self._client.handler = self._link.owner = self
        self._copy_calls()

    def client_sent(self, data: bytes) -> None:
        """Pass on commands."""
        if not self._is_ending:
            self._inbox.add(data, self._shared.host.now())
            self._copy_calls()

    def client_ended(self) -> None:
        """Pass on the end."""
        self.finish()

    def client_drained(self) -> None:
        """Read replies again."""
        self._regulate()

    def link_received(self, link: Link, data: bytes) -> None:
        """Pass on replies, except the notice of a kill."""
        is_killed = False
        if self._is_resp:
            is_rest = bool(link.frames.streamed)
            frames = link.frames.feed(data)
            is_killed = len(frames) > is_rest and frames[-1].startswith(KILLED)
            if frames:
                link.frames.streamed = b""
            data = b"".join([*frames[: len(frames) - is_killed], link.frames.take_long_part()])
        if data:
            self._client.write(data)
        if is_killed:
            self._close(has_failed=False)
        else:
            self._regulate()

    def link_drained(self) -> None:
        """Go on with the commands."""
        self._copy_calls()

    def link_lost(self, cause: str) -> None:
        """Close the client."""
        self._close(has_failed=True)

    def move(self, failed_at: float) -> None:
        """Close the client, if its node is no longer the current one."""
        if self._link.address != self._shared.nodes.current.address:
            self._close(has_failed=True)

    def finish(self) -> None:
        """Take no more commands."""
        self._is_ending = True
        self._copy_calls()

    def end(self, cause: bytes) -> None:
        """Close the client."""
        self._close(has_failed=False)

    def _copy_calls(self) -> None:
        inbox, link = self._inbox, self._link
        inbox.parse()
        while inbox.calls.count and not link.is_full:
            link.send([call.argv for call in inbox.calls.take_all()])
            inbox.parse()
        self._is_ending = self._is_ending or bool(inbox.error)
        if self._is_ending:
            link.end_output()
        self._regulate()

    def _regulate(self) -> None:
        self._link.set_reading(not self._client.is_slow)
        if not self._client.limit_input(self._inbox):
            self._close(has_failed=False)

    def _close(self, has_failed: bool) -> None:
        self._shared.sessions.pop(self, None)
        self._client.close()
        self._on_end(has_failed)
