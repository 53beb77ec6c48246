"""Libraries of functions (FUNCTION LOAD), as every replica keeps them.

What a library registers is known once its code has run, and only a leader runs code. So the log has
the functions' names beside the code.

A library is packed as the number of its texts, u32, and the texts behind their lengths: code, name,
and for each function its name, its flags as a number, and `=` with its description, or nothing.
"""

from hashlib import sha1
from struct import Struct
from typing import Final

from respkv.keyspace.cluster_wide.versioned import ALL, DROP, Everywhere
from respkv.keyspace.strings.packed import pack_items, unpack_items

_SIZE: Final = Struct("<I")
_TEXTS_OF_FUNCTION: Final = 3


class Code:
    """A library's code, and its hash: comparing long texts would take longer than a call."""

    __slots__ = ("sha", "text")

    def __init__(self, text: bytes) -> None:
        self.text = text
        self.sha = sha1(text, usedforsecurity=False).digest()


class Function:
    """A function by which clients call a library's code; `flags` are those of `scripts/shebang.py`."""

    __slots__ = ("code", "description", "flags", "key", "name")

    def __init__(self, code: Code, name: bytes, flags: int, description: bytes | None) -> None:
        self.code = code
        self.name = name
        self.flags = flags
        self.description = description
        self.key = code.sha, name  # what tells it from all others


class Library:
    """A library's code, and what that has registered."""

    __slots__ = ("code", "functions", "name")

    def __init__(self, name: bytes, code: bytes, functions: list[Function]) -> None:
        self.name = name
        self.code = code
        self.functions = functions

    def pack(self) -> bytes:
        """Return the library in bytes."""
        texts = [self.code, self.name]
        for function in self.functions:
            description = function.description
            shown = b"" if description is None else b"=" + description
            texts += (function.name, b"%d" % function.flags, shown)
        return _SIZE.pack(len(texts)) + pack_items(texts)


def unpack(packed: bytes) -> Library:
    """Return the library that `Library.pack` wrote."""
    (count,) = _SIZE.unpack_from(packed)
    text, name, *texts = unpack_items(packed, _SIZE.size, count)
    code = Code(text)
    functions = []
    for at in range(0, len(texts), _TEXTS_OF_FUNCTION):
        known_as, flags, shown = texts[at : at + _TEXTS_OF_FUNCTION]
        functions.append(Function(code, known_as, int(flags), shown[1:] if shown else None))
    return Library(name, text, functions)


class Libraries(Everywhere):
    """All libraries by name, and all functions by name in lower case, as any case finds them."""

    def __init__(self) -> None:
        super().__init__(b"F")
        self.by_name: dict[bytes, Library] = {}
        self.functions: dict[bytes, Function] = {}
        self.bytes = 0  # of the code

    def find(self, name: bytes) -> Function | None:
        """Return the function of that name, in any case."""
        return self.functions.get(name) or self.functions.get(name.lower())

    def copy(self) -> "Libraries":
        """Return a copy that later changes do not affect."""
        copy = Libraries()
        copy.version, copy.bytes = self.version, self.bytes
        copy.by_name, copy.functions = dict(self.by_name), dict(self.functions)
        return copy

    def _take(self, action: bytes, items: list[bytes]) -> None:
        libraries = self.by_name
        if action == DROP:
            for name in items:
                del libraries[name]
        else:
            if action == ALL:
                libraries.clear()
            for library in map(unpack, items):
                libraries[library.name] = library
        self.functions = {
            function.name.lower(): function
            for library in libraries.values()
            for function in library.functions
        }
        self.bytes = sum([len(library.code) for library in libraries.values()])

    def pack(self) -> list[bytes]:
        """Return all libraries packed."""
        return [library.pack() for library in self.by_name.values()]
