"""Readiness: whether a node should receive clients, as INFO reports it to probes and tools."""

from typing import Final

from respkv.node.runtime.alarms import Alarms

# The values of `not_ready` in INFO; the name of an alarm that blocks serving is one too.
LOADING: Final = "loading"
REPLAYING: Final = "replaying"
NO_LEADER: Final = "no_leader"
NO_QUORUM: Final = "no_quorum"
CATCHING_UP: Final = "catching_up"


class Readiness:
    """A node's readiness state. On a node with peers, `HealthMonitor` updates the fields."""

    def __init__(self, alarms: Alarms) -> None:
        self.is_replaying = False  # the last phase of loading: a member applies its own log
        self.replication = ""  # NO_LEADER, NO_QUORUM or CATCHING_UP; empty if healthy
        self._alarms = alarms

    def reason(self, is_loading: bool) -> str:
        """Return why the node is not ready, or "" if it is ready."""
        if is_loading:
            return REPLAYING if self.is_replaying else LOADING
        return min(self._alarms.blocking, default=self.replication)

    def info_fields(self, is_loading: bool) -> dict[str, object]:
        """Return the readiness fields of INFO."""
        reason = self.reason(is_loading)
        return {"ready": 0, "not_ready": reason} if reason else {"ready": 1}
