"""Decides when the server writes snapshots itself, because the snapshot process lacks memory."""

from typing import Final

from respkv.node.runtime.alarms import Alarms

ALARM: Final = "snapshot_memory"
# Exit status of the snapshot process when an allocation fails: ENOMEM
OUT_OF_MEMORY_STATUS: Final = 12
_KILLED_STATUS: Final = -9  # SIGKILL
PROCESS_BYTES: Final = 32 << 20  # memory of the snapshot process without any data
RETRY_SECONDS_MIN: Final = 300
RETRY_SECONDS_MAX: Final = 3_600


class SnapshotFallback:
    """Retries the snapshot process with exponential backoff, as each attempt risks an OOM kill.

    The process loads the last snapshot before it replays the log. Deleting data therefore helps it
    only once the server has written a smaller snapshot.
    """

    def __init__(self, alarms: Alarms) -> None:
        self._alarms = alarms
        self._retry_at = 0.0  # monotonic seconds
        self._pause_seconds = 0
        self._alarm_at_bytes = 0

    def is_needed(self, now: float, data_bytes: int, copy_bytes: int, headroom: int | None) -> bool:
        """Return whether the server must write the next snapshots itself.

        The process would hold `copy_bytes` of data at once. It is not started if the memory limit
        leaves less `headroom`: Kubernetes would kill the entire container, after every restart.
        """
        if now < self._retry_at:
            return True
        if headroom is None or headroom >= copy_bytes + PROCESS_BYTES:
            return False
        self._raise(data_bytes, f"does not fit: the memory limit leaves {headroom >> 20} MiB")
        return True

    def process_ended(self, status: int, now: float, data_bytes: int) -> None:
        """Handle the snapshot process's exit status."""
        if status == 0:
            self._clear()
        elif status == _KILLED_STATUS:
            self._begin(now, data_bytes, "was killed by SIGKILL, most likely for lack of memory")
        elif status == OUT_OF_MEMORY_STATUS:
            self._begin(now, data_bytes, "ran out of memory")

    def _begin(self, now: float, data_bytes: int, cause: str) -> None:
        self._pause_seconds = min(
            max(2 * self._pause_seconds, RETRY_SECONDS_MIN), RETRY_SECONDS_MAX
        )
        self._retry_at = now + self._pause_seconds
        self._raise(data_bytes, cause)

    def _raise(self, data_bytes: int, cause: str) -> None:
        if ALARM not in self._alarms.active:
            self._alarm_at_bytes = data_bytes
        self._alarms.set(
            ALARM,
            f"the snapshot process {cause}. It needs extra memory equal to the data size "
            f"({data_bytes >> 20} MiB). For now the server writes snapshots itself, and writes "
            "wait meanwhile. Give the node more memory, or delete data and run SAVE",
        )

    def server_saved(self, data_bytes: int) -> None:
        """Note that the server wrote snapshots itself. Retry the process if the data has halved."""
        if data_bytes <= self._alarm_at_bytes // 2:
            self._clear()

    def _clear(self) -> None:
        """Use the snapshot process again."""
        self._retry_at = 0.0
        self._pause_seconds = 0
        self._alarms.clear(ALARM)
