"""The value types that a key can hold.

A string is `bytes`. After APPEND or SETRANGE changed it in place it is a `bytearray`, and above 1
MiB a `LongString`. Every other type is a `Container` subclass in its own module, which this module
does not import. `keyspace/type_table` declares each type to the rest of the code.
"""

from collections.abc import Iterator
from typing import Any, ClassVar, Final

from respkv.data.keyspace.strings.long_string import LongString
from respkv.data.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.data.keyspace.types.encoding_limits import Limits

# The bounds of a container that has a packed form (`packed.py`).
SMALL_ELEMENTS: Final = 32
SMALL_PEAK: Final = 255  # the most elements that it has ever had
ATTACHED_BYTES: Final = 4 << 20  # serializing more would pause the server for several milliseconds

# Of a dump: its bytes, or strings for a `Packer`. Adjacent lists of strings are packed as one.
Piece = bytes | list[bytes]

PIECE_ITEMS: Final = 2_048  # packing them takes under a millisecond
PIECE_BYTES: Final = 256 << 10


class Container:
    """Base class of all values that are not strings.

    Type codes are part of the dump format: 1 hash, 2 list, 3 set, 4 zset, 5 stream, 6 hash with
    field deadlines, 7 stream with an extension, 8 JSON document. A command that empties a container
    deletes it (streams and documents excepted).
    """

    __slots__ = ("heat",)

    type_code: ClassVar[int] = -1
    type_name: ClassVar[str] = ""
    reserves_memory: ClassVar[bool] = False  # a copy becomes resident only as it is changed

    def __init__(self) -> None:
        self.heat: int = 0  # recent uses, which decide the form: see `keyspace/packing.py`

    def __len__(self) -> int:
        """Return the number of elements."""
        raise NotImplementedError

    def references(self) -> int:
        """Return about how many elements `free_some` will have to drop."""
        return len(self)

    def is_small(self) -> bool:
        """Return whether this unpacked value may have a packed form, without traversing it."""
        return False

    def packed(self) -> Container | None:
        """Return the packed form of a value that `is_small`; None if an element is too long."""
        return None

    def unpacked(self) -> Container:
        """Return this value, or its equivalent with objects if it is packed or flat."""
        return self

    def encoding(self, limits: Limits) -> bytes:
        """Return the name that OBJECT ENCODING reports."""
        raise NotImplementedError

    def high_water_marks(self) -> tuple[int, int]:
        """Return the most elements and the longest one so far, if `encoding` needs more than a dump."""
        return 0, 0

    def set_high_water_marks(self, elements: int, element_bytes: int) -> None:
        """Give a loaded value its `high_water_marks`."""

    def memory_bytes(self) -> int:
        """Return the estimated memory, without traversing the elements."""
        raise NotImplementedError

    def unpacked_bytes(self) -> int:
        """Like `memory_bytes`, but with all elements unpacked for a command."""
        return self.memory_bytes()

    def copy(self) -> Container:
        """Return an independent copy. Whoever holds a paged one must drop its subtables."""
        return self.with_subtables([each.copy(each.registry) for each in self.subtables()])

    def dump_code(self) -> int:
        """Return the type code of the dump; state that older releases lack needs its own."""
        return self.type_code

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        """Serialize the content, order included, in the form that its declared loader reads.

        `packer` may replace strings that are shared with other values by references. The loader
        receives those strings as an argument.
        """
        raise NotImplementedError

    def pieces(self) -> Iterator[Piece]:
        """Return the dump in pieces, which bound its memory. The value must not change meanwhile."""
        return iter([self.dump()])

    def free_some(self, items: int) -> int:
        """Drop at most `items` elements and return how many were dropped; 0 when no object is left."""
        return 0

    def part_items(self) -> int:
        """Return how many elements a loop over all of them should take at a time."""
        count = min(PIECE_BYTES * len(self) // self.memory_bytes() + 1, PIECE_ITEMS)
        return int(min([count] + [each.table.limit_part(count) for each in self.subtables()]))

    # --- the paged form (`keyspace/paged`); `Any` stands for its `Subtable` ---------------------

    def may_need_other_form(self, elements_max: int) -> bool:
        """Return quickly whether it may have grown enough for pages, or become too small for them."""
        return False

    def is_paged(self) -> bool:
        """Return whether the elements are records of their own, behind the cache."""
        return False

    def subtables(self) -> list[Any]:
        """Return the tables with those records."""
        return []

    def head(self) -> bytes:
        """Serialize what a paged value keeps outside its subtables."""
        raise NotImplementedError

    def head_bytes(self) -> int:
        """Return the estimated memory of the elements in that head."""
        return 0

    def with_subtables(self, subtables: list[Any]) -> Container:
        """Return an equal paged value that uses these copies of its subtables."""
        raise NotImplementedError

    def view(self) -> Container:
        """Return the present content, for a reader that takes several steps. No key may hold it."""
        if not self.is_paged():
            return self.copy()
        return self.with_subtables([each.view() for each in self.subtables()])


class Unloaded(Container):
    """Stands for a value of any type that stays on disk; see `Keyspace.glance`. It is never cached."""

    __slots__ = ("length", "loss", "stored_type", "weight")

    def __init__(self, stored_type: str, length: int, weight: int, loss: Exception | None) -> None:
        super().__init__()
        self.stored_type = stored_type
        self.length = length  # -1: only the value itself tells
        self.weight = weight
        self.loss = loss  # the error for reading a lost value, whose type is unknown too

    def __len__(self) -> int:
        return max(self.length, 0)

    def references(self) -> int:
        return 0

    def memory_bytes(self) -> int:
        return self.weight


StringValue = bytes | bytearray | LongString
Value = StringValue | Container


def type_name(value: Value) -> str:
    """Return the type name that TYPE replies."""
    if isinstance(value, Unloaded):
        if value.loss is not None:
            raise value.loss
        return value.stored_type
    return value.type_name if isinstance(value, Container) else "string"


def has_type(value: Value, lower_name: str) -> bool:
    """Return whether a value's `type_name` in lower case is this one."""
    name = type_name(value)
    return len(name) == len(lower_name) and (name == lower_name or name.lower() == lower_name)


def copy_value(value: Value) -> Value:
    """Return a value that shares nothing mutable with `value`."""
    return value if isinstance(value, bytes) else value.copy()


def shrunk_elements(elements_max: int) -> int:
    """Return the size at which a paged collection becomes an object again."""
    return min(elements_max >> 2, 128)
