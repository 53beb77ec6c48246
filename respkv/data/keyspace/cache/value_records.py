"""How a value is stored in a record, and which values stay in memory.

    kind              payload
    STRING, MUTABLE   the bytes
    1 to 63           a container's dump code: its weight u64, two high-water marks u32, the dump.
                      In place of the first mark a stream has its length, or 0 if release 0.4 wrote it
    PACKED + code     the bytes of the packed form
    ATTACHED          the weight u64, and the name of the file with the value (`attachments.py`)
    PAGED             the weight u64, the type code u8, and the `paged_head` (`pinned.py`)
    PAGE, NODE        in a subtable: the dump of a `Page`, or of a stream's `Node`

The *weight* is what a value counts towards `maxmemory` while it is not cached.
"""

from collections.abc import Callable
from struct import Struct
from typing import Final

from respkv.base.steps import Steps, finish
from respkv.data.keyspace.cache.page import Page, load_page
from respkv.data.keyspace.flat.columns import HASH, SET, ZSET
from respkv.data.keyspace.flat.forms import load_flat
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.long_string import LongString
from respkv.data.keyspace.strings.shared import unpack_long
from respkv.data.keyspace.type_table.table import LOADERS, PACKED_FORMS, TYPE_NAMES
from respkv.data.keyspace.types.collection import FLAT_ELEMENT_BYTES
from respkv.data.keyspace.types.packed import PACKED_BYTES, Packed, packed_if_small
from respkv.data.keyspace.types.streams.node import Node, load_node
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.keyspace.types.values import (
    ATTACHED_BYTES,
    SMALL_ELEMENTS,
    Container,
    Unloaded,
    Value,
)

STRING: Final = 0
MUTABLE: Final = 64  # a string that was changed in place
LONG: Final = 65  # a `LongString`; only in attachments
ATTACHED: Final = 66
PAGED: Final = 67
PAGE: Final = 68
NODE: Final = 69
PACKED: Final = 128
WEIGHT_BYTES: Final = 8
_CONTAINER: Final = Struct("<QII")

ATTACHED_ELEMENTS: Final = 16_384  # as `ATTACHED_BYTES`

Loader = Callable[[int, DumpReader], Steps[Container]]  # takes the code of the dump


def memory_size(value: Value) -> int:
    """Return the estimated memory of a value."""
    return len(value) if isinstance(value, (bytes, bytearray)) else value.memory_bytes()


def element_count(value: Value) -> int:
    """Return how many objects a dump of the value visits."""
    if isinstance(value, Packed) or not isinstance(value, Container):
        return 1
    return value.references()


def needs_attachment(value: Value, size: int) -> bool:
    """Return whether a value of this memory size is too large for a record."""
    if size > ATTACHED_BYTES or isinstance(value, LongString):
        return True
    return element_count(value) > ATTACHED_ELEMENTS


def needs_pinning(value: Value, size: int) -> bool:
    """Return whether a value must be cached at all times, as no record can stand for it."""
    if isinstance(value, (bytes, Packed)):
        return size > ATTACHED_BYTES
    return (isinstance(value, Container) and value.is_paged()) or needs_attachment(value, size)


def encode(value: Value) -> tuple[int, bytes]:
    """Return the kind and the payload for any value but a `LongString`, which is always attached."""
    if isinstance(value, bytes):
        return STRING, value
    if isinstance(value, (Page, Node)):
        return PAGE if isinstance(value, Page) else NODE, value.dump()
    value = packed_if_small(value)
    if isinstance(value, Packed):
        return PACKED + value.dump_code(), value.data
    if isinstance(value, Container):
        return value.dump_code(), container_head(value) + value.dump()
    return MUTABLE, bytes(value)


def container_head(value: Container) -> bytes:
    """Return what precedes the dump in a payload."""
    marks = (len(value), 0) if isinstance(value, Stream) else value.high_water_marks()
    return _CONTAINER.pack(value.memory_bytes(), *marks)


def decode(kind: int, payload: bytes) -> Value:
    """Undo `encode`."""
    if kind == STRING:
        return payload
    if kind >= PACKED:
        return PACKED_FORMS[kind - PACKED](payload)
    if kind == MUTABLE:
        return bytearray(payload)
    if kind == PAGE:
        return load_page(payload)
    if kind == NODE:
        return load_node(DumpReader(payload))
    if loads_flat(kind, payload):
        value, head = load_flat(kind, payload, _CONTAINER.size), _CONTAINER.unpack_from(payload)
        value.set_high_water_marks(head[1], head[2])
        return value
    return finish(decoding(kind, DumpReader(payload), load_object))


def loads_flat(kind: int, payload: bytes) -> bool:
    """Return whether `decode` gives a flat value."""
    count = int.from_bytes(payload[_CONTAINER.size : _CONTAINER.size + 4], "little")
    is_medium = count > SMALL_ELEMENTS and len(payload) <= FLAT_ELEMENT_BYTES * count
    return is_medium and kind in (HASH, SET, ZSET)


def load_object(code: int, dump: DumpReader) -> Steps[Container]:
    """Return the container that a dump describes, with all its elements in memory."""
    return LOADERS[code](dump)


def decoding(kind: int, payload: DumpReader, load: Loader) -> Steps[Value]:
    """Like `decode`, in steps if the value is a large container."""
    if kind == LONG:
        return unpack_long(payload)
    if kind in (STRING, MUTABLE) or kind >= PACKED:
        return decode(kind, payload.read_rest())
    _, elements, element_bytes = payload.unpack(_CONTAINER)
    value = yield from load(kind, payload)
    value.set_high_water_marks(elements, element_bytes)
    return value


def unloaded(kind: int, start: bytes, size: int) -> Unloaded:
    """Return what the start of a payload of this size tells about its value."""
    if kind in (STRING, MUTABLE):
        return Unloaded("string", size, size, None)
    if kind >= PACKED:
        return Unloaded(TYPE_NAMES[kind - PACKED], start[0], PACKED_BYTES + size, None)
    weight, length, _ = _CONTAINER.unpack_from(start)
    if kind in PACKED_FORMS:  # the dumps of these types begin with their count
        length = int.from_bytes(start[_CONTAINER.size : _CONTAINER.size + 4], "little")
    return Unloaded(TYPE_NAMES[kind], length or -1, weight, None)


def weight_of(kind: int, payload: bytes) -> int:
    """Return the weight of a record's value. Checkpoints store their sum, so it must not change."""
    if kind in (STRING, MUTABLE, PAGE, NODE):
        return len(payload)
    if kind >= PACKED:
        return PACKED_BYTES + len(payload)
    return int.from_bytes(payload[:WEIGHT_BYTES], "little")
