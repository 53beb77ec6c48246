"""How a value is stored in a record, and which values stay in memory.

    kind              payload
    STRING, MUTABLE   the bytes
    1 to 63           a container's dump code: its weight u64, two high-water marks u32, the dump.
                      In place of the first mark a stream has its length, or 0 if release 0.4 wrote it
    PACKED + code     the bytes of the packed form
    ATTACHED          the weight u64, and the name of the file with the value (`attachments.py`)

The *weight* is what a value counts towards `maxmemory` while it is not cached.
"""

from collections.abc import Sequence
from struct import Struct
from typing import Final

from respkv.keyspace.packed.base import PACKED_BYTES, Packed
from respkv.keyspace.packed.forms import PACKED_FORMS, packed_if_small
from respkv.keyspace.strings.dump_reader import DumpReader
from respkv.keyspace.strings.long_string import LongString
from respkv.keyspace.strings.packed import Packer
from respkv.keyspace.strings.shared import unpack_long
from respkv.keyspace.type_table.table import LOADERS, TYPE_NAMES
from respkv.keyspace.types.hash import Hash
from respkv.keyspace.types.stream import Stream
from respkv.keyspace.types.values import Container, Unloaded, Value
from respkv.steps import Steps, finish

STRING: Final = 0
MUTABLE: Final = 64  # a string that was changed in place
LONG: Final = 65  # a `LongString`; only in attachments
ATTACHED: Final = 66
PACKED: Final = 128
WEIGHT_BYTES: Final = 8
_CONTAINER: Final = Struct("<QII")

PINNED_ELEMENTS: Final = 512  # loading more would take a hundred times as long as a command
# Serializing more would pause the server for several milliseconds.
ATTACHED_ELEMENTS: Final = 16_384
ATTACHED_BYTES: Final = 4 << 20
# Between two steps of a checkpoint, commands wait for the dumps of this many pinned elements.
# Further values that they change are frozen, unless an own file costs more than the dump.
AWAITED_ELEMENTS: Final = 65_536
FROZEN_ELEMENTS_MIN: Final = 1_024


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


def needs_preloading(value: Value, size: int) -> bool:
    """Return whether a value must be cached at all times; field deadlines are indexed from there."""
    return needs_attachment(value, size) or (
        isinstance(value, Hash) and value.deadlines is not None
    )


def needs_pinning(value: Value, size: int) -> bool:
    """Return whether a value stays in memory once it is cached."""
    if isinstance(value, (bytes, Packed)):
        return size > ATTACHED_BYTES
    if isinstance(value, Container) and value.references() > PINNED_ELEMENTS:
        return True
    return needs_preloading(value, size)


def encode(value: Value, packer: Packer) -> tuple[int, bytes]:
    """Return the kind and the payload for a value."""
    if isinstance(value, bytes):
        return STRING, value
    value = packed_if_small(value)
    if isinstance(value, Packed):
        return PACKED + value.dump_code(), value.data
    if isinstance(value, Container):
        return value.dump_code(), container_head(value) + value.dump(packer)
    if isinstance(value, LongString):
        return LONG, packer.pack_long(value)
    return MUTABLE, bytes(value)


def container_head(value: Container) -> bytes:
    """Return what precedes the dump in a payload."""
    marks = (len(value), 0) if isinstance(value, Stream) else value.high_water_marks()
    return _CONTAINER.pack(value.memory_bytes(), *marks)


def decode(kind: int, payload: bytes, shared: Sequence[bytes]) -> Value:
    """Undo `encode`."""
    if kind == STRING:
        return payload
    if kind >= PACKED:
        return PACKED_FORMS[kind - PACKED](payload)
    if kind == MUTABLE:
        return bytearray(payload)
    return finish(decoding(kind, DumpReader(payload, shared)))


def decoding(kind: int, payload: DumpReader) -> Steps[Value]:
    """Like `decode`, in steps if the value is a large container."""
    if kind == LONG:
        return unpack_long(payload)
    if kind in (STRING, MUTABLE) or kind >= PACKED:
        return decode(kind, payload.read_rest(), ())
    _, elements, element_bytes = payload.unpack(_CONTAINER)
    value = yield from LOADERS[kind](payload)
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
    if kind in (STRING, MUTABLE):
        return len(payload)
    if kind >= PACKED:
        return PACKED_BYTES + len(payload)
    return int.from_bytes(payload[:WEIGHT_BYTES], "little")
