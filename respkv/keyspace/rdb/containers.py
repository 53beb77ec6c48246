"""Converts between neutral RDB values and respkv's value types."""

from array import array
from collections.abc import Callable
from typing import Any, Final

from respkv.clock import shifted_ms
from respkv.errors import BadDataFormat
from respkv.keyspace.rdb.hashes import ExpiringHash
from respkv.keyspace.rdb.streams import NeutralConsumer, NeutralGroup, NeutralStream, Pending
from respkv.keyspace.rdb.values import Neutral
from respkv.keyspace.types.field_deadlines import NEVER
from respkv.keyspace.types.hash import Hash
from respkv.keyspace.types.list import List
from respkv.keyspace.types.set import Set
from respkv.keyspace.types.stream import Stream
from respkv.keyspace.types.stream_groups import Consumer, Delivery, Group, hashed_id
from respkv.keyspace.types.values import Container, Value
from respkv.keyspace.types.zset import ZSet, zset_of


def value_of(neutral: Neutral) -> Value:
    """Return the value to store in the keyspace.

    Raises:
        BadDataFormat: a member or a field is duplicated.
    """
    name, content = neutral
    return _VALUE_OF[name](content)


def neutral_of(value: Value, now_ms: int = 0) -> Neutral:
    """Return the neutral form of a value, without the hash fields that have expired by `now_ms`."""
    if isinstance(value, Hash) and value.deadlines is not None:
        live = ExpiringHash([], [])
        for at, deadline_ms in enumerate(value.deadlines.by_position):
            if deadline_ms >= now_ms:
                live.items += (value.fields.items[at], value.values[at])
                live.deadlines.append(deadline_ms)
        return "hash", live.simplified()
    if isinstance(value, Container):
        return value.type_name, _CONTENT_OF[value.type_name](value.unpacked())
    return "string", bytes(value)


def shift_times(neutral: Neutral, by_ms: int) -> Neutral:
    """Shift a value's timestamps in place: payloads use Unix time, the keyspace log time."""
    content = neutral[1]
    if by_ms and isinstance(content, ExpiringHash):
        content.deadlines = [
            at if at == NEVER else max(shifted_ms(at, by_ms), 0) for at in content.deadlines
        ]
    if by_ms and isinstance(content, NeutralStream):
        content.shift_times(by_ms)
    return neutral


def _string(value: bytes) -> Value:
    return value


def _hash(content: list[bytes] | ExpiringHash) -> Hash:
    items = content.items if isinstance(content, ExpiringHash) else content
    hash_ = Hash()
    if hash_.set_all(items) * 2 != len(items):
        raise BadDataFormat
    if isinstance(content, ExpiringHash):
        hash_.ensure_deadlines().set_all(array("Q", content.deadlines))
    return hash_


def _hash_content(hash_: Hash) -> list[bytes]:
    items = hash_.fields.items * 2
    items[::2] = hash_.fields.items
    items[1::2] = hash_.values
    return items


def _list(items: list[bytes]) -> List:
    return List(items)


def _list_content(list_: List) -> list[bytes]:
    return list_.all()


def _set(members: list[bytes]) -> Set:
    set_ = Set()
    if set_.add_all(members) != len(members):
        raise BadDataFormat
    return set_


def _set_content(set_: Set) -> list[bytes]:
    return set_.members.items


def _zset(scored: list[tuple[bytes, float]]) -> ZSet:
    zset = zset_of([member for member, _ in scored], [score for _, score in scored])
    if len(zset.members.positions) < len(scored):
        raise BadDataFormat
    return zset


def _zset_content(zset: ZSet) -> list[tuple[bytes, float]]:
    return list(zip(zset.members.items, zset.scores, strict=True))


def _stream(neutral: NeutralStream) -> Stream:
    stream = neutral.entries
    stream.last_id = neutral.last_id
    stream.max_deleted_id = neutral.max_deleted_id
    stream.entries_added = neutral.entries_added
    stream.producers = neutral.producers
    for each in neutral.groups:
        entries_read = each.entries_read
        if entries_read is None:
            entries_read = stream.entries_up_to(each.last_id, strict=False)
        group = Group(each.name, each.last_id, entries_read)
        for name, seen_ms, active_ms in each.consumers:
            group.consumers[name] = Consumer(name, seen_ms, active_ms)
        for pending in each.pending:
            owner = (
                group.released if pending.consumer is None else group.consumers[pending.consumer]
            )
            group.add(pending.entry_id, Delivery(owner, pending.time_ms, pending.deliveries))
        for entry_id in each.released:
            group.release(entry_id, group.deliveries[hashed_id(entry_id)])
        stream.groups[each.name] = group
    return stream


def _stream_content(stream: Stream) -> NeutralStream:
    neutral = NeutralStream()
    neutral.entries = stream
    neutral.last_id = stream.last_id
    neutral.max_deleted_id = stream.max_deleted_id
    neutral.entries_added = stream.entries_added
    neutral.producers = stream.producers
    for group in stream.groups.values():
        each = NeutralGroup(group.name, group.last_id, group.entries_read)
        each.consumers = [
            NeutralConsumer(one.name, one.seen_ms, one.active_ms) for one in group.in_order()
        ]
        for entry_id in group.pending.all():
            delivery = group.deliveries[hashed_id(entry_id)]
            owner = None if delivery.consumer is group.released else delivery.consumer.name
            each.pending.append(Pending(entry_id, delivery.time_ms, delivery.count, owner))
        each.released = group.released_in_order()
        neutral.groups.append(each)
    return neutral


_VALUE_OF: Final[dict[str, Callable[[Any], Value]]] = {
    "string": _string,
    "hash": _hash,
    "list": _list,
    "set": _set,
    "zset": _zset,
    "stream": _stream,
}
_CONTENT_OF: Final[dict[str, Callable[[Any], Any]]] = {
    "hash": _hash_content,
    "list": _list_content,
    "set": _set_content,
    "zset": _zset_content,
    "stream": _stream_content,
}
