"""Converts a stream's listpack straight into nodes, byte by byte.

Compiled, this creates no object for an entry, and is several times as fast as `stream_entries.py`.
It stops at anything unusual, and leaves the rest of the listpack and all errors to that module. The
nodes are exactly those that `Stream.append` would build.
"""

from struct import Struct
from typing import Final

from mypy_extensions import i64

from respkv.data.keyspace.rdb.listpack import copy_bytes
from respkv.data.keyspace.strings.integers import NOT_INTEGER, integer_in
from respkv.data.keyspace.types.streams.node import (
    LONG_ITEM,
    NODE_BYTES_MAX,
    NODE_ENTRIES_MAX,
    SEQUENCE_MASK,
    back_length_bytes,
    integer_bytes,
    string_bytes,
)
from respkv.data.keyspace.types.streams.stream import Stream

DELETED: Final = 1  # the flags of an entry
SAME_FIELDS: Final = 2

_HEADER: Final = Struct("<IH")  # the numbers of bytes and of elements
_PACKED_BYTES_MAX: Final = 256 << 10  # in a longer listpack, the values take most of the time
_GROWTH_MAX: Final = 3  # an element takes at most this many times its size in a node
_FIELDS_ROOM: Final = 2 * NODE_BYTES_MAX  # for fields that only the node repeats in each entry
_NATIVE_END: Final = 1 << 60  # sums of smaller numbers fit in a machine word


def transcode(base: int, packed: bytes, stream: Stream) -> tuple[int, bool]:
    """Append a listpack's first live entries; return how many, and whether it is valid and done."""
    first = stream.last_node().first if stream.nodes.count else 0
    parts = base | first | stream.last_id
    if len(packed) > _PACKED_BYTES_MAX or (parts >> 64 | parts & SEQUENCE_MASK) >= _NATIVE_END:
        return 0, False
    length = stream.length
    transcoder = _Transcoder(packed, stream, base >> 64, base & SEQUENCE_MASK)
    try:
        is_done = transcoder.run()
    except IndexError, ValueError:
        is_done = False
    transcoder.flush()
    return stream.length - length, is_done


class _Transcoder:
    """Reads elements at `_at`, and collects entries for the last node until `flush`.

    Reading raises IndexError or ValueError at an element that is unusual or cut off.
    """

    def __init__(self, packed: bytes, stream: Stream, base_ms: i64, base_sequence: i64) -> None:
        self._packed = packed
        self._at: i64 = _HEADER.size
        self._stream = stream
        self._base_ms: i64 = base_ms
        self._base_sequence: i64 = base_sequence
        # The entries that were read, in the form of `Node.data`.
        self._data: bytearray = bytearray(_GROWTH_MAX * len(packed) + _FIELDS_ROOM)
        self._written: i64 = 0
        self._text_bytes: i64 = 0  # of the items in the current entry
        self._packed_bytes: i64 = 0  # of the same in a listpack
        # The collected entries, and their part of `_data`.
        self._collected: i64 = 0
        self._start: i64 = 0
        self._end: i64 = 0
        self._ms: bytearray = bytearray()
        self._sequences: bytearray = bytearray()
        self._ends: bytearray = bytearray()
        # The last node: how many entries it can still take, and the size of its `data`.
        self._room: i64 = 0
        self._node_data_bytes: i64 = 0
        self._node_listpack_bytes: i64 = 0
        self._first_ms: i64 = 0
        self._first_sequence: i64 = 0
        self._node_fields: list[bytes] = []
        self._node_fields_bytes: i64 = 0  # in a listpack

    def run(self) -> bool:
        """Read the listpack; return False at the first unusual entry, or if it is invalid."""
        stream = self._stream
        fields = self._read_fields()
        count: i64 = len(fields)
        fields_bytes: i64 = sum(map(len, fields))
        fields_packed_bytes = self._packed_bytes
        plain_bytes: i64 = 2 + integer_bytes(count + 3)  # the flags, and the number of elements
        last_ms: i64 = stream.last_id >> 64 if stream.nodes.count else -1
        last_sequence: i64 = stream.last_id & SEQUENCE_MASK
        if stream.nodes.count:
            self._use_last_node()
        shares_fields = not stream.nodes.count or self._node_fields == fields
        elements: i64 = count + 4
        packed = self._packed
        end: i64 = len(packed) - 1
        while self._at < end:
            flags: i64 = packed[self._at]
            if flags > DELETED | SAME_FIELDS:
                return False
            self._at += 2
            ms = self._sum_with(self._base_ms)
            sequence = self._sum_with(self._base_sequence)
            start = self._written
            # A plain entry is copied as its values, and any other with its fields at first.
            is_plain = shares_fields and flags >= SAME_FIELDS
            pairs = count
            if is_plain:
                self._copy_entry(count)
                self._text_bytes += fields_bytes
            elif flags >= SAME_FIELDS:
                self._copy_entry_with(fields)
                self._packed_bytes += fields_packed_bytes
            else:
                pairs = self._integer()
                if not 0 < pairs < end:
                    return False
                self._copy_entry(2 * pairs)
                elements += pairs + 1
            elements += pairs + 4
            if packed[self._at] < 0x80:  # the entry's number of elements
                self._at += 2
            else:
                self._integer()
            if self._at > end:
                return False
            if flags & DELETED:
                self._written = start
                continue
            if ms < last_ms or (ms == last_ms and sequence <= last_sequence):
                return False
            last_ms = ms
            last_sequence = sequence
            size = self._node_listpack_bytes + self._text_bytes
            if self._collected == self._room or size >= NODE_BYTES_MAX:
                self.flush()
                node_fields = fields if is_plain else self._fields_at(start)
                stream.start_node(int(ms) << 64 | int(sequence), node_fields)
                self._use_last_node()
                self._start, shares_fields = start, node_fields == fields
            self._collect(ms, sequence, plain_bytes if is_plain else self._settle(start, pairs))
        header = _HEADER.pack(end + 1, min(elements, 0xFFFF))
        return self._at == end and packed.startswith(header) and packed[end] == 0xFF

    def flush(self) -> None:
        """Add the collected entries to the last node."""
        count = self._collected
        if count:
            self._collected = 0
            self._stream.last_node().append_stored(
                self._data[self._start : self._end],
                self._ms[: 8 * count],
                self._sequences[: 8 * count],
                self._ends[: 4 * count],
                self._node_listpack_bytes,
            )
            self._stream.count_appended(count)

    def _use_last_node(self) -> None:
        node = self._stream.last_node()
        room = NODE_ENTRIES_MAX - len(node.ends)
        first_ms: int = node.first >> 64
        first_sequence: int = node.first & SEQUENCE_MASK
        self._room, self._first_ms, self._first_sequence = room, first_ms, first_sequence
        self._node_data_bytes, self._node_listpack_bytes = len(node.data), node.listpack_bytes
        self._node_fields = node.fields
        self._node_fields_bytes = sum([string_bytes(field) for field in node.fields])
        self._ms = bytearray(first_ms.to_bytes(8, "little") * room)
        self._sequences = bytearray(first_sequence.to_bytes(8, "little") * room)
        self._ends = bytearray(4 * room)

    def _collect(self, ms: i64, sequence: i64, counts_bytes: i64) -> None:
        position = self._collected
        size = counts_bytes + self._packed_bytes
        size += _write_id_part(self._ms, 8 * position, self._first_ms, ms)
        size += _write_id_part(self._sequences, 8 * position, self._first_sequence, sequence)
        self._node_listpack_bytes += size
        _overwrite(self._ends, 4 * position, 0, self._node_data_bytes + self._written - self._start)
        self._collected = position + 1
        self._end = self._written

    # --- the last entry in `_data`, while it has its fields ----------------------------------

    def _settle(self, start: i64, pairs: i64) -> i64:
        """Drop the fields if they are the node's; return the size of its flags and counts."""
        if pairs != len(self._node_fields) or not self._has_node_fields(start):
            self._data[start] = 1  # it has its own fields
            return 2 + integer_bytes(pairs) + integer_bytes(2 * pairs + 4)
        data = self._data
        at = written = start + 1
        while at < self._written:
            at = self._item_at(at)[1]
            end = self._item_at(at)[1]
            while at < end:
                data[written] = data[at]
                at += 1
                written += 1
        self._written = written
        self._packed_bytes -= self._node_fields_bytes
        return 2 + integer_bytes(pairs + 3)

    def _has_node_fields(self, start: i64) -> bool:
        data, at = self._data, start + 1
        for field in self._node_fields:
            at, end = self._item_at(at)
            if end - at != len(field):
                return False
            offset: i64 = 0
            while at + offset < end:
                if data[at + offset] != field[offset]:
                    return False
                offset += 1
            at = self._item_at(end)[1]
        return True

    def _fields_at(self, start: i64) -> list[bytes]:
        fields: list[bytes] = []
        at = start + 1
        while at < self._written:
            at, end = self._item_at(at)
            fields.append(bytes(self._data[at:end]))
            at = self._item_at(end)[1]
        return fields

    def _item_at(self, at: i64) -> tuple[i64, i64]:
        """Return where a field or value starts and ends, given the offset of its length."""
        length: i64 = self._data[at]
        if length == LONG_ITEM:
            length = int.from_bytes(self._data[at + 1 : at + 5], "little")
            at += 4
        return at + 1, at + 1 + length

    # --- elements ----------------------------------------------------------------------------

    def _read_fields(self) -> list[bytes]:
        self._integer()  # the numbers of live and of deleted entries
        self._integer()
        fields: list[bytes] = []
        for _ in range(int(self._integer())):
            self._text_bytes = 0
            self._copy_value()
            fields.append(bytes(self._data[self._written - self._text_bytes : self._written]))
        self._integer()
        if not fields:
            raise ValueError
        self._start = self._written
        return fields

    def _sum_with(self, base: i64) -> i64:
        difference: i64 = self._packed[self._at]
        if difference < 0x80:
            self._at += 2
            return base + difference
        difference = self._integer()
        if not -base <= difference < _NATIVE_END:
            raise ValueError
        return base + difference

    def _integer(self) -> i64:
        packed, at = self._packed, self._at
        first: i64 = packed[at]
        if first < 0x80:
            self._at = at + 2
            return first
        if 0xC0 <= first < 0xE0:
            self._at = at + 3
            return ((first & 15) - (first & 16)) * 256 + packed[at + 1]
        if not 0xF1 <= first <= 0xF4:
            raise ValueError
        last = at + (8 if first == 0xF4 else first - 0xEF)
        self._at = last + 2
        number: i64 = packed[last]
        number -= 2 * (number & 0x80)
        while last > at + 1:
            last -= 1
            number = number * 256 + packed[last]
        return number

    def _copy_entry(self, items: i64) -> None:
        self._data[self._written] = 0  # it has the fields of its node
        self._written += 1
        self._text_bytes = 0
        self._packed_bytes = 0
        while items:
            self._copy_value()
            items -= 1

    def _copy_entry_with(self, fields: list[bytes]) -> None:
        self._copy_entry(0)
        for field in fields:
            self._write(field, 0, len(field))
            self._copy_value()

    def _copy_value(self) -> None:
        packed, at = self._packed, self._at
        first: i64 = packed[at]
        if 0x80 <= first < 0xC0:
            self._copy_string(at + 1, first & 63)
        elif 0xE0 <= first < 0xF0:
            length: i64 = (first & 15) * 256 + packed[at + 1]
            if length < 64:
                raise ValueError
            self._copy_string(at + 2, length)
        else:
            self._copy_integer(self._integer())

    def _copy_string(self, start: i64, length: i64) -> None:
        packed, end = self._packed, start + length
        size = end - self._at
        size += 1 if size < 128 else back_length_bytes(size)
        self._at += size
        self._packed_bytes += size
        if self._at >= len(packed):
            raise ValueError
        if length and packed[start] <= 0x39 and integer_in(packed, start, end) != NOT_INTEGER:
            raise ValueError  # Redis would have stored it as an integer, which has another size
        self._write(packed, start, length)

    def _copy_integer(self, number: i64) -> None:
        self._packed_bytes += integer_bytes(number)
        if number < 0:
            text = b"%d" % int(number)
            self._write(text, 0, len(text))
            return
        length: i64 = 1
        power: i64 = 10
        while number >= power and length < 18:
            power *= 10
            length += 1
        if number >= power:
            length += 1
        data, start = self._data, self._written
        data[start] = length
        at = start + length
        while at > start:
            rest = number // 10
            data[at] = 0x30 + (number - 10 * rest)
            number = rest
            at -= 1
        self._written = start + 1 + length
        self._text_bytes += length

    def _write(self, source: bytes, start: i64, length: i64) -> None:
        data, at = self._data, self._written + 1
        if length < LONG_ITEM:
            data[at - 1] = length
        else:
            data[at - 1 : at + 4] = b"\xff" + int(length).to_bytes(4, "little")
            at += 4
        copy_bytes(source, start, length, data, at)
        self._written = at + length
        self._text_bytes += length


def _write_id_part(words: bytearray, at: i64, first: i64, number: i64) -> i64:
    """Replace a copy of `first` by `number`; return the size of their difference in a listpack."""
    if number == first:
        return 2
    _overwrite(words, at, first, number)
    return integer_bytes(number - first)


def _overwrite(words: bytearray, at: i64, old: i64, new: i64) -> None:
    """Replace a little-endian number; the high bytes that stay the same are not written."""
    while old != new:
        words[at] = new & 0xFF
        old >>= 8
        new >>= 8
        at += 1
