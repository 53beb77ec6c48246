"""What a data type declares.

A *value* is what the keyspace stores: a `Container`, which has its own dump and memory estimate,
or a string. Its *content* is the plain data of its neutral form (`rdb/values.py`), with which
the tools work, so that they build no indexes.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from hashlib import sha1
from typing import Any, Final

from respkv.base.steps import Steps
from respkv.data.keyspace.rdb.memory_estimate import estimate_memory
from respkv.data.keyspace.rdb.primitives import Reader
from respkv.data.keyspace.rdb.values import Neutral
from respkv.data.keyspace.rdb.versions import REDIS_7_0
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.types.packed import Packed
from respkv.data.keyspace.types.values import Container, Value

PIECE_BYTES: Final = 1 << 20  # the size of the commands that build a large value

Command = tuple[bytes | int | float, ...]
Dump = Callable[[Neutral], bytes]  # returns a payload for RESTORE that the target can read
Loader = Callable[[DumpReader], Steps[Container]]  # it yields no step for a small dump
Text = Callable[[bytes], Any]  # converts a string for JSON


class DataType(ABC):
    """All that code outside a type's own commands knows about it."""

    name: str  # as TYPE replies
    since = 0  # the semantics from which RESTORE accepts it
    loaders: tuple[tuple[int, Loader], ...] = ()  # for each `Container.dump_code`
    packed_form: type[Packed] | None = None
    rdb_kinds: tuple[int, ...]  # its type bytes, or the 64-bit IDs of a module type
    object_type = 5  # Redis' number for it in DEBUG DIGEST; 5 is any module type
    is_idempotent = False  # whether `adding_command` may run twice
    read_command: tuple[str | int, ...] = ()  # without the key; REST reads a whole container by it

    @abstractmethod
    def read_rdb(self, reader: Reader, kind: int, version: int) -> Any:
        """Read the content that follows one of `rdb_kinds`, or raise BadDataFormat."""

    @abstractmethod
    def rdb_parts(self, content: Any, version: int) -> Iterator[bytes]:
        """Yield the type byte and the content, without the state that this RDB version lacks."""

    @abstractmethod
    def value_of(self, content: Any, /) -> Value:
        """Return the value to store, or raise BadDataFormat."""

    @abstractmethod
    def content_of(self, value: Any, now_ms: int, /) -> Any:
        """Return the content of an unpacked value, without the parts that have expired.

        That of a stream or a paged value is read on demand, so the value must not change. It serves
        only to write RDB and `building_commands`.
        """

    def rdb_memory(self, reader: Reader, kind: int) -> int:
        """Estimate the memory of the value that `read_rdb` would read, without unpacking it."""
        return estimate_memory(reader, kind)

    def refused_kind(self, content: Any, /) -> str | None:
        """Return what an import calls such values, if `value_of` would refuse this one."""
        return None

    def needed_version(self, content: Any) -> int:
        """Return the RDB version that holds all of it; Valkey's, where Redis has one too."""
        return REDIS_7_0

    def shift_times(self, content: Any, by_ms: int) -> None:  # noqa: B027 - most have none
        """Add to all timestamps, in place."""

    def digest(self, digest: int, value: Any) -> int:
        """Mix an unpacked value into a digest for DEBUG DIGEST."""
        return mixed(digest, value.dump())

    def adding_command(self, key: bytes, content: Any) -> Command | None:
        """Return one command that builds a small value more cheaply than RESTORE, if any does."""
        return None

    def building_commands(self, key: bytes, content: Any, dump: Dump, /) -> Iterator[Command]:
        """Yield the commands that build a large value at an absent key."""
        yield b"RESTORE", key, 0, dump((self.name, content))

    def comparable(self, content: Any, now_ms: int, /) -> Any:
        """Return a form that does not depend on the encoding; None if all of it has expired."""
        return content

    def as_json(self, items: list[Any], text: Text) -> Any:
        """Convert the RESP2 reply of `read_command` to JSON types, or to the bytes of JSON text.

        A reply that is no array counts as one item.
        """
        return [text(item) if isinstance(item, bytes) else item for item in items]


def hashed(data: bytes) -> int:
    """Return the digest of a string."""
    return int.from_bytes(sha1(data, usedforsecurity=False).digest(), "big")


def mixed(digest: int, data: bytes) -> int:
    """Add a string to a digest, so that the order counts."""
    return hashed((digest ^ hashed(data)).to_bytes(20, "big"))
