"""The numbers and names of the Raft groups that share a WAL."""

from typing import Final

METADATA_GROUP: Final = 1 << 16  # every other group has the number of its partition
TAKEOVER_VERSIONS: Final = 10**9  # a takeover raises the topology's version to the next multiple


def group_name(number: int) -> str:
    """Return what a message calls a group."""
    return "the metadata group" if number == METADATA_GROUP else f"partition {number}"
