"""The parameters of a filter and its layers, and their form in the first reply of BF.SCANDUMP."""

from decimal import Context, Decimal
from functools import lru_cache
from math import ceil
from struct import Struct
from typing import Final, NamedTuple

HEAD: Final = Struct("<QIII")  # items, layers, flags, expansion
LAYER: Final = Struct("<QQQddIQB")  # bytes, bits, items, error, bits an item, hashes, capacity, 0
SCALING: Final = 5  # the flags: 64-bit hashes, and sizes that are not rounded to a power of two
NONSCALING: Final = 13

LAYER_BYTES_MAX: Final = 512 << 20  # RDB has a layer as one string
FILTER_BYTES_MAX: Final = 1 << 30
LAYERS_MAX: Final = 1_075  # a double can be halved so often
EXPANSION_MAX: Final = (1 << 32) - 1
_BITS_AN_ITEM_MAX: Final = 1_550  # for the lowest error rate
_COUNT_MAX: Final = 1 << 50  # of a layer's items, so that their sum is an integer of RESP
# These are rounded as in RedisBloom.
_LN_2: Final = 0.693147180559945
_LN_2_SQUARED: Final = 0.480453013918201


class Shape(NamedTuple):
    """What never changes in a layer."""

    capacity: int
    error: float
    bits_an_item: float
    hashes: int
    size: int  # in bytes


class Header(NamedTuple):
    """All of a filter but its bits."""

    flags: int
    expansion: int
    shapes: list[Shape]
    counts: list[int]  # of each layer's items

    def packed(self) -> bytes:
        """Return the form that `unpack_header` reads."""
        parts = [HEAD.pack(sum(self.counts), len(self.shapes), self.flags, self.expansion)]
        for at, count in zip(self.shapes, self.counts, strict=True):
            rates = at.error, at.bits_an_item
            parts.append(LAYER.pack(at.size, 8 * at.size, count, *rates, at.hashes, at.capacity, 0))
        return b"".join(parts)


@lru_cache(maxsize=256)
def shape_of(capacity: int, error: float) -> Shape:
    """Return the shape of a layer; `error` is above 0 and below 1."""
    bits_an_item = -float(Decimal(error).ln(Context(prec=40))) / _LN_2_SQUARED
    words = -(-max(int(capacity * bits_an_item), 1) // 64)
    return Shape(capacity, error, bits_an_item, ceil(_LN_2 * bits_an_item), 8 * words)


def next_shape(shapes: list[Shape], expansion: int) -> Shape | None:
    """Return the layer that follows these, or None if a filter cannot have it."""
    capacity, error = shapes[-1].capacity * expansion, shapes[-1].error / 2
    if not error or not capacity:
        return None
    shape = shape_of(capacity, error)
    return shape if fits([*shapes, shape]) else None


def fits(shapes: list[Shape]) -> bool:
    """Return whether a filter may have these layers."""
    sizes = [shape.size for shape in shapes]
    if len(sizes) > LAYERS_MAX or max([shape.capacity for shape in shapes]) > _COUNT_MAX:
        return False
    return max(sizes) <= LAYER_BYTES_MAX and sum(sizes) <= FILTER_BYTES_MAX


def unpack_header(packed: bytes) -> Header | None:
    """Return None for a header that is malformed or has other flags. The caller checks `fits`."""
    if len(packed) < HEAD.size:
        return None
    items, layers, flags, expansion = HEAD.unpack_from(packed)
    if not 0 < layers <= LAYERS_MAX or len(packed) != HEAD.size + layers * LAYER.size:
        return None
    header = Header(flags, expansion, [], [])
    for fields in LAYER.iter_unpack(packed[HEAD.size :]):
        size, bits, count, error, bits_an_item, hashes, capacity, rounding = fields
        if not (0 < error < 1 and 0 < bits_an_item < _BITS_AN_ITEM_MAX and bits == 8 * size > 0):
            return None
        if hashes != ceil(_LN_2 * bits_an_item) or rounding or not capacity or count > _COUNT_MAX:
            return None
        header.shapes.append(Shape(capacity, error, bits_an_item, hashes, size))
        header.counts.append(count)
    return header if flags in (SCALING, NONSCALING) and items == sum(header.counts) else None
