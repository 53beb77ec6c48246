"""Executes SORT: without yielding, or incrementally if the input would stall other clients."""

from collections.abc import Sequence
from typing import Any, Final

from respkv.base.steps import Steps, free_some
from respkv.data.commands.common.incremental_sort import STEP_ITEMS, sort_incrementally, values_at
from respkv.data.commands.generic.sort_keys import (
    Options,
    Pattern,
    alpha_keys,
    copy_incrementally,
    elements_of,
    limits,
    numbers,
)
from respkv.data.commands.generic.sort_lookups import Lookups, ReadContext
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.values import Value

ATTEMPTS_MAX: Final = 3  # after this many restarts, SORT runs without yielding

Found = list[bytes | None]


def sort_without_yielding(keyspace: Keyspace, elements: list[bytes], options: Options) -> Found:
    """Return the sorted elements, or the values that the GET patterns find for them."""
    first, end = limits(options, len(elements))
    chosen = elements[first:end]
    by, alpha, descending = options.by, options.alpha, options.descending
    if options.sorts and alpha and by is None and b"\0" not in b"".join(elements):
        chosen = sorted(elements, reverse=descending)[first:end]
    elif options.sorts:
        by_values: Found = list(elements)
        if by is not None:
            by_pattern = Pattern(by)
            by_values = [by_pattern.lookup(keyspace, element) for element in elements]
        order = list(range(len(elements)))
        keys: list[Any] = _keys(by_values, options)
        if not alpha and len(set(keys)) < len(keys):
            order.sort(key=elements.__getitem__, reverse=descending)
        order.sort(key=keys.__getitem__, reverse=descending)
        chosen = [elements[position] for position in order[first:end]]
    if not options.gets:
        return list(chosen)
    patterns = [Pattern(pattern) for pattern in options.gets]
    return [pattern.lookup(keyspace, element) for element in chosen for pattern in patterns]


def _keys(by_values: Sequence[bytes | None], options: Options) -> list[Any]:
    return (
        alpha_keys(by_values, options.store is not None)
        if options.alpha
        else numbers(by_values, options.as_redis_7)
    )


def incremental_sort(
    keyspace: Keyspace, key: bytes, value: Value, options: Options, held: list[list[Any]]
) -> Steps[Found]:
    """Return the steps of a SORT whose result is consistent as of a single point in time.

    Without BY or GET patterns, that point is this call. With patterns it is the last lookup, and
    the sort restarts if `key` has changed by then. Large lists are added to `held`, to be freed
    lazily.

    Raises:
        WrongType: `value` is not a list, set or sorted set.
    """
    db = keyspace.db_index  # other clients may select and write before the first step
    copy_steps = copy_incrementally(keyspace, value, options, held)
    return _attempts(keyspace, db, (key, keyspace.counter(db, key)), copy_steps, options, held)


def _attempts(
    keyspace: Keyspace,
    db: int,
    source: tuple[bytes, int],
    copy_steps: Steps[list[bytes]],
    options: Options,
    held: list[list[Any]],
) -> Steps[Found]:
    key = source[0]
    for attempt in range(ATTEMPTS_MAX):
        if attempt:
            with ReadContext(keyspace, db):
                source = key, keyspace.counter(db, key)
                copy_steps = copy_incrementally(
                    keyspace, keyspace.lookup_unpacked(key), options, held
                )
        elements = yield from copy_steps
        found = yield from _attempt(keyspace, db, source, elements, options, held)
        if found is not None:
            return found
        while free_some(held):
            yield 0
    with ReadContext(keyspace, db):
        return sort_without_yielding(
            keyspace, elements_of(keyspace, keyspace.lookup_unpacked(key), options), options
        )


def _attempt(
    keyspace: Keyspace,
    db: int,
    source: tuple[bytes, int],
    elements: list[bytes],
    options: Options,
    held: list[list[Any]],
) -> Steps[Found | None]:
    """Run one attempt of SORT; return None if the source key changed in the meantime."""
    gets = [Pattern(pattern) for pattern in options.gets]
    first, end = limits(options, len(elements))
    columns: list[list[Any]] = []
    if options.sorts and options.by is not None:
        lookups = Lookups(keyspace, db, source, elements, [Pattern(options.by), *gets], held)
        if not (yield from lookups.steps()):
            return None
        held += lookups.found
        order = yield from _order(elements, lookups.found[0], options, (first, end), held)
        for column in lookups.found[1:] if gets else [elements]:
            columns.append((yield from values_at(column, order, first, end)))
    else:
        chosen: list[Any]
        if options.sorts:
            order = yield from _order(elements, elements, options, (first, end), held)
            chosen = yield from values_at(elements, order, first, end)
        else:
            chosen = elements[first:end]
        columns.append(chosen)
        if gets:
            held.append(chosen)
            lookups = Lookups(keyspace, db, source, chosen, gets, held)
            if not (yield from lookups.steps()):
                return None
            columns = lookups.found
    if len(columns) == 1:
        return columns[0]
    held += columns
    found: Found = [None] * (len(columns) * len(columns[0]))
    for number, column in enumerate(columns):
        found[number :: len(columns)] = column
        yield 0
    return found


def _order(
    elements: list[bytes],
    by_values: Sequence[bytes | None],
    options: Options,
    wanted: tuple[int, int],
    held: list[list[Any]],
) -> Steps[list[int]]:
    """Return the elements' positions in sorted order; only the `wanted` range is sorted."""
    keys: list[Any] = []
    order: list[int] = []
    held += [keys, order]
    for start in range(0, len(by_values), STEP_ITEMS):
        keys += _keys(by_values[start : start + STEP_ITEMS], options)
        order += range(start, len(keys))
        yield 0
    ties = None if options.alpha else elements
    return (yield from sort_incrementally(order, keys, ties, options.descending, wanted))
