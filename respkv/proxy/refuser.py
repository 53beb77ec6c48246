"""Answers the rest of a long pipeline with errors, after the proxy has given up on its client."""

from typing import Final

from respkv.proxy.client_socket import ClientSocket, Handler
from respkv.proxy.inbox import Inbox
from respkv.proxy.shared import Shared

QUIET_SECONDS: Final = 0.5  # without input, after which the pipeline has ended
SECONDS_MAX: Final = 5.0


class Refuser(Handler):
    """A close amid the replies would make a library resend the commands that have run, too."""

    def __init__(self, shared: Shared, client: ClientSocket, inbox: Inbox, error: bytes) -> None:
        self._shared = shared
        self._client = client
        self._inbox = inbox
        self._error = error
        self._began_at = self._read_at = shared.host.now()

    def begin(self) -> None:
        """Take the client over."""
        self._shared.sessions[self] = None
        self._client.handler = self
        self._client.set_reading(True)
        self.client_sent(b"")

    def client_sent(self, data: bytes) -> None:
        """Refuse the commands."""
        inbox, self._read_at = self._inbox, self._shared.host.now()
        inbox.add(data, self._read_at)
        inbox.parse()
        while inbox.calls.count:
            self._client.write(self._error * len(inbox.calls.take_all()))
            inbox.parse()

    def check(self, now: float) -> None:
        """Close the client once its input has ceased."""
        if now - self._read_at > QUIET_SECONDS or now - self._began_at > SECONDS_MAX:
            self.end(b"")

    def end(self, cause: bytes) -> None:
        """Close the client."""
        self._shared.sessions.pop(self, None)
        self._client.close()
