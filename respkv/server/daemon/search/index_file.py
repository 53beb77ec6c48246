"""Writes an index to a file, and reads it back. Both take long, and belong on a thread.

The file is a pickle, followed by its checksum. It is only a cache: see search/DESIGN.md.
"""

import os
import pickle
import sys
from collections.abc import Callable
from pathlib import Path
from typing import IO, Any, Final

import numpy as np
import pyroaring
import Stemmer
from xxhash import xxh3_128

import respkv
from respkv.data.modules.json.paths import Path as JsonPath
from respkv.data.modules.json.paths import compile_path
from respkv.data.search.index.index import Index

_CHECKSUM_BYTES: Final = 16
_SYNC_BYTES: Final = 8 << 20  # more unsynced data would delay the syncs of the WAL
_FOREIGN_NAMES: Final = frozenset(
    """array.array array._array_reconstructor collections.defaultdict numpy.dtype numpy.ndarray
    numpy._core.multiarray._reconstruct numpy._core.numeric._frombuffer pyroaring.BitMap
    respkv.data.modules.json.paths.compile_path""".split()
)


def _code_digest() -> bytes:
    """Cover all that decides what an index makes of a document."""
    versions = sys.version, respkv.__version__, np.__version__, pyroaring.__version__
    digest = xxh3_128(repr((versions, Stemmer.version())).encode())
    package = Path(respkv.__file__).with_name("data")
    for path in sorted([*package.glob("search/**/*.py"), *package.glob("modules/json/*.py")]):
        digest.update(path.read_bytes())
    return digest.digest()


_CODE_DIGEST: Final = _code_digest()


def fingerprint(name: bytes, arguments: list[bytes], slots: tuple[int, int]) -> str:
    """Return a text that differs for any other definition, slots or code."""
    return xxh3_128(repr((_CODE_DIGEST, name, arguments, slots)).encode()).hexdigest()


class Abandoned(Exception):
    """The caller of `save` no longer wants the file."""


class _Writer:
    def __init__(self, file: IO[bytes], syncs: bool, is_wanted: Callable[[], bool]) -> None:
        self.checksum = xxh3_128()
        self._file, self._syncs, self._is_wanted = file, syncs, is_wanted
        self._unsynced = 0

    def write(self, data: Any) -> None:
        if not self._is_wanted():
            raise Abandoned
        part = bytes(data)  # an array may change meanwhile
        self.checksum.update(part)
        self._unsynced += self._file.write(part)
        if self._syncs and self._unsynced > _SYNC_BYTES:
            self._unsynced = 0
            os.fsync(self._file.fileno())


class _Reader:
    def __init__(self, file: IO[bytes], lacks_memory: Callable[[], bool]) -> None:
        self.readline = file.readline
        self._file, self._lacks_memory = file, lacks_memory

    def read(self, size: int) -> bytes:
        if self._lacks_memory():
            raise MemoryError("loading it would exceed the memory limit")
        return self._file.read(size)


class _Pickler(pickle.Pickler):
    def reducer_override(self, value: Any) -> Any:
        if isinstance(value, JsonPath):
            return compile_path, (value.text.encode(),)
        return NotImplemented


class _Unpickler(pickle.Unpickler):
    """It can make only the parts of an index, so that no file can run other code."""

    def find_class(self, module: str, name: str) -> Any:
        if f"{module}.{name}" in _FOREIGN_NAMES:
            return super().find_class(module, name)
        if module.startswith(("respkv.data.search.index.", "respkv.data.search.schema")):
            found = vars(sys.modules[module])[name]
            if isinstance(found, type) and found.__module__ == module:
                return found
        raise pickle.UnpicklingError(f"{module}.{name} is no part of an index")


def save(index: Index, file: IO[bytes], syncs: bool, is_wanted: Callable[[], bool]) -> None:
    """Write an index. `is_wanted` must return False from before the index is next changed.

    Raises:
        Abandoned: it has done so.
    """
    writer = _Writer(file, syncs, is_wanted)
    try:
        _Pickler(writer, 5).dump(index)
    finally:
        if not is_wanted():  # any other error may come from the change
            raise Abandoned
    file.write(writer.checksum.digest())


def load(file: IO[bytes], lacks_memory: Callable[[], bool] = lambda: False) -> Index:
    """Return a saved index, for a build that confirms each of its documents.

    Raises:
        ValueError: the file is damaged.
        MemoryError: `lacks_memory` has returned True.
    """
    checksum, left = xxh3_128(), os.fstat(file.fileno()).st_size - _CHECKSUM_BYTES
    while left > 0 and (part := file.read(min(left, 1 << 20))):
        checksum.update(part)
        left -= len(part)
    if file.read() != checksum.digest():
        raise ValueError("its checksum is wrong")
    file.seek(0)
    index: Index = _Unpickler(_Reader(file, lacks_memory)).load()
    index.begin_confirming()
    return index
