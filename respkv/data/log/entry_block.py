"""Entry blocks: consecutive committed entries of one partition, as backups receive and store them.

A block is a sequence of the WAL's entry records, followed by a CRC-32. Its first record is the
*anchor*: the entry before the block, without its payload. A reader compares the anchor with the last
entry that it has, and so never joins the logs of two different histories.
"""

import struct
from typing import Final

from respkv.base.entry import Entry
from respkv.data.log.records import ENTRY_HEAD, crc_of, entries_of, pack_entry_head

_CHECKSUM: Final = struct.Struct("<I")


def pack_block(partition: int, entries: list[Entry]) -> bytes:
    """Encode `entries[1:]`, with `entries[0]` as the anchor."""
    records = [pack_entry_head(partition, entries[0].without_payload())]
    for entry in entries[1:]:
        records += (pack_entry_head(partition, entry), entry.payload)
    body = b"".join(records)
    return body + _CHECKSUM.pack(crc_of(body, 0))


def is_intact(block: bytes) -> bool:
    """Return whether a block matches its checksum."""
    body = memoryview(block)[: -_CHECKSUM.size]
    return len(body) >= ENTRY_HEAD.size and block.endswith(_CHECKSUM.pack(crc_of(body, 0)))


def unpack_block(block: bytes) -> tuple[int, list[Entry]]:
    """Return a block's partition, and its anchor followed by its entries.

    Raises:
        ValueError: the block is damaged.
    """
    if not is_intact(block):
        raise ValueError("an entry block does not match its checksum")
    partition: int = ENTRY_HEAD.unpack_from(block)[1]
    return partition, entries_of(block[: -_CHECKSUM.size], partition)
