"""A minimal container type, for testing how the keyspace handles non-string values."""

from respkv.base.semantics import SEMANTICS
from respkv.data.keyspace.rdb.primitives import pack_length, pack_string
from respkv.data.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.data.keyspace.type_table.base import DataType
from respkv.data.keyspace.type_table.table import declare
from respkv.data.keyspace.types.encoding_limits import Limits
from respkv.data.keyspace.types.values import Container


class Box(Container):
    """A list of byte strings."""

    type_code = 63
    type_name = "Box"

    def __init__(self, items: list[bytes]) -> None:
        super().__init__()
        self.items = items

    def __len__(self) -> int:
        return len(self.items)

    def encoding(self, limits: Limits) -> bytes:
        return b"box"

    def memory_bytes(self) -> int:
        return sum(map(len, self.items))

    def copy(self) -> Container:
        return Box(list(self.items))

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        return b",".join(self.items)

    def free_some(self, items: int) -> int:
        freed = min(items, len(self.items))
        del self.items[len(self.items) - freed :]
        return freed


def loading_box(dump):
    dumped = dump.read_rest()
    yield len(dumped)
    return Box(dumped.split(b",") if dumped else [])


class BoxType(DataType):
    """In RDB, a module type with one string."""

    name = Box.type_name
    since = SEMANTICS
    loaders = ((Box.type_code, loading_box),)
    rdb_kinds = (1 << 60,)

    def read_rdb(self, reader, kind, version):
        _, content, _ = reader.length(), reader.string(), reader.length()
        return content

    def rdb_parts(self, content, version):
        yield b"\7%b\5%b\0" % (pack_length(self.rdb_kinds[0]), pack_string(content))

    def value_of(self, content):
        return Box(content.split(b","))

    def content_of(self, value, now_ms):
        return value.dump()


declare(BoxType())
