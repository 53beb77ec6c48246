"""RDB encoding of a stream's entries: listpacks whose ids are differences to a base id.

A listpack starts with its counts and the fields of its first entry. Each entry has flags, the two
differences, its values (with its own fields, if they differ), and its number of elements.
"""

from collections.abc import Iterator
from typing import Final

from mypy_extensions import i64

from respkv.base.errors import BadDataFormat
from respkv.data.keyspace.rdb.listpack import ListpackWriter, listpack_items
from respkv.data.keyspace.rdb.primitives import alternating
from respkv.data.keyspace.rdb.stream_transcoder import DELETED, SAME_FIELDS, transcode
from respkv.data.keyspace.strings.integers import NOT_INTEGER, integer_of
from respkv.data.keyspace.types.streams.node import LONG_ITEM, SEQUENCE_MASK, signed_difference
from respkv.data.keyspace.types.streams.stream import Stream

ENTRIES_PER_LISTPACK: Final = 100
# A listpack's size has 32 bits. One of this size takes no further entry.
LISTPACK_BYTES_FULL: Final = 2 << 30


def pack_entries(
    stream: Stream, bytes_full: i64 = LISTPACK_BYTES_FULL
) -> Iterator[tuple[int, bytes]]:
    """Yield the live entries as listpacks, each with its base id."""
    writer = ListpackWriter()
    fields: list[bytes] = []
    base = base_ms = base_sequence = planned = missing = 0
    left = len(stream)
    for node in stream.nodes.all():
        data, ends = bytes(node.data), [0, *node.ends]
        ms, sequence = node.ms.tolist(), node.sequence.tolist()
        shares_fields = node.fields == fields
        for position in range(len(ms)):
            if not node.is_live(position):
                continue
            if not missing:
                planned = missing = min(left, ENTRIES_PER_LISTPACK)
                left -= missing
                base, base_ms, base_sequence = (
                    node.id_at(position),
                    ms[position],
                    sequence[position],
                )
                fields = node.items_at(position)[::2]
                shares_fields = node.fields == fields
                writer = _begin_listpack(missing, fields)
            start, end = ends[position], ends[position + 1]
            has_own_fields = data[start] != 0
            is_same = _has_fields(data, start + 1, end, fields) if has_own_fields else shares_fields
            writer.add_integer(SAME_FIELDS if is_same else 0)
            writer.add_integer(signed_difference(ms[position], base_ms))
            writer.add_integer(signed_difference(sequence[position], base_sequence))
            if is_same:
                _add_items(writer, data, start + 1, end, has_own_fields)
                writer.add_integer(len(fields) + 3)
            elif has_own_fields:
                _add_own_pairs(writer, data, start + 1, end)
            else:
                _add_pairs(writer, data, start + 1, node.fields)
            missing -= 1
            if writer.size() >= bytes_full:
                writer.replace_first(planned - missing)
                left += missing
                missing = 0
            if not missing:
                yield base, writer.finish()


def _begin_listpack(entries: int, fields: list[bytes]) -> ListpackWriter:
    writer = ListpackWriter()
    writer.add_integer(entries)
    writer.add_integer(0)  # deleted entries
    writer.add_integer(len(fields))
    for field in fields:
        writer.add(field)
    writer.add_integer(0)
    return writer


# These take the part of a node's `data` that has an entry's items.


def _add_items(writer: ListpackWriter, data: bytes, at: i64, end: i64, skips_fields: bool) -> None:
    while at < end:
        if skips_fields:
            at = _item_at(data, at)[1]
        start, at = _item_at(data, at)
        writer.add_part(data, start, at - start)


def _add_own_pairs(writer: ListpackWriter, data: bytes, start: i64, end: i64) -> None:
    items: i64 = 0
    at = start
    while at < end:
        at = _item_at(data, at)[1]
        items += 1
    writer.add_integer(items >> 1)
    _add_items(writer, data, start, end, False)
    writer.add_integer(items + 4)


def _add_pairs(writer: ListpackWriter, data: bytes, at: i64, fields: list[bytes]) -> None:
    writer.add_integer(len(fields))
    for field in fields:
        writer.add(field)
        start, at = _item_at(data, at)
        writer.add_part(data, start, at - start)
    writer.add_integer(2 * len(fields) + 4)


def _has_fields(data: bytes, at: i64, end: i64, fields: list[bytes]) -> bool:
    for field in fields:
        if at == end:
            return False
        start, at = _item_at(data, at)
        if at - start != len(field) or data[start:at] != field:
            return False
        at = _item_at(data, at)[1]
    return at == end


def _item_at(data: bytes, at: i64) -> tuple[i64, i64]:
    """Return where a field or value starts and ends, given the offset of its length."""
    length: i64 = data[at]
    if length == LONG_ITEM:
        length = int.from_bytes(data[at + 1 : at + 5], "little")
        at += 4
    return at + 1, at + 1 + length


def read_entries(base: int, packed: bytes, stream: Stream) -> None:
    """Append the live entries of one listpack to a stream.

    Raises:
        BadDataFormat: this is not a listpack of entries, or their ids do not ascend.
    """
    appended, is_done = transcode(base, packed, stream)
    if not is_done:
        _read_elements(base, listpack_items(packed), stream, appended)


def _read_elements(base: int, elements: list[bytes], stream: Stream, appended: int) -> None:
    """Append the live entries after the first `appended`."""
    count = _number_at(elements, 2)
    if not 0 < count <= len(elements):
        raise BadDataFormat
    base_ms, base_sequence = base >> 64, base & SEQUENCE_MASK
    at = 4 + count
    while at < len(elements):
        flags = _number_at(elements, at)
        ms = (base_ms + _number_at(elements, at + 1)) & SEQUENCE_MASK
        sequence = (base_sequence + _number_at(elements, at + 2)) & SEQUENCE_MASK
        at += 3
        size = count
        if not flags & SAME_FIELDS:
            size = 2 * _number_at(elements, at)
            at += 1
        if size <= 0 or at + size >= len(elements):  # the entry's own length follows
            raise BadDataFormat
        if appended and not flags & DELETED:
            appended -= 1
        elif not flags & DELETED:
            entry_id, items = ms << 64 | sequence, elements[at : at + size]
            if stream.length and entry_id <= stream.last_id:
                raise BadDataFormat
            if flags & SAME_FIELDS:
                items = alternating(elements[3 : 3 + count], items)
            stream.append(entry_id, items)
        at += size + 1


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
