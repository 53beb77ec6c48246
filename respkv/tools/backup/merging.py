"""Merges a generation's log objects, and reads its log whether or not they are merged.

A log object keeps its number for ever, so a merge changes no head. A merged object is durable before
its originals are deleted, and it is never merged again. So a reader that misses an original finds
the merged object when it looks again.
"""

import json
from collections.abc import Callable, Iterator
from itertools import chain, islice
from typing import Final

from respkv.tools.backup.errors import Damaged
from respkv.tools.backup.generation import (
    MERGED_OBJECTS,
    Head,
    LogHeader,
    LogSpan,
    find_objects,
    is_complete,
    log_name,
    log_spans,
    merged_name,
    merged_spans,
)
from respkv.tools.backup.objects import MERGED_VERSION, read_object, read_objects, write_object
from respkv.tools.backup.store.interface import Store

MERGED_BYTES_MAX: Final = 16 << 20
LARGE_BYTES: Final = 1 << 20  # a log whose objects average this size is not worth writing again

_Records = list[bytes]


class LogReader:
    """Reads the log that a head counts, even while it is being merged."""

    def __init__(self, store: Store, head: Head) -> None:
        self._store = store
        self._head = head
        self._merged: list[LogSpan] = []

    def read(self, first: int = 1, last: int = 0) -> Iterator[tuple[LogHeader, list[bytes]]]:
        """Yield the header and the entry blocks of each log object, by default up to the end."""
        store, number, last = self._store, self._head.number, last or self._head.log_objects
        while spans := log_spans(number, self._merged, first, last):
            objects = read_objects(store, [span.name for span in spans])
            for span in spans:
                try:
                    originals = _originals(span, next(objects))
                except Damaged:
                    known = [each.name for each in self._merged if each != span]
                    self._merged = merged_spans(find_objects(store, self._head, known))
                    if log_spans(number, self._merged, first, first) == [span]:
                        raise
                    break
                for header, *blocks in originals[first - span.first : last + 1 - span.first]:
                    yield LogHeader.decode(header), blocks
                first = span.last + 1


def _originals(span: LogSpan, records: _Records) -> list[_Records]:
    if span.first == span.last:
        return [records]
    rest = iter(records[1:])
    return [list(islice(rest, count)) for count in json.loads(records[0])]


def merging(
    store: Store,
    head: Head,
    includes_rest: bool,
    on_damage: Callable[[Damaged], None],
    known: set[str] | None = None,
) -> Iterator[bool]:
    """Merge the log that a stored head counts. Each step yields whether it has deleted objects.

    The caller holds the lock, and the newest head `allows_merging`. With `includes_rest`, the last
    merged object need not be full. Large and damaged objects stay as they are. `known` remembers the
    generation's merged objects between calls, which saves requests if listings omit them.
    """
    if not 0 < head.total_bytes - head.base_bytes < LARGE_BYTES * head.log_objects:
        return
    known = set() if known is None else known
    names = find_objects(store, head, known)
    merged = merged_spans(names)
    if merged and store.exists(last_original := log_name(head.number, merged[-1].last)):
        names.add(last_original)
    unfinished = merged_spans([name[:-4] for name in names if name.endswith(".new")])
    store.delete([f"{span.name}.new" for span in unfinished])
    for span in merged:
        if not names.isdisjoint(_original_names(head, span)):  # that merge was interrupted
            store.delete([f"{span.name}.new"])  # syncs the folder, and so the merged object's name
            yield _delete_originals(store, head, span, on_damage)
        else:
            known.add(span.name)
    # Object 1 is never merged, so a folder with only merged objects is no generation.
    first = max([span.last for span in merged], default=1) + 1
    while head.log_objects + 1 - first >= (2 if includes_rest else MERGED_OBJECTS):
        group = _read_group(store, head, first, on_damage)
        last = first + max(len(group) - 1, 0)
        span = LogSpan(first, last, merged_name(head.number, first, last))
        if first < last:
            counts = json.dumps(list(map(len, group))).encode()
            write_object(store, span.name, [counts, *chain(*group)], MERGED_VERSION)
        if not is_complete(store, head.number):  # `prune` takes no lock, and may have missed it
            store.delete([span.name])
            return
        yield first < last and _delete_originals(store, head, span, on_damage)
        first = last + 1


def _read_group(
    store: Store, head: Head, first: int, on_damage: Callable[[Damaged], None]
) -> list[_Records]:
    """Return as many log objects from `first` on as fit into one."""
    group: list[_Records] = []
    size = 0
    for sequence in range(first, head.log_objects + 1)[:MERGED_OBJECTS]:
        try:
            records = read_object(store, log_name(head.number, sequence))
        except Damaged as damage:
            if not group and is_complete(store, head.number):
                on_damage(damage)
            break
        size += sum(map(len, records))
        if size > MERGED_BYTES_MAX:
            break
        group.append(records)
    return group


def _delete_originals(
    store: Store, head: Head, span: LogSpan, on_damage: Callable[[Damaged], None]
) -> bool:
    """Delete what a merged object replaces, provided that it can be read back."""
    try:
        read_object(store, span.name)
    except Damaged as damage:
        on_damage(damage)
        if all(map(store.exists, _original_names(head, span))):  # readers would prefer it to them
            store.delete([span.name])
        return False
    store.delete(_original_names(head, span))
    return True


def _original_names(head: Head, span: LogSpan) -> list[str]:
    return [log_name(head.number, sequence) for sequence in range(span.first, span.last + 1)]
