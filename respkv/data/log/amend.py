"""Replaces an entry's payload in a closed WAL with one of the same size, so no offset changes."""

from respkv.base.entry import Entry
from respkv.data.log.files import FileSystem, join
from respkv.data.log.records import pack_batch, pack_entry_head, unpack_records
from respkv.data.log.segment import read_segment, segment_names


def amend_entry(
    fs: FileSystem, directory: str, partition: int, entry: Entry, payload: bytes
) -> None:
    """Rewrite the entry's segment with `payload` in place of its own, so that no offset changes.

    The log must be intact and not open. The segment is replaced atomically: a crash leaves either
    the old file or the complete new one.

    Raises:
        ValueError: the log does not contain the entry, or the payload has a different size.
    """
    if len(payload) != len(entry.payload):
        raise ValueError(f"the new payload for {entry} has a different size: {len(payload)} bytes")
    head = pack_entry_head(partition, entry)
    # The last write of an entry is the valid one
    for name in reversed(segment_names(fs, directory)):
        segment = read_segment(fs, directory, name)
        for batch in reversed(segment.batches):
            at = _last_record(batch.records, head + entry.payload)
            if at < 0:
                continue
            at += len(head)
            records = [batch.records[:at], payload, batch.records[at + len(payload) :]]
            packed = pack_batch(
                batch.offset, segment.salt, batch.lsn, batch.durable_lsn, records, batch.count
            )
            _rewrite_segment(fs, directory, name, batch.offset, packed)
            return
    raise ValueError(f"{entry} of partition {partition} is not in the log")


def _last_record(records: bytes, record: bytes) -> int:
    """Return the offset of the last occurrence of `record`, or -1; skip matches inside payloads."""
    at = records.rfind(record)
    while at >= 0:
        try:
            unpack_records(records[:at])
        except ValueError:  # the match begins inside another record
            at = records.rfind(record, 0, at + len(record) - 1)
        else:
            break
    return at


def _rewrite_segment(fs: FileSystem, directory: str, name: str, offset: int, batch: bytes) -> None:
    path = join(directory, name)
    old = fs.open(path)
    data = old.read_at(0, old.size())
    old.close()
    file = fs.open(path + ".new", create=True)
    file.write_at(0, data[:offset] + batch + data[offset + len(batch) :])
    file.datasync()
    file.close()
    fs.rename(path + ".new", path)
    fs.sync_directory(directory)
