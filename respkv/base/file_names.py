"""The exact names of the files that respkv writes, in a data directory and in a backup.

Both may also hold the user's files. So whatever lists a directory selects names with `fullmatch` of
a pattern here, never by a prefix or a suffix. A pattern covers every released version.

The fixed names, such as `lock`, prove nothing: `node/host/foreign_files.py` checks those files
before a server starts. A user may also come up with a name that is marked "by content".
"""

import re
from typing import Final

_NUMBER: Final = "(?:0|[1-9][0-9]*)"
_HEX_16: Final = "[0-9a-f]{16}"
_HEX: Final = "(?:0|[1-9a-f][0-9a-f]{0,15})"
_SEGMENT: Final = f"wal-(?!0{{16}}){_HEX_16}"
_POSITION: Final = f"(?P<partition>{_NUMBER})-{_HEX_16}-{_HEX}"  # then its index and term
_STATE: Final = f"(?:snapshot|(?:mirror-)?checkpoint)-{_POSITION}"

# --- a data directory ----------------------------------------------------------------------------

SEGMENT: Final = re.compile(_SEGMENT)
SPARE: Final = re.compile("spare-([1-9][0-9]{0,17})")  # by content
SPARE_INODE: Final = ".respkv-inode-{}"  # empty; see `FileSystem.reserve_inodes`
STATE: Final = re.compile(_STATE)  # a snapshot file, a manifest or its mirror
OUTVOTED: Final = re.compile(f"outvoted-snapshot-{_POSITION}")
ENGINE_FILE: Final = re.compile(
    f"(?:records|value|(?:mirror-)?index)-(?P<partition>{_NUMBER})-{_HEX_16}"
)
KEPT_LOG: Final = re.compile(f"backup-log-({_NUMBER})-({_HEX_16})-({_HEX_16})")
SEARCH_INDEX: Final = re.compile(r"search-[0-9a-f]{32}(?:\.tmp)?")  # by content
PROCESS_DIRECTORY: Final = re.compile("process-([1-9][0-9]*)")
SHARED_DIRECTORY: Final = ".respkv-shared"  # see `embedded/shared/files.py`
SHARED_USER: Final = re.compile(f"user-{_HEX_16}")  # in that directory

# The files that a start relies on, apart from the WAL segments.
DURABLE: Final = re.compile(
    f"{_STATE}|(?:records|value|(?:mirror-)?index)-{_NUMBER}-{_HEX_16}|{KEPT_LOG.pattern}"
    rf"|diverged-{_NUMBER}(?:\.respkv)?|identity|log-end|users|backup-state|redis-import\.json"
    rf"|cluster(?:\.respkv-journal)?|settings|rollback-guard|{SPARE.pattern}"
)

# A state that is being written, received or deleted. Each drop of its partition adds a suffix.
UNFINISHED_STATE: Final = re.compile(rf"{_STATE}(?:(?:\.(?:old|export|{_HEX}))?\.new)+")
UNFINISHED_SEGMENT: Final = re.compile(rf"{_SEGMENT}\.new")
RECYCLED_SEGMENT: Final = re.compile(r"segment-[1-9][0-9]*\.new")  # up to 0.5.0; by content
TEMPORARY: Final = re.compile(rf".+\.respkv-{_HEX_16}\.new")  # see `temporary_name`
UNFINISHED_FIXED: Final = (
    "identity.new", "spare.new", "segment.new", "users.new", "backup-state.new",
)  # fmt: skip
# Only a node with peers writes these, and it has the file `cluster`.
UNFINISHED_OF_MEMBER: Final = ("cluster.new", "settings.new", "rollback-guard.new")

# --- a backup ------------------------------------------------------------------------------------

GENERATION: Final = re.compile("generation-([0-9]{8})")
BACKUP_OBJECT: Final = re.compile(
    "generation-[0-9]{8}/(?:head|incomplete|snapshot-[0-9]{4,}-[0-9]{6,}|log-[0-9]{10})"
)
MERGED_OBJECT: Final = re.compile("generation-[0-9]{8}/merged-([0-9]{10})-([0-9]{10})")


def temporary_name(name: str, salt: int) -> str:
    """Return a name for a short-lived file that no user's file has; `salt` is 64 random bits."""
    return f"{name}.respkv-{salt:016x}.new"


def partition_in(pattern: re.Pattern[str], name: str) -> int | None:
    """Return the partition that a file belongs to, or None if its name does not match."""
    match = pattern.fullmatch(name)
    return int(match["partition"]) if match else None
