"""A scalable Bloom filter. Its methods take the two hashes of an item."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, ClassVar, Final

from respkv.base.errors import InvariantViolation
from respkv.base.steps import Steps
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.data.keyspace.types.encoding_limits import Limits
from respkv.data.keyspace.types.values import Container
from respkv.data.modules.bloom.bitmap import Bitmap, memory_for
from respkv.data.modules.bloom.header import HEAD, LAYER, Header, Shape, unpack_header

if TYPE_CHECKING:
    from mypy_extensions import u64

FILTER_BYTES: Final = 200
LAYER_BYTES: Final = 500
_MASK: Final = (1 << 64) - 1  # compiled, a u64 wraps by itself


class Layer:
    """A Bloom filter of a fixed size."""

    def __init__(self, shape: Shape, count: int, bitmap: Bitmap) -> None:
        self.shape = shape
        self.count = count
        self.bitmap = bitmap
        self.capacity: int = shape.capacity
        self._hashes: int = shape.hashes

    def has(self, position: u64, step: u64) -> bool:
        """Return whether all bits of an item are set."""
        bits: u64 = 8 * self.bitmap.size
        for _ in range(self._hashes):
            if not self.bitmap.has(position % bits):
                return False
            position = position + step & _MASK
        return True

    def add(self, position: u64, step: u64) -> None:
        """Set the bits of an item that no layer has."""
        bits: u64 = 8 * self.bitmap.size
        for _ in range(self._hashes):
            self.bitmap.set(position % bits)
            position = position + step & _MASK
        self.count += 1


class Bloom(Container):
    """The dump is the header, and then the dump of each bitmap."""

    __slots__ = ("expansion", "flags", "layers")

    type_code: ClassVar[int] = 9
    type_name: ClassVar[str] = "MBbloom--"
    reserves_memory: ClassVar[bool] = True

    def __init__(self, header: Header, bitmaps: list[Bitmap] | None = None) -> None:
        """Without `bitmaps`, no bit is set."""
        super().__init__()
        self.flags: int = header.flags
        self.expansion: int = header.expansion
        self.layers: list[Layer] = [
            Layer(shape, header.counts[at], bitmaps[at] if bitmaps else Bitmap(shape.size))
            for at, shape in enumerate(header.shapes)
        ]

    def header(self) -> Header:
        """Return the present parameters and counts."""
        counts = [layer.count for layer in self.layers]
        return Header(self.flags, self.expansion, [layer.shape for layer in self.layers], counts)

    def has(self, position: u64, step: u64) -> bool:
        """Return whether an item may have been added."""
        return any(layer.has(position, step) for layer in self.layers)

    def grow(self, shape: Shape) -> None:
        """Append an empty layer."""
        self.layers.append(Layer(shape, 0, Bitmap(shape.size)))

    def __len__(self) -> int:
        return 1

    def references(self) -> int:
        return sum([len(layer.bitmap.blocks) for layer in self.layers])

    def free_some(self, items: int) -> int:
        for layer in self.layers:
            if freed := min(items, len(layer.bitmap.blocks)):
                del layer.bitmap.blocks[-freed:]
                return freed
        return 0

    def encoding(self, limits: Limits) -> bytes:
        return b"raw"

    def memory_bytes(self) -> int:
        return FILTER_BYTES + sum([LAYER_BYTES + memory_for(at.bitmap.size) for at in self.layers])

    def copy(self) -> Bloom:
        return Bloom(self.header(), [layer.bitmap.copy() for layer in self.layers])

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        return b"".join(self.pieces())

    def pieces(self) -> Iterator[bytes]:
        yield self.header().packed()
        for layer in self.layers:
            yield from layer.bitmap.pieces()


def loading(dump: DumpReader) -> Steps[Bloom]:
    """Undo `Bloom.dump`."""
    head = dump.read(HEAD.size)
    header = unpack_header(head + dump.read(HEAD.unpack(head)[1] * LAYER.size))
    if header is None:
        raise InvariantViolation("the dump of a Bloom filter has an invalid header")
    bloom = Bloom(header)
    for layer in bloom.layers:
        yield from layer.bitmap.loading(dump)
    return bloom
