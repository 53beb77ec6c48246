"""Function libraries (FUNCTION LOAD) as replicated state.

A library's functions are known only after its code has run, and only a leader runs Lua. The log
therefore stores the function names together with the code.

A packed library is a u32 count followed by that many length-prefixed strings: code, name, and for
each function its name, its flags as a number, and `=` plus its description (or an empty string).
"""

from hashlib import sha1
from typing import Final

from respkv.data.keyspace.cluster_wide.versioned import ALL, DROP, VersionedState
from respkv.data.keyspace.strings.packed import pack_counted, unpack_counted

_STRINGS_PER_FUNCTION: Final = 3
_CHANGES_KEPT: Final = 32  # for a copy; after more, it is made anew


class Code:
    """A library's source and its SHA-1: comparing long sources would cost more than a call."""

    __slots__ = ("sha", "source")

    def __init__(self, source: bytes) -> None:
        self.source = source
        self.sha = sha1(source, usedforsecurity=False).digest()


class Function:
    """A function that a library registered; `flags` are defined in `scripts/shebang.py`."""

    __slots__ = ("code", "description", "flags", "key", "name")

    def __init__(self, code: Code, name: bytes, flags: int, description: bytes | None) -> None:
        self.code = code
        self.name = name
        self.flags = flags
        self.description = description
        self.key = code.sha, name  # unique across libraries and their versions


class Library:
    """A library's source and the functions that it registered."""

    __slots__ = ("code", "functions", "name")

    def __init__(self, name: bytes, code: bytes, functions: list[Function]) -> None:
        self.name = name
        self.code = code
        self.functions = functions

    def pack(self) -> bytes:
        """Serialize the library for the log and for snapshots."""
        strings = [self.code, self.name]
        for function in self.functions:
            description = function.description
            shown = b"" if description is None else b"=" + description
            strings += (function.name, b"%d" % function.flags, shown)
        return pack_counted(strings)


def unpack(packed: bytes) -> Library:
    """Return the library that `Library.pack` wrote."""
    source, name, *strings = unpack_counted(packed)
    code = Code(source)
    functions = []
    for at in range(0, len(strings), _STRINGS_PER_FUNCTION):
        known_as, flags, shown = strings[at : at + _STRINGS_PER_FUNCTION]
        functions.append(Function(code, known_as, int(flags), shown[1:] if shown else None))
    return Library(name, source, functions)


class Libraries(VersionedState):
    """All libraries by name, and all functions by lower-case name for case-insensitive lookup."""

    def __init__(self) -> None:
        super().__init__(b"F")
        self.by_name: dict[bytes, Library] = {}
        self.functions: dict[bytes, Function] = {}
        self.bytes = 0  # total size of the sources
        self._copy: Libraries | None = None
        self._changes: list[tuple[list[bytes], list[Library]]] = []  # that `_copy` lacks

    def find(self, name: bytes) -> Function | None:
        """Return the function with that name, ignoring case."""
        return self.functions.get(name) or self.functions.get(name.lower())

    def updated_copy(self) -> Libraries:
        """Return a copy that later changes do not affect. The next call may update and return it."""
        copy = self._copy
        if copy is None:
            copy = self._copy = Libraries()
            copy.bytes = self.bytes
            copy.by_name, copy.functions = dict(self.by_name), dict(self.functions)
        for dropped, added in self._changes:
            copy._replace(dropped, added)
        copy.version, self._changes = self.version, []
        return copy

    def _apply(self, action: bytes, items: list[bytes]) -> None:
        dropped = items if action == DROP else []
        added = [] if action == DROP else [unpack(item) for item in items]
        if action == ALL:
            self.by_name.clear()
            self.functions, self.bytes = {}, 0
        self._replace(dropped, added)
        if action == ALL or len(self._changes) == _CHANGES_KEPT:
            self._copy, self._changes = None, []
        elif self._copy is not None:
            self._changes.append((dropped, added))

    def _replace(self, dropped: list[bytes], added: list[Library]) -> None:
        """All old functions go first, since one may move to another of the added libraries."""
        for name in dropped:
            self._forget(self.by_name.pop(name))
        for library in added:
            if library.name in self.by_name:
                self._forget(self.by_name[library.name])
        for library in added:
            self.by_name[library.name] = library
            self.bytes += len(library.code)
            for function in library.functions:
                self.functions[function.name.lower()] = function

    def _forget(self, library: Library) -> None:
        self.bytes -= len(library.code)
        for function in library.functions:
            self.functions.pop(function.name.lower(), None)

    def pack(self) -> list[bytes]:
        return [library.pack() for library in self.by_name.values()]
