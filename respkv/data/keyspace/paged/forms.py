"""Converts a collection of any type to its paged form and back, and opens a saved one."""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.steps import Steps, finish
from respkv.data.keyspace.cache.subtables import Subtable, Subtables
from respkv.data.keyspace.cache.value_records import load_object, needs_attachment
from respkv.data.keyspace.paged.hash import loading_hash, open_hash
from respkv.data.keyspace.paged.list import PagedList, open_list
from respkv.data.keyspace.paged.pending import group_maker, is_misplaced_group
from respkv.data.keyspace.paged.set import PagedSet, open_set
from respkv.data.keyspace.paged.stream import loading_stream, open_stream
from respkv.data.keyspace.paged.zset import loading_zset, open_zset
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.types.collection import Collection
from respkv.data.keyspace.types.hash import EXPIRING_CODE, Hash
from respkv.data.keyspace.types.list import List, loading_list
from respkv.data.keyspace.types.set import Set, loading_set
from respkv.data.keyspace.types.streams.stream import EXTENDED_CODE, Stream
from respkv.data.keyspace.types.values import ATTACHED_BYTES, Container, shrunk_elements
from respkv.data.keyspace.types.zset import ZSet

Opener = Callable[[DumpReader, list[Subtable]], Container]  # reads a `head`
Loader = Callable[[DumpReader, Subtables], Steps[Container]]  # reads a dump

# By the code of a dump. `type_table` cannot declare these: they import the cache, which imports it.
_FORMS: Final[dict[int, tuple[Opener, Loader]]] = {
    Hash.type_code: (open_hash, loading_hash),
    EXPIRING_CODE: (open_hash, partial(loading_hash, has_deadlines=True)),
    List.type_code: (open_list, lambda dump, tables: loading_list(dump, PagedList(tables.new()))),
    Set.type_code: (open_set, lambda dump, tables: loading_set(dump, PagedSet(tables.new()))),
    ZSet.type_code: (open_zset, loading_zset),
    Stream.type_code: (open_stream, loading_stream),
    EXTENDED_CODE: (open_stream, loading_stream),
}


def may_page(value: Container, registry: Subtables) -> bool:
    """Return whether a value is an object that could be paged."""
    return value.type_code in _FORMS and not value.is_paged() and registry.may_page()


def is_misplaced(value: Container, registry: Subtables) -> bool:
    """Return whether a value should be replaced by `in_other_form`."""
    if not value.is_paged():
        is_large = value.references() > registry.budget.paged_elements
        return (is_large or needs_attachment(value, value.memory_bytes())) and may_page(
            value, registry
        )
    if isinstance(value, PagedList) and value.head_bytes() > registry.budget.page_bytes >> 1:
        return registry.budget.heads_exceed(4) or _has_shrunk(value, registry)
    groups = value.groups.values() if isinstance(value, Stream) else ()
    return _has_shrunk(value, registry) or any([is_misplaced_group(at, registry) for at in groups])


def _has_shrunk(value: Container, registry: Subtables) -> bool:
    size, limit = value.memory_bytes(), registry.budget.paged_elements
    if value.heat and isinstance(value, Collection) and value.is_better_flat(limit):
        return True  # only once it is used, or a restart would load all that 0.5.0 has paged
    return (
        value.references() <= shrunk_elements(limit)
        and size < ATTACHED_BYTES // 4
        and not needs_attachment(value, size)
    )


def in_other_form(value: Container, registry: Subtables) -> Container:
    """Return a paged value for an object, or the reverse; or the same value with another head."""
    if not value.is_paged():
        return reloaded(value, registry)
    if isinstance(value, PagedList) and not _has_shrunk(value, registry):
        value.whole_tree()
        return value
    if isinstance(value, Stream) and not _has_shrunk(value, registry):
        for name, group in list(value.groups.items()):
            if is_misplaced_group(group, registry):
                value.groups[name] = group.reloaded(group_maker(registry))
                _drop(group.subtables())
        return value
    other = reloaded(value, None)
    _drop(value.subtables())
    return other


def _drop(subtables: list[Subtable]) -> None:
    for subtable in subtables:
        subtable.drop()


def loading_large(registry: Subtables | None, code: int, dump: DumpReader) -> Steps[Container]:
    """Return the container that a dump describes; paged, if its type and a `registry` allow that."""
    if code in _FORMS and registry is not None and registry.may_page():
        return (yield from _FORMS[code][1](dump, registry))
    return (yield from load_object(code, dump))


def reloaded(value: Container, registry: Subtables | None) -> Container:
    """Return an independent copy of a collection, in the form that `loading_large` gives it."""
    source = value.unpacked()
    copy = finish(loading_large(registry, source.dump_code(), DumpReader(b"", (), source.pieces())))
    copy.set_high_water_marks(*source.high_water_marks())
    return copy


def open_paged(registry: Subtables, payload: bytes) -> Container:
    """Return the value of an opened checkpoint that has this type code and `paged_head`."""
    head = DumpReader(payload)
    code = head.read(1)[0]
    numbers = head.numbers("Q", 2 * int.from_bytes(head.read(4), "little"))
    subtables = [registry.adopt(numbers[at], numbers[at + 1]) for at in range(0, len(numbers), 2)]
    return _FORMS[code][0](head, subtables)
