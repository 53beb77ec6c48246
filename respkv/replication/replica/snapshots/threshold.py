"""The sizes of the log at which work is due under `snapshot-log-bytes auto`, and its cost."""

from typing import Final

from respkv.base.config import Config
from respkv.base.config.parsers import AutoSize
from respkv.data.log.wal import Wal

AUTO_BYTES_MIN: Final = AutoSize().minimum
CHECKPOINT_BYTES_MIN: Final = 64 << 20  # a restart replays this much in a few seconds
# Reading or writing some data costs about as much as applying a log of its size.
LOG_PER_DATA_BYTE: Final = 4
LOG_PER_REWRITTEN_BYTE: Final = 32  # up to `AUTO_BYTES_MIN`
LOG_PER_DIRTY_BYTE: Final = 16  # up to twice `CHECKPOINT_BYTES_MIN`
REPLAY_MS: Final = 10_000  # a checkpoint is due when the log has taken this long to run
COPIED_BYTES_PER_MS: Final = 50_000  # by a checkpoint or a transfer
LOG_SEGMENTS_MIN: Final = 3  # one is written, one is being freed, and one is for a slow checkpoint


def log_limit(config: Config, wal: Wal) -> int:
    """Return `log-bytes-max`, or the least limit that works."""
    configured: int = config["log-bytes-max"]
    return max(configured, LOG_SEGMENTS_MIN * wal.segment_bytes)


def replay_ms_max(copied_bytes: int) -> int:
    """Return how long a replay may take, if copying this many bytes would avoid it."""
    return max(REPLAY_MS, LOG_PER_DATA_BYTE * copied_bytes // COPIED_BYTES_PER_MS)


def auto_log_bytes(data_bytes: int, wal: Wal, log_bytes_max: int) -> int:
    """Return how much log is worth a pass over `data_bytes`, as for a snapshot or a transfer.

    A threshold above the minimum must not make writes wait or snapshots fail:
    - Writes are throttled at half of `log_bytes_max`, and continue during the pass.
    - New files are written beside the old ones. The rest of the disk space is divided equally among
      the log, the data that it adds, the writes that arrive meanwhile, and the copy of the log for
      a backup that is behind.
    """
    wanted = min(LOG_PER_DATA_BYTE * data_bytes, log_bytes_max // 4)
    if wanted > AUTO_BYTES_MIN:
        wanted = min(wanted, (wal.bytes_held() + wal.bytes_left() - data_bytes) // 4)
    return max(wanted, AUTO_BYTES_MIN)


def checkpoint_log_bytes(
    rewritten_bytes: int, dirty_bytes: int, wal: Wal, log_bytes_max: int
) -> int:
    """Return the threshold for checkpoints, by what the last wrote: collections, and all values."""
    for_dirty = min(LOG_PER_DIRTY_BYTE * dirty_bytes, 2 * CHECKPOINT_BYTES_MIN)
    wanted = max(LOG_PER_REWRITTEN_BYTE * rewritten_bytes, for_dirty, CHECKPOINT_BYTES_MIN)
    return min(wanted, auto_log_bytes(rewritten_bytes, wal, log_bytes_max))
