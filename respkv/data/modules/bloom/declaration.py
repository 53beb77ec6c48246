"""The Bloom filter type, in version 4 of RedisBloom's encoding."""

from collections.abc import Iterator, Mapping
from hashlib import blake2b
from itertools import chain
from struct import error as StructError  # noqa: N812 - it is a class
from typing import Any, Final, NamedTuple

from respkv.base.errors import BadDataFormat
from respkv.base.steps import Steps
from respkv.data.keyspace.rdb import modules
from respkv.data.keyspace.rdb.primitives import Reader, pack_double, pack_length
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.type_table.base import PIECE_BYTES, Command, Dump, Text, mixed
from respkv.data.keyspace.type_table.module import ModuleType
from respkv.data.keyspace.types.filter_defaults import (
    FILTER_OPTIONS,
    STANDARD_FILTER,
    FilterDefaults,
)
from respkv.data.modules.bloom.bitmap import Bitmap
from respkv.data.modules.bloom.defaults import with_defaults
from respkv.data.modules.bloom.header import HEAD, LAYER, Header, fits, unpack_header
from respkv.data.modules.bloom.value import Bloom, loading

_LAYER_ITEMS: Final = [int, float, int, float, int, int, bytes, int]


class Content(NamedTuple):
    """A filter as another server may have it, so the header has not been checked."""

    header: bytes
    bitmaps: list[Bitmap]

    def checked_header(self) -> Header | None:
        """Return the header if respkv can store this filter."""
        header = unpack_header(self.header)
        return header if header is not None and fits(header.shapes) else None


class BloomType(ModuleType):
    value_class = Bloom
    encoding = 4
    read_command = ("BF.INFO",)
    piece_command = b"BF.LOADCHUNK"
    export_warning = "The file has Bloom filters, so a server needs Redis' Bloom module."
    suits_valkey = False  # its filters have other hashes

    def loading(self, dump: DumpReader, /) -> Steps[Bloom]:
        return loading(dump)

    def read_rdb(self, reader: Reader, kind: int, version: int) -> Content:
        items: list[Any] = list(modules.module_items(reader))
        layers = (len(items) - 4) // len(_LAYER_ITEMS)
        if list(map(type, items)) != [int] * 4 + _LAYER_ITEMS * layers:
            raise BadDataFormat
        try:
            header, bitmaps = [HEAD.pack(*items[:4])], []
            for at in range(4, len(items), len(_LAYER_ITEMS)):
                capacity, error, hashes, rate, bits, rounding, data, count = items[at : at + 8]
                fields = len(data), bits, count, error, rate, hashes, capacity, rounding
                header.append(LAYER.pack(*fields))
                bitmaps.append(Bitmap(len(data)))
                bitmaps[-1].write(0, data)
        except StructError:
            raise BadDataFormat from None
        return Content(b"".join(header), bitmaps)

    def rdb_parts(self, content: Content, version: int) -> Iterator[bytes]:
        yield self.rdb_head + _packed(*HEAD.unpack_from(content.header))
        layers = LAYER.iter_unpack(content.header[HEAD.size :])
        for fields, bitmap in zip(layers, content.bitmaps, strict=True):
            size, bits, count, error, rate, hashes, capacity, rounding = fields
            yield _packed(capacity, error, hashes, rate, bits, rounding)
            yield bytes([modules.STRING]) + pack_length(size)
            yield from _chunks(bitmap)
            yield _packed(count)
        yield bytes([modules.END])

    def rdb_memory(self, reader: Reader, kind: int) -> int:
        size = 0
        while (tag := reader.length()) != modules.END:
            if tag == modules.STRING:
                size += reader.skip_string()
            elif tag == modules.DOUBLE:
                reader.double()
            else:
                reader.length()
        return size

    def value_of(self, content: Content) -> Bloom:
        header = content.checked_header()
        if header is None:
            raise BadDataFormat
        return Bloom(header, [bitmap.copy() for bitmap in content.bitmaps])

    def content_of(self, value: Bloom, now_ms: int) -> Content:
        return Content(value.header().packed(), [layer.bitmap.copy() for layer in value.layers])

    def refused_kind(self, content: Content) -> str | None:
        if content.checked_header() is not None:
            return None
        return "Bloom filters [too large, or created before RedisBloom 2.2]"

    def digest(self, digest: int, value: Bloom) -> int:
        return mixed(digest, self.comparable(self.content_of(value, 0), 0))

    def building_commands(self, key: bytes, content: Content, dump: Dump, /) -> Iterator[Command]:
        yield self.piece_command, key, 1, content.header
        cursor = 1
        for chunk in chain.from_iterable(map(_chunks, content.bitmaps)):
            cursor += len(chunk)
            yield self.piece_command, key, cursor, chunk

    def comparable(self, content: Content, now_ms: int, /) -> bytes:
        hashed = blake2b(content.header)
        for bitmap in content.bitmaps:
            for piece in bitmap.pieces():
                hashed.update(piece)
        return hashed.digest()

    def imported_call(self, argv: list[bytes], options: Mapping[str, Any]) -> list[bytes]:
        """Redis replicates an add that a full filter has refused; BF.MADD does not fail for that."""
        if argv[0] == b"BF.LOADCHUNK":
            return argv
        defaults = FilterDefaults(*map(options.get, FILTER_OPTIONS, STANDARD_FILTER))
        return with_defaults([b"BF.MADD", *argv[1:]] if argv[0] == b"BF.ADD" else argv, defaults)

    def as_json(self, items: list[Any], text: Text) -> Any:
        return dict(zip(map(text, items[::2]), items[1::2], strict=True))


def _packed(*numbers: float) -> bytes:
    return b"".join(
        [
            bytes([modules.UNSIGNED]) + pack_length(number)
            if isinstance(number, int)
            else bytes([modules.DOUBLE]) + pack_double(number)
            for number in numbers
        ]
    )


def _chunks(bitmap: Bitmap) -> Iterator[bytes]:
    for start in range(0, bitmap.size, PIECE_BYTES):
        yield bitmap.read(start, PIECE_BYTES)


TYPE: Final = BloomType
