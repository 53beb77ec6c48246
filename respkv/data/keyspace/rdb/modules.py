"""The RDB form of a module's value: the ID of its type, and then items that each have a tag."""

import re
from collections.abc import Iterator
from string import ascii_lowercase, ascii_uppercase, digits
from struct import unpack
from typing import Final

from respkv.base.errors import BadDataFormat
from respkv.data.keyspace.rdb.primitives import Reader

END, SIGNED, UNSIGNED, FLOAT, DOUBLE, STRING = range(6)  # the tags
_NAME_CHARACTERS: Final = ascii_uppercase + ascii_lowercase + digits + "-_"
_SHIFTS: Final = range(58, 9, -6)  # an ID has 6 bits for each character, and 10 for the encoding


def module_id(name: str, encoding: int) -> int:
    """Return the ID of a type. Raise ValueError if no ID has this name and version of encoding."""
    if not re.fullmatch(r"[\w-]{9}", name, re.ASCII) or not 0 <= encoding < 1024:
        raise ValueError(
            f"the module type {name!r} needs a name of nine letters, digits, '-' or '_', and an "
            "encoding from 0 to 1023"
        )
    places = zip(map(_NAME_CHARACTERS.index, name), _SHIFTS, strict=True)
    return sum([number << shift for number, shift in places]) | encoding


def read_module_name(reader: Reader) -> str:
    """Read a module type's ID, and return the name that it encodes."""
    number = reader.length()
    return "".join([_NAME_CHARACTERS[number >> shift & 63] for shift in _SHIFTS])


def module_items(reader: Reader) -> Iterator[int | float | bytes]:
    """Yield the items that a module has stored."""
    while (tag := reader.length()) != END:
        if tag in (SIGNED, UNSIGNED):
            yield reader.length()
        elif tag == FLOAT:
            yield unpack("<f", reader.take(4))[0]
        elif tag == DOUBLE:
            yield reader.double()
        elif tag == STRING:
            yield reader.string()
        else:
            raise BadDataFormat


def skip_module_items(reader: Reader) -> None:
    """Step over the items that a module has stored."""
    for _ in module_items(reader):
        pass
