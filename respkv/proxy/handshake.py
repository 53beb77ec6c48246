"""The first commands on a session's connection to a node. No client command is sent with them."""

from respkv.data.wire.run import Argv
from respkv.proxy.batch import Batch
from respkv.proxy.calls import QUEUED
from respkv.proxy.errors import EXPIRED, TOO_MANY_CLIENTS, is_transient
from respkv.proxy.frames import ERROR
from respkv.proxy.shared import Shared
from respkv.proxy.state import SessionState


class Handshake:
    """Gives up the proxy's own privileges, restores the session, and seals its ticket."""

    def __init__(self, shared: Shared, state: SessionState, batch: Batch, is_remote: bool) -> None:
        resets = shared.options.has_certificate
        self.requests: list[Argv] = [[b"RESET"]] if resets else []  # ends a certificate's login
        self.requests.append([b"CLIENT", b"CAPA", b"kill-notice", *[b"remote"] * is_remote])
        self.requests += state.settings()
        if state.transaction is not None or any(
            [call.role == QUEUED for call in batch.calls.as_list()]
        ):
            # If MULTI is refused, the commands behind it run at once, and without a ticket.
            self.requests += [[b"MULTI"], [b"EXEC"]]
        self._required = len(self.requests)
        self.requests += shared.scripts.loads(state.scripts)  # the user may lack the permission
        self._seal_at = -1
        if batch.sequence:
            self._seal_at = len(self.requests)
            self.requests.append([b"RESPKV.ONCE", batch.client_id, batch.sequence, b"RESPKV.SEAL"])
        self.outcome = b""  # the reply to the seal, which may be ONCEEXPIRED
        self.error = b""
        self.may_retry = False  # after `error`
        self._count = 0

    def add_reply(self, frame: bytes) -> bool:
        """Take the next reply; return whether the handshake has ended."""
        at = self._count
        self._count += 1
        if at == self._seal_at and (frame[0] != ERROR or frame.startswith(EXPIRED)):
            self.outcome = frame
        elif frame[0] == ERROR and (
            at < self._required or at == self._seal_at or is_transient(frame)
        ):
            self.error = frame
            if at == self._seal_at:
                self.may_retry = not frame.startswith((b"-NOAUTH ", b"-ONCE"))
            else:
                is_full = self._seal_at >= 0 and frame.startswith(TOO_MANY_CLIENTS)
                self.may_retry = is_full or is_transient(frame) or frame.startswith(b"-BUSY ")
        return bool(self.error) or self._count == len(self.requests)
