"""A minimal container type, for testing how the keyspace handles non-string values."""

from respkv.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.keyspace.types.encoding_limits import Limits
from respkv.keyspace.types.values import LOADERS, Container


class Box(Container):
    """A list of byte strings."""

    type_code = 250
    type_name = "box"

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


LOADERS[Box.type_code] = lambda dumped, texts: Box(dumped.split(b",") if dumped else [])
