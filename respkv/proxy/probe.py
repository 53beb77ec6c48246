"""Asks one address whether it can serve, and for which deployment."""

from collections.abc import Callable
from typing import Final

from respkv.base.config.parsers import shown_address
from respkv.base.semantics import SEAL_SEMANTICS
from respkv.proxy.errors import KILLED, TOO_MANY_CLIENTS, is_transient
from respkv.proxy.frames import ERROR, items_of, shown, text_of
from respkv.proxy.host import Address, Host
from respkv.proxy.link import Link, LinkOwner

RECONNECT_SECONDS: Final = 3.0  # without an answer; a new connection may take another route
CLUSTER_MODE: Final = (
    "it runs in cluster mode, and respkv proxy serves only replicated mode and standalone servers; "
    "connect to it with a cluster client"
)
NEEDS_UPGRADE: Final = (
    f"respkv proxy needs cluster version {SEAL_SEMANTICS}; run respkv 0.10.0 or later on all nodes, "
    "and then 'respkv cluster upgrade'"
)


def parse_address(text: str) -> Address:
    """Return the host and the port of HOST:PORT.

    Raises:
        ValueError: the text has another form.
    """
    host, _, port = text.rpartition(":")
    if not (host and port.isdecimal() and 0 < int(port) < 1 << 16):
        raise ValueError(f"invalid address '{text}'; expected HOST:PORT")
    return host.strip("[]"), int(port)


class Probe(LinkOwner):
    """One address, and the result of its last RESPKV.PROBE."""

    def __init__(
        self, host: Host, address: Address, on_result: Callable[[Probe], None], reads: bool = True
    ) -> None:
        """A probe that `reads` waits for a quorum. Any other gets the node's own view at once."""
        self.address = address
        self.name = shown_address(*address)
        self.asked_at = 0.0
        self.is_waiting = False
        self.failure = ""  # empty after an answer
        self.is_down = False  # the failure is that no connection could be made
        self.is_busy = False  # the answer was BUSY: a script is slow, but the node is healthy
        self.is_unsuitable = False  # the failure lasts until an operator acts
        self.deployment_ids: set[bytes] = set()
        self.members: list[Address] = []
        self.reports_gaps = True  # disconnect-on-gap
        self.reads_stale = False  # replica-reads
        self.is_synced = True  # appendfsync always
        self.is_stalled = False  # so many disks hang that only reads are served
        self._request = [b"RESPKV.PROBE", b"QUORUM"] if reads else [b"RESPKV.PROBE"]
        self._host = host
        self._on_result = on_result
        self._link: Link | None = None
        self._has_replied = False  # on this link

    def ask(self, now: float) -> None:
        """Send a probe, unless one is in flight."""
        if self.is_waiting and now - self.asked_at > RECONNECT_SECONDS:
            self.close()
        if not self.is_waiting:
            self.asked_at, self.is_waiting = now, True
            if self._link is None:
                self._link, self._has_replied = Link(self._host, self.address, self), False
            self._link.send([self._request])

    def close(self) -> None:
        """Close the connection."""
        if self._link is not None:
            self._link.close()
        self._link, self.is_waiting = None, False

    def link_received(self, link: Link, data: bytes) -> None:
        """Take the answer."""
        try:
            for frame in link.frames.feed(data)[:1]:
                self._has_replied = True
                self._read(frame)
        except ValueError:
            self.close()
            self._end("it is not a respkv node; check --nodes and --tls", is_unsuitable=True)

    def link_lost(self, cause: str) -> None:
        """Count the end of the connection as a failure, unless its reason has just been given."""
        was_waiting = self.is_waiting
        self.close()
        if was_waiting or not self.failure:
            self._end(cause, is_down=not self._has_replied)

    def _read(self, frame: bytes) -> None:
        self.is_busy = frame.startswith(b"-BUSY ")
        if len(self._request) == 1:
            self._end("" if b"not_ready:\r\n" in frame else "it is not ready")
        elif self.is_busy:
            self._end("" if self.deployment_ids else shown(text_of(frame)))
        elif is_transient(frame) or frame.startswith((KILLED, TOO_MANY_CLIENTS)):
            self._end(shown(text_of(frame)))
        elif frame.startswith(b"-CLUSTERDOWN "):
            self._end(CLUSTER_MODE, is_unsuitable=True)
        elif frame.startswith((b"-ERR wrong number", b"-ERR unknown command", b"-NOAUTH ")):
            self._end(NEEDS_UPGRADE, is_unsuitable=True)
        elif frame[0] == ERROR:
            self._end(shown(text_of(frame)), is_unsuitable=frame.startswith(b"-DENIED "))
        else:
            semantics, mode, ids, members, words = items_of(frame)[:5]
            facts = [text_of(each) for each in items_of(words)]
            self.reports_gaps, self.is_stalled = b"disconnect-on-gap" in facts, b"stalled" in facts
            self.is_synced, self.reads_stale = b"unsynced" not in facts, b"replica-reads" in facts
            self.deployment_ids = {text_of(each) for each in items_of(ids)}
            self.members = [parse_address(text_of(each).decode()) for each in items_of(members)]
            if text_of(mode) == b"cluster":
                self._end(CLUSTER_MODE, is_unsuitable=True)
            elif int(text_of(semantics)) < SEAL_SEMANTICS:
                self._end(NEEDS_UPGRADE, is_unsuitable=True)
            else:
                self._end("")

    def _end(self, failure: str, is_down: bool = False, is_unsuitable: bool = False) -> None:
        self.is_waiting, self.failure = False, failure
        self.is_down, self.is_unsuitable = is_down, is_unsuitable
        self._on_result(self)
