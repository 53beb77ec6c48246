"""Writes a snapshot file with any chunks."""

from respkv.data.log.chunks import frame_chunks
from respkv.data.log.files import FileSystem, replace_file
from respkv.data.log.snapshot import SnapshotName, snapshot_head


def write_snapshot(fs: FileSystem, directory: str, name: str, chunks: list[bytes]) -> None:
    """Write the file durably."""
    head = snapshot_head(SnapshotName(name))
    replace_file(fs, directory, name, head + frame_chunks(len(head), [*chunks, b""]))
