"""What a node knows about backups: their holds on the log, and how current they are.

The backup tool reports both to every node. They are stored in the file `backup-state`, which may
lag by a few seconds: an older hold only retains more of the log.
"""

import json
import logging
from contextlib import closing
from dataclasses import asdict, dataclass, field
from typing import Final

from respkv.data.keyspace.slots import PARTITIONS_MAX
from respkv.data.log.files import FileSystem, join, replace_file

logger = logging.getLogger("respkv")

FILE: Final = "backup-state"
CHILDREN: Final = PARTITIONS_MAX  # in a hold: the partitions that will split off


@dataclass
class Hold:
    """A backup's hold on the entries that it has not stored yet."""

    stored: dict[int, int]  # by partition: the index of the last entry that the backup has
    expires_ms: int  # Unix time; 0: never

    def index_of(self, partition: int) -> int | None:
        """Return the index after which the backup needs a partition's entries, or None."""
        return self.stored.get(partition, self.stored.get(CHILDREN))


@dataclass
class BackupState:
    """The holds by name, and the Unix times that backups have reached (0: never)."""

    server_id: str = ""  # identifies a standalone server, which has no cluster id
    holds: dict[str, Hold] = field(default_factory=dict)
    stored_ms: int = 0  # by any backup
    followed_ms: int = 0  # by `respkv backup follow`
    gap_ms: int = 0  # when `respkv backup follow` last found a gap

    def held_index(self, partition: int) -> int | None:
        """Return the index after which backups need a partition's entries; None: they need none."""
        held = [hold.index_of(partition) for hold in self.holds.values()]
        return min([index for index in held if index is not None], default=None)

    def expire(self, now_ms: int) -> None:
        """Drop the holds of tools that have stopped renewing them."""
        self.holds = {
            name: hold for name, hold in self.holds.items() if not 0 < hold.expires_ms < now_ms
        }

    def encode(self) -> bytes:
        """Return the contents of the file."""
        return json.dumps(asdict(self)).encode()


def write_state(fs: FileSystem, directory: str, data: bytes) -> None:
    """Store an encoded state durably. This waits for the disk, and may run on any thread."""
    replace_file(fs, directory, FILE, data)


def read_state(fs: FileSystem, directory: str) -> BackupState:
    """Return the stored state; an empty one if the file is missing or damaged."""
    if FILE not in fs.names(directory):
        return BackupState()
    path = join(directory, FILE)
    with closing(fs.open(path)) as file:
        data = file.read_at(0, file.size())
    try:
        fields = json.loads(data)
        holds = {
            name: Hold({int(at): index for at, index in hold["stored"].items()}, hold["expires_ms"])
            for name, hold in fields["holds"].items()
        }
        times = [fields[name] for name in ("stored_ms", "followed_ms", "gap_ms")]
        return BackupState(fields["server_id"], holds, *times)
    except ValueError, KeyError, TypeError, AttributeError:
        logger.warning("%s is damaged: until a backup tool connects, no log is kept for it", path)
        return BackupState()
