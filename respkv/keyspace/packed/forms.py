"""Chooses the packed form for a value of any type, in memory or in a dump."""

from collections.abc import Callable
from typing import Final

from respkv.keyspace.packed.base import Packed
from respkv.keyspace.packed.hash import PackedHash, load_hash, pack_hash
from respkv.keyspace.packed.list import PackedList, load_list, new_packed_list
from respkv.keyspace.packed.set import PackedSet, load_set, pack_set
from respkv.keyspace.packed.zset import PackedZSet, load_zset, pack_zset
from respkv.keyspace.types.hash import Hash
from respkv.keyspace.types.list import List
from respkv.keyspace.types.set import Set
from respkv.keyspace.types.values import SMALL_ELEMENTS, Container, Value
from respkv.keyspace.types.zset import ZSet

PACKED_FORMS: Final[dict[int, Callable[[bytes], Packed]]] = {
    Hash.type_code: PackedHash,
    List.type_code: PackedList,
    Set.type_code: PackedSet,
    ZSet.type_code: PackedZSet,
}
_PACKED_LOADERS: Final[dict[int, Callable[[bytes, int], Packed | None]]] = {
    Hash.type_code: load_hash,
    List.type_code: load_list,
    Set.type_code: load_set,
    ZSet.type_code: load_zset,
}


def packed_if_small(value: Value) -> Value:
    """Return the packed form of a value, or the value itself if it has none; it is not changed."""
    if not isinstance(value, Container) or not value.is_small():
        return value
    packed: Packed | None = None
    if isinstance(value, Hash):
        packed = pack_hash(value)
    elif isinstance(value, ZSet):
        packed = pack_zset(value)
    elif isinstance(value, Set):
        packed = pack_set(value)
    elif isinstance(value, List):
        packed = new_packed_list(value.all())
    return value if packed is None else packed


def packed_from_dump(type_code: int, dumped: bytes) -> Packed | None:
    """Return the container that a dump describes, if it has a packed form."""
    loader = _PACKED_LOADERS.get(type_code)
    # The dumps of these types begin with their count, u32.
    if loader is not None and 0 < dumped[0] <= SMALL_ELEMENTS and dumped[1:4] == b"\0\0\0":
        return loader(dumped, dumped[0])
    return None
