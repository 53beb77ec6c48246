"""RDB encoding of a stream's entries: listpacks whose ids are differences to a base id.

A listpack starts with its counts and the fields of its first entry. Each entry has flags, the two
differences, its values (with its own fields, if they differ), and its number of elements.
"""

from typing import Final

from respkv.errors import BadDataFormat
from respkv.keyspace.rdb.listpack import ListpackWriter
from respkv.keyspace.strings.integers import NOT_INTEGER, integer_of
from respkv.keyspace.types.stream import Stream
from respkv.keyspace.types.stream_node import LONG_ITEM, SEQUENCE_MASK, signed_difference

ENTRIES_PER_LISTPACK: Final = 100

_DELETED: Final = 1
_SAME_FIELDS: Final = 2


def pack_entries(stream: Stream) -> list[tuple[int, bytes]]:
    """Return the live entries as listpacks, each with its base id."""
    packed: list[tuple[int, bytes]] = []
    writer = ListpackWriter()
    fields: list[bytes] = []
    base = base_ms = base_sequence = missing = 0
    left = len(stream)
    for node in stream.nodes:
        data, ends = bytes(node.data), [0, *node.ends]
        ms, sequence = node.ms.tolist(), node.sequence.tolist()
        shares_fields = node.fields == fields
        for position in range(len(ms)):
            if not node.is_live(position):
                continue
            if not missing:
                missing = min(left, ENTRIES_PER_LISTPACK)
                left -= missing
                base, base_ms, base_sequence = (
                    node.id_at(position),
                    ms[position],
                    sequence[position],
                )
                fields = node.items_at(position)[::2]
                shares_fields = node.fields == fields
                writer = _begin_listpack(missing, fields)
            start = ends[position]
            # Most entries are stored as values alone, and need not be unpacked.
            items = None if shares_fields and not data[start] else node.items_at(position)
            is_same = items is None or items[::2] == fields
            writer.add_integer(_SAME_FIELDS if is_same else 0)
            writer.add_integer(signed_difference(ms[position], base_ms))
            writer.add_integer(signed_difference(sequence[position], base_sequence))
            if items is None:
                _add_stored_values(writer, data, start + 1, ends[position + 1])
                writer.add_integer(len(fields) + 3)
            else:
                _add_items(writer, items, is_same)
            missing -= 1
            if not missing:
                packed.append((base, writer.finish()))
    return packed


def _begin_listpack(entries: int, fields: list[bytes]) -> ListpackWriter:
    writer = ListpackWriter()
    writer.add_integer(entries)
    writer.add_integer(0)  # deleted entries
    writer.add_integer(len(fields))
    for field in fields:
        writer.add(field)
    writer.add_integer(0)
    return writer


def _add_stored_values(writer: ListpackWriter, data: bytes, at: int, end: int) -> None:
    """Add the values in a part of a node's `data`."""
    while at < end:
        length = data[at]
        at += 1
        if length == LONG_ITEM:
            length = int.from_bytes(data[at : at + 4], "little")
            at += 4
        writer.add(data[at : at + length])
        at += length


def _add_items(writer: ListpackWriter, items: list[bytes], has_same_fields: bool) -> None:
    if has_same_fields:
        items = items[1::2]
    else:
        writer.add_integer(len(items) // 2)
    for item in items:
        writer.add(item)
    writer.add_integer(len(items) + (3 if has_same_fields else 4))


def read_entries(base: int, elements: list[bytes], stream: Stream) -> None:
    """Append the live entries of one listpack to a stream.

    Raises:
        BadDataFormat: the elements are not entries, or their ids do not ascend.
    """
    count = _number_at(elements, 2)
    if not 0 < count <= len(elements):
        raise BadDataFormat
    base_ms, base_sequence = base >> 64, base & SEQUENCE_MASK
    last_ms, last_sequence = stream.last_id >> 64, stream.last_id & SEQUENCE_MASK
    if not stream.length:
        last_ms = -1
    all_ms: list[int] = []
    sequences: list[int] = []
    entries: list[list[bytes]] = []
    at = 4 + count
    while at < len(elements):
        flags = _number_at(elements, at)
        ms = _wrapped(base_ms + _number_at(elements, at + 1))
        sequence = _wrapped(base_sequence + _number_at(elements, at + 2))
        at += 3
        size = count
        if not flags & _SAME_FIELDS:
            size = 2 * _number_at(elements, at)
            at += 1
        if size <= 0 or at + size >= len(elements):  # the entry's own length follows
            raise BadDataFormat
        if not flags & _DELETED:
            if ms < last_ms or (ms == last_ms and sequence <= last_sequence):
                raise BadDataFormat
            last_ms, last_sequence = ms, sequence
            if flags & _SAME_FIELDS:
                items: list[bytes] = []
                for offset in range(count):
                    items.append(elements[3 + offset])
                    items.append(elements[at + offset])
            else:
                items = elements[at : at + size]
            all_ms.append(ms)
            sequences.append(sequence)
            entries.append(items)
        at += size + 1
    stream.extend(all_ms, sequences, entries)


def _number_at(elements: list[bytes], at: int) -> int:
    if at >= len(elements):
        raise BadDataFormat
    number = integer_of(elements[at])
    if number != NOT_INTEGER:
        return number
    try:
        return int(elements[at])  # logged payloads may spell a number in any way that this accepts
    except ValueError:
        raise BadDataFormat from None


def _wrapped(number: int) -> int:
    return number if 0 <= number < 1 << 60 else number & SEQUENCE_MASK
