"""The sorting of SORT: at once, or in steps if there are so many elements that others wait."""

from collections.abc import Sequence
from typing import Any, Final

from respkv.commands.common.incremental_sort import STEP_ITEMS, at_places, sort_in_steps
from respkv.commands.generic.sort_keys import (
    Options,
    Pattern,
    elements_in_steps,
    elements_of,
    limits,
    numbers,
    text_keys,
)
from respkv.commands.generic.sort_lookups import Lookups, ReadingOn
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.types.values import Value
from respkv.steps import Steps, free_some

ATTEMPTS_MAX: Final = 3  # then elements that others keep changing are sorted at once

Found = list[bytes | None]


def sort_at_once(keyspace: Keyspace, elements: list[bytes], options: Options) -> Found:
    """Return the elements, or what GET finds for them, in the order that SORT asks for."""
    first, end = limits(options, len(elements))
    chosen = elements[first:end]
    by, alpha, descending = options.by, options.alpha, options.descending
    if options.sorts and alpha and by is None and b"\0" not in b"".join(elements):
        chosen = sorted(elements, reverse=descending)[first:end]
    elif options.sorts:
        weights: Found = list(elements)
        if by is not None:
            weigh = Pattern(by)
            weights = [weigh.look_up(keyspace, element) for element in elements]
        order = list(range(len(elements)))
        keys: list[Any] = _keys(weights, options)
        if not alpha and len(set(keys)) < len(keys):
            order.sort(key=elements.__getitem__, reverse=descending)
        order.sort(key=keys.__getitem__, reverse=descending)
        chosen = [elements[position] for position in order[first:end]]
    if not options.gets:
        return list(chosen)
    patterns = [Pattern(pattern) for pattern in options.gets]
    return [pattern.look_up(keyspace, element) for element in chosen for pattern in patterns]


def _keys(weights: Sequence[bytes | None], options: Options) -> list[Any]:
    return text_keys(weights, options.store is not None) if options.alpha else numbers(weights)


def long_sort(
    keyspace: Keyspace, key: bytes, value: Value, options: Options, held: list[list[Any]]
) -> Steps[Found]:
    """Return steps to what SORT finds, as of one moment; lists to be freed later are added to `held`.

    Without patterns this is the moment of this call. With patterns it is the moment of the last
    lookup; if `key` has changed by then, the work starts again.

    Raises:
        WrongType: `value` has no elements.
    """
    db = keyspace.db_index  # others may select and write before the first step
    copying = elements_in_steps(keyspace, value, options, held)
    return _attempts(keyspace, db, (key, keyspace.counter(db, key)), copying, options, held)


def _attempts(
    keyspace: Keyspace,
    db: int,
    source: tuple[bytes, int],
    copying: Steps[list[bytes]],
    options: Options,
    held: list[list[Any]],
) -> Steps[Found]:
    key = source[0]
    for attempt in range(ATTEMPTS_MAX):
        if attempt:
            with ReadingOn(keyspace, db):
                source = key, keyspace.counter(db, key)
                copying = elements_in_steps(keyspace, keyspace.lookup(key), options, held)
        elements = yield from copying
        found = yield from _attempt(keyspace, db, source, elements, options, held)
        if found is not None:
            return found
        while free_some(held):
            yield 0
    with ReadingOn(keyspace, db):
        return sort_at_once(keyspace, elements_of(keyspace, keyspace.lookup(key), options), options)


def _attempt(
    keyspace: Keyspace,
    db: int,
    source: tuple[bytes, int],
    elements: list[bytes],
    options: Options,
    held: list[list[Any]],
) -> Steps[Found | None]:
    """Return what SORT finds, None if the elements have changed in the meantime."""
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
            columns.append((yield from at_places(column, order, first, end)))
    else:
        chosen: list[Any]
        if options.sorts:
            order = yield from _order(elements, elements, options, (first, end), held)
            chosen = yield from at_places(elements, order, first, end)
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
    weights: Sequence[bytes | None],
    options: Options,
    wanted: tuple[int, int],
    held: list[list[Any]],
) -> Steps[list[int]]:
    """Return the positions of the elements in sorted order; only the `wanted` range is sorted."""
    keys: list[Any] = []
    order: list[int] = []
    held += [keys, order]
    for start in range(0, len(weights), STEP_ITEMS):
        keys += _keys(weights[start : start + STEP_ITEMS], options)
        order += range(start, len(keys))
        yield 0
    ties = None if options.alpha else elements
    return (yield from sort_in_steps(order, keys, ties, options.descending, wanted))
