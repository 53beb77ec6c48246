"""Readiness: whether a node should receive clients, as INFO reports it to probes and tools."""

from collections.abc import Callable
from typing import Final

from respkv.config.tokenizer import to_bytes
from respkv.node.runtime.alarms import Alarms

# The values of `not_ready` in INFO; the name of an alarm that blocks serving is one too.
LOADING: Final = "loading"
WAITING_FOR_PEERS: Final = "waiting_for_peers"
WAITING_TO_JOIN: Final = "waiting_to_join"
REPLAYING: Final = "replaying"
NO_LEADER: Final = "no_leader"
NO_QUORUM: Final = "no_quorum"
CATCHING_UP: Final = "catching_up"
INDEXING: Final = "indexing"

LOADING_ERROR: Final = b"LOADING Redis is loading the dataset in memory"
DETAIL_CHARACTERS_MAX: Final = 2_000  # it may quote the replies of other servers


class Readiness:
    """A node's readiness state. On a node with peers, `HealthMonitor` updates the fields."""

    def __init__(self, alarms: Alarms, indexing: Callable[[], str]) -> None:
        """`indexing` describes the search indexes that a starting node has yet to build."""
        self._indexing = indexing
        self.is_replaying = False  # the last phase of loading: a member applies its own log
        self.replication = ""  # NO_LEADER, NO_QUORUM or CATCHING_UP; empty if healthy
        self.loading_error = LOADING_ERROR  # for commands that need the data, until it is loaded
        self._waiting = ""  # WAITING_FOR_PEERS or WAITING_TO_JOIN
        self._detail = ""
        self._alarms = alarms

    def wait(self, code: str, detail: str) -> None:
        """Report that loading waits for other nodes. Clients retry on LOADING, so that stays."""
        self._waiting, self._detail = code, " ".join(detail[:DETAIL_CHARACTERS_MAX].split())
        self.loading_error = to_bytes(f"LOADING {self._detail}")

    def end_wait(self) -> None:
        """Report that loading continues."""
        self._waiting, self._detail, self.loading_error = "", "", LOADING_ERROR

    def reason(self, is_loading: bool) -> str:
        """Return why the node is not ready, or "" if it is ready."""
        if is_loading:
            return self._waiting or (REPLAYING if self.is_replaying else LOADING)
        reason = min(self._alarms.blocking, default=self.replication)
        return reason or (INDEXING if self._indexing() else "")

    def info_fields(self, is_loading: bool) -> dict[str, object]:
        """Return the readiness fields of INFO."""
        reason = self.reason(is_loading)
        text = self._indexing() if reason == INDEXING else self._detail
        detail = {"not_ready_detail": text} if text else {}
        return {"ready": 0, "not_ready": reason, **detail} if reason else {"ready": 1}
