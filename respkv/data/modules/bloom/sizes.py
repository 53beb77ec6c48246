"""The sizes of Bloom commands. A layer counts in full from its creation, as adds soon fill it."""

from typing import Final

from respkv.data.commands.sizes.rules import CREATES, MULTIPLIES, Keys, SizeRule, Work
from respkv.data.commands.sizes.values import Size, Sizes
from respkv.data.commands.table import Argv
from respkv.data.modules.bloom.arguments import options_of
from respkv.data.modules.bloom.bitmap import memory_for
from respkv.data.modules.bloom.defaults import with_defaults
from respkv.data.modules.bloom.header import SCALING, fits, next_shape, unpack_header
from respkv.data.modules.bloom.value import Bloom

CHUNK_BYTES: Final = 1 << 20  # at most, in a reply of BF.SCANDUMP
_ADVICE: Final = b"Use filters with a lower capacity or expansion"


def _new_layers(sizes: Sizes, keys: Keys, argv: Argv) -> Work:
    node = sizes.keyspace.node
    argv = with_defaults(argv, node.filter_defaults)
    options = options_of(argv, node.semantics)
    value = sizes.keyspace.databases[sizes.db].peek(keys[0])
    if value is None and not options.may_create and keys[0] not in sizes.planned:
        return Work()
    # Of calls that run back to back, the first creates the filter, and all fill it.
    first, items = sizes.planned.get(keys[0], (options, 0))
    items += len(argv) - options.items_at
    sizes.planned[keys[0]] = first, items
    if isinstance(value, Bloom):
        if value.layers[-1].count + items <= value.layers[-1].capacity:
            return Work()
        header, earlier = value.header(), len(value.layers)
    elif value is None:
        header, earlier = first.header(), 0
    else:
        return Work()
    shapes = header.shapes
    items -= shapes[-1].capacity - header.counts[-1]
    while items > 0 and header.flags == SCALING and (shape := next_shape(shapes, header.expansion)):
        shapes.append(shape)
        items -= shape.capacity
    return _reserving(keys[0], [shape.size for shape in shapes], earlier)


def _loaded(sizes: Sizes, keys: Keys, argv: Argv) -> Work:
    header = unpack_header(argv[3]) if argv[2] == b"1" else None
    if header is None or not fits(header.shapes):
        return Work()
    return _reserving(keys[0], [shape.size for shape in header.shapes], 0)


def _reserving(key: bytes, layer_bytes: list[int], earlier_layers: int) -> Work:
    """A call's estimate includes the earlier calls, so only the largest for a key counts."""
    work = Work(0, sum(map(memory_for, layer_bytes[earlier_layers:])))
    work.key, work.result = key, Size(1, sum(layer_bytes))
    work.reserved_bytes = work.kept_bytes
    return work


def _chunk(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    return Size(1, 0 if argv[2] == b"0" else min(sizes.of(keys[0]).total_bytes, CHUNK_BYTES))


ADDS: Final = SizeRule(None, _ADVICE, MULTIPLIES, work=_new_layers)
INSERTS: Final = SizeRule(None, _ADVICE, CREATES | MULTIPLIES, work=_new_layers)
LOADS: Final = SizeRule(None, _ADVICE, CREATES | MULTIPLIES, work=_loaded)
RETURNS_CHUNK: Final = SizeRule(_chunk)
