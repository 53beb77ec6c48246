"""Entry blocks keep their entries, and notice damage."""

import pytest

from respkv.base.entry import NOOP, Entry
from respkv.data.log.entry_block import is_intact, pack_block, unpack_block

ENTRIES = [Entry(1, 7, 100, b"anchor"), Entry(2, 8, 101, b"", NOOP), Entry(2, 9, 102, b"payload")]


def fields(entry):
    return entry.term, entry.index, entry.time_ms, entry.payload, entry.kind, entry.semantics


def test_a_block_holds_its_entries_and_the_position_before_them():
    partition, (anchor, *entries) = unpack_block(pack_block(3, ENTRIES))
    assert (partition, fields(anchor)[:4]) == (3, (1, 7, 100, b""))
    assert list(map(fields, entries)) == list(map(fields, ENTRIES[1:]))


def test_every_flipped_bit_and_every_truncation_is_noticed():
    block = pack_block(3, ENTRIES)
    for at in range(len(block)):
        assert not is_intact(block[:at])
        with pytest.raises(ValueError, match="checksum"):
            unpack_block(block[:at] + bytes([block[at] ^ 1]) + block[at + 1 :])
