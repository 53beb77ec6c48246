"""Why a member should not become the leader: the bits that `Raft.restrict` takes.

With any of them it declines a leadership transfer. It still votes and appends.
"""

from typing import Final

STOPPING: Final = 1
DISK_FULL: Final = 2
DISK_STALLED: Final = 4
STATE_LOST: Final = 8  # its state machine is being replaced

DISK_FAILED: Final = DISK_FULL | DISK_STALLED
NEVER_CAMPAIGNS: Final = STOPPING | DISK_STALLED | STATE_LOST  # not even without a leader
