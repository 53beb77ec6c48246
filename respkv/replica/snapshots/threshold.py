"""The size of the log at which snapshots are due under `snapshot-log-bytes auto`."""

from typing import Final

from respkv.config.parsers import AutoSize
from respkv.log.wal import Wal

AUTO_BYTES_MIN: Final = AutoSize().minimum
# A snapshot loads and writes all data, which costs about as much as replaying a log of its size.
LOG_PER_SNAPSHOT_BYTE: Final = 4


def auto_log_bytes(snapshot_bytes: int, wal: Wal, log_bytes_max: int) -> int:
    """Return the threshold for a node whose current snapshots take `snapshot_bytes`.

    A threshold above the minimum must not make writes wait or snapshots fail:
    - Writes are throttled at half of `log_bytes_max`, and continue while a snapshot is built.
    - The new snapshots are written beside the old ones. The rest of the disk space is divided
      equally among the log, the data that it adds to the snapshots, the writes that arrive
      meanwhile, and the copy of the log for a backup that is behind.
    """
    wanted = min(LOG_PER_SNAPSHOT_BYTE * snapshot_bytes, log_bytes_max // 4)
    if wanted > AUTO_BYTES_MIN:
        wanted = min(wanted, (wal.bytes_held() + wal.bytes_left() - snapshot_bytes) // 4)
    return max(wanted, AUTO_BYTES_MIN)
