"""Every method of an abstract base gives the same result and leaves the same state in all forms."""

from inspect import getmembers, isfunction
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from respkv.data.keyspace.debug_digest import value_digest
from respkv.data.keyspace.flat.columns import SCANS_MAX
from respkv.data.keyspace.flat.forms import columns_of, flattened
from respkv.data.keyspace.paged.forms import reloaded
from respkv.data.keyspace.paged.pending import ID_BYTES, PagedIds
from respkv.data.keyspace.paged.stream import PagedNodes
from respkv.data.keyspace.paged.tree import Tree
from respkv.data.keyspace.rdb.versions import REDIS_7_0, REDIS_7_4, VALKEY_9
from respkv.data.keyspace.strings.digests import StringHasher
from respkv.data.keyspace.type_table.table import dump_value, neutral_of, shift_times
from respkv.data.keyspace.types.collection import Collection
from respkv.data.keyspace.types.encoding_limits import Limits
from respkv.data.keyspace.types.field_deadlines import NEVER, FieldDeadlines
from respkv.data.keyspace.types.hash import Hash, MemoryHash
from respkv.data.keyspace.types.list import List, MemoryList
from respkv.data.keyspace.types.packed import ADDED_SINGLY, packed_if_small
from respkv.data.keyspace.types.set import MemorySet, Set, all_integers, is_integer
from respkv.data.keyspace.types.streams.node import MemoryNodes, Node, Nodes
from respkv.data.keyspace.types.streams.sorted_ids import MemoryIds, SortedIds
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.keyspace.types.values import SMALL_ELEMENTS
from respkv.data.keyspace.types.zset import MemoryZSet, ZSet
from respkv.data.keyspace.types.zset_index import ScoreOrder
from tests.data.storage.stored_keyspace import StoredKeyspace

LIMITS = Limits()


class Call(Random):
    """The arguments of one call. Each form gets an equal instance."""

    def __init__(self, seed: float, method: str, scale: int, registry) -> None:
        super().__init__(seed)
        self.method, self.scale, self.registry = method, scale, registry

    def flag(self) -> bool:
        return self.random() < 0.5

    def number(self) -> int:
        return self.randrange(self.choice((3, self.scale, 9 * self.scale)))

    def word(self, number: int | None = None) -> bytes:
        """Return an integer, the empty string or, at larger scales, a long string."""
        number = self.number() if number is None else number
        return b"" if number == 5 else b"%d" % number + b"." * (number % 50 == 49) * number

    def words(self) -> list[bytes]:
        count, first = self.randint(1, self.scale), self.randrange(8 * self.scale)
        are_distinct = self.flag()
        return [self.word(first + at if are_distinct else None) for at in range(count)]

    def score(self) -> float:
        return self.choice((-0.0, 1.0, float("inf"), -self.number() / 2, self.number() / 2))

    def span(self, count: int) -> tuple[int, int]:
        start = self.randrange(count)
        return start, self.randint(start + 1, count)


# --- forms: each function gives a value its form before a call ---------------------------------


def unchanged(value, call: Call):
    return value


def packed(value, call: Call):
    small = packed_if_small(value)
    has_room = call.scale <= ADDED_SINGLY and len(value) + call.scale <= SMALL_ELEMENTS
    return small if has_room and hasattr(small, call.method) else value.unpacked()


def flat(value, call: Call):
    """It thaws only where it must."""
    if isinstance(value, Collection) and value.may_be_flat():
        value = flattened(value)
        value.columns.scans = -(1 << 30)
        assert value.memory_bytes() == value.unpacked().memory_bytes()
    return value


def thawing(value, call: Call):
    """It thaws in the middle of a call, and often stays so for the next."""
    if columns_of(value) is None or len(call.method) % 2:
        value = flat(value, call)
    if (columns := columns_of(value)) is not None:
        columns.scans = SCANS_MAX - 3
    return value


def paged(value, call: Call):
    return value if value.is_paged() else reloaded(value, call.registry)


def paged_later(value, call: Call):
    """Load a dump that has elements. It would lose a hash's empty deadlines, and so its encoding."""
    is_lossy = isinstance(value, Hash) and value.deadlines is not None and not value.deadlines.count
    return paged(value, call) if call.method == "dump" and not is_lossy else value


def paged_ids(ids, call: Call):
    return ids if len(ids) else PagedIds(Tree(call.registry.new(), ID_BYTES), True)


def paged_nodes(nodes, call: Call):
    return nodes if nodes.count else PagedNodes(call.registry.new())


FORMS = [unchanged, packed, flat, thawing, paged, paged_later]


# --- calls: the first of a type also fills an empty value --------------------------------------


def state(value):
    if isinstance(value, SortedIds):
        return value.all()
    if isinstance(value, Nodes):
        return [node.dump() for node in value.all()]
    full = value.unpacked()
    order = full.order.slice(0, len(full)) if isinstance(full, ZSet) else None
    return value.dump(), full.payload_bytes, full.high_water_marks(), order


def serialized(value, call: Call):
    neutral = shift_times(neutral_of(value, call.number()), call.number() - 3)
    payloads = [dump_value(neutral, version) for version in (REDIS_7_0, REDIS_7_4, VALKEY_9)]
    return payloads, value.dump(StringHasher()), value_digest(value, False)


def after_change(value, copy, call: Call):
    """Return the state of a copy after the original has changed."""
    calls = next(each[2] for base, each in TYPES.items() if isinstance(value.unpacked(), base))
    next(iter(calls.values()))(value, call)
    return state(copy)


def add_scored(zset, call: Call) -> None:
    members = call.words()
    scores = [call.score() for _ in members]
    if not (isinstance(zset, ZSet) and zset.add_new(members, scores)):
        list(map(zset.set, members, scores))


def deadlines(hash_, call: Call) -> FieldDeadlines:
    """Return the deadlines, after changing some. At least one field keeps its own."""
    fields, found = hash_.all_fields(), hash_.ensure_deadlines()
    for field in call.choices(fields, k=3):
        found.set(field, call.choice((NEVER, call.number())))
    found.set(fields[0], call.number())
    return found


def freed(value) -> bool:
    return any(not value.free_some(50) for _ in range(len(value) + 9))


def append_nodes(nodes: Nodes, call: Call) -> None:
    for _ in range(call.randint(1, 9)):
        stream, first = Stream(), nodes.last.last + 2 if nodes.count else 1
        for entry_id in range(first, first + 3):
            stream.append(entry_id, [b"field", call.word()])
        nodes.append(stream.nodes.last)


def delete_entry(nodes: Nodes, index: int) -> None:
    if nodes.live_at(index):
        nodes.delete_entry(index, nodes.at(index).first_live())


def new_ids(ids: SortedIds, call: Call) -> list[int]:
    return sorted({call.number() for _ in range(call.scale)} - set(ids.all()))


# Where a result may depend on the form, the call returns a rule that it must keep.
COLLECTION = {
    "__len__": lambda v, c: len(v),
    "references": lambda v, c: v.references(),
    "encoding": lambda v, c: v.encoding(LIMITS),
    "high_water_marks": lambda v, c: v.unpacked().high_water_marks(),
    "set_high_water_marks": lambda v, c: v.set_high_water_marks(*v.high_water_marks()),
    "copy": lambda v, c: after_change(v, v.copy(), c),
    "view": lambda v, c: after_change(v, v.view(), c),
    "dump": serialized,
    "dump_code": lambda v, c: v.dump_code(),
    "pieces": lambda v, c: reloaded(v, None).dump(),
    "ranges": lambda v, c: [at for start, end in v.ranges() for at in range(start, end)],
    "part_items": lambda v, c: v.part_items() > 0,
    "free_some": lambda v, c: freed(v.copy()),
    "memory_bytes": lambda v, c: v.memory_bytes() > v.unpacked().payload_bytes,
    "unpacked_bytes": lambda v, c: v.unpacked_bytes() >= v.memory_bytes(),
    "is_small": lambda v, c: len(v) <= SMALL_ELEMENTS or not v.is_small(),
    "packed": lambda v, c: state(packed_if_small(v)),
    "unpacked": lambda v, c: state(v.unpacked()),
    "may_need_other_form": lambda v, c: v.may_need_other_form(0) != v.is_paged(),
    "may_be_flat": lambda v, c: v.may_be_flat(),
    "is_better_flat": lambda v, c: v.is_better_flat(c.number()),
    "is_paged": lambda v, c: v.is_paged() == bool(v.subtables()),
    "subtables": lambda v, c: all(each.registry is c.registry for each in v.subtables()),
    "head": lambda v, c: not v.is_paged() or v.head() == v.copy().head(),
    "head_bytes": lambda v, c: v.head_bytes() >= 0,
    "with_subtables": lambda v, c: state(v.with_subtables(v.subtables()) if v.is_paged() else v),
}
INDEXED = COLLECTION | {
    "rows": lambda v, c: v.rows(*c.span(len(v) + 1)),
    "contains": lambda v, c: v.contains(c.word()),
    "keeping": lambda v, c: v.keeping(c.words(), c.flag()),
    "remove": lambda v, c: [v.remove(c.word()) for _ in range(3)],
}
LIST = {
    "push": lambda v, c: v.push(c.words(), c.flag()),
    "pop": lambda v, c: v.pop(c.flag()),
    "pop_some": lambda v, c: v.pop_some(c.number(), c.flag()),
    "drop": lambda v, c: v.drop(c.number(), c.flag()),
    "get": lambda v, c: v.get(c.randrange(-len(v), len(v))),
    "set": lambda v, c: v.set(c.randrange(-len(v), len(v)), c.word()),
    "insert": lambda v, c: v.insert(c.randint(0, len(v)), c.word()),
    "between": lambda v, c: v.between(*c.span(len(v))),
    "all": lambda v, c: v.all(),
    "parts": lambda v, c: [item for part in v.parts() for item in part],
    "find": lambda v, c: v.find(c.word(), c.flag(), c.randrange(2), c.number(), 3 * c.number()),
    "remove": lambda v, c: v.remove(c.word(), c.flag(), c.number()),
}
HASH = {
    "set_all": lambda v, c: v.set_all([item for at in c.words() for item in (at, c.word())]),
    "set": lambda v, c: v.set(c.word(), c.word()),
    "get": lambda v, c: [v.get(field, c.number()) for field in c.words()],
    "all_fields": lambda v, c: v.all_fields(),
    "all_values": lambda v, c: v.all_values(),
    "ensure_deadlines": lambda v, c: deadlines(v, c).count,
    "deadline": lambda v, c: list(map(v.deadline, c.words())),
    "deadlines_between": lambda v, c: v.deadlines_between(*c.span(len(v))),
    "count_expired": lambda v, c: v.count_expired(c.number()),
}
DEADLINES = {
    "set_all": HASH["set_all"],
    "dump": serialized,
    "set": lambda v, c: deadlines(v, c).count,
    "get": lambda v, c: list(map(deadlines(v, c).get, c.words())),
    "earliest_ms": lambda v, c: deadlines(v, c).earliest_ms(),
    "next_ms": lambda v, c: deadlines(v, c).next_ms(c.number()),
    "count_expired": lambda v, c: deadlines(v, c).count_expired(c.number()),
    "first_fields": lambda v, c: deadlines(v, c).first_fields(c.randint(0, v.deadlines.count)),
}
SET = {
    "add_all": lambda v, c: v.add_all(c.words()),
    "add": lambda v, c: v.add(c.word()),
    "extend": lambda v, c: v.extend(v.keeping(sorted(set(c.words())), False)),
    "pop": lambda v, c: v.pop(c.randrange(len(v))),
    "all": lambda v, c: v.all(),
    "is_intset": lambda v, c: v.is_intset(LIMITS),
    "in_order": lambda v, c: v.in_order(LIMITS),
    "of_remaining": lambda v, c: state(v.of_remaining(v.all()[::2])),
}
ZSET = {
    "add_new": add_scored,
    "set": lambda v, c: v.set(c.word(), c.score()),
    "score": lambda v, c: repr(list(map(v.score, c.words()))),
    "rank": lambda v, c: list(map(v.rank, c.words())),
    "pop": lambda v, c: v.pop(c.flag()),
    "pop_some": lambda v, c: v.pop_some(c.randrange(9), c.flag()),
    "remove_slice": lambda v, c: v.remove_slice(*c.span(min(len(v), 40)), True),
    "without": lambda v, c: state(v.without(*c.span(len(v)))),
}
ORDER = {
    "add_new": add_scored,
    "slice": lambda v, c: v.order.slice(*c.span(len(v)), c.flag()),
    "members": lambda v, c: v.order.members(*c.span(len(v)), c.flag()),
    "scores": lambda v, c: v.order.scores(*c.span(len(v)), c.flag()),
    "rank_of_score": lambda v, c: v.order.rank_of_score(c.score(), c.flag()),
    "rank_of_member": lambda v, c: v.order.rank_of_member(c.score(), c.word(), c.flag()),
}
NODES = {
    "append": append_nodes,
    "at": lambda v, c: v.at(c.randrange(v.count), c.randint(-1, 1)).dump(),
    "index_of": lambda v, c: v.index_of(c.number()),
    "live_at": lambda v, c: v.live_at(c.randrange(v.count)),
    "last_id_at": lambda v, c: v.last_id_at(c.randrange(v.count)),
    "firsts": lambda v, c: v.firsts(*c.span(v.count)),
    "delete_entry": lambda v, c: delete_entry(v, c.randrange(v.count)),
    "remove": lambda v, c: v.remove(*c.span(v.count)),
    "all": lambda v, c: list(map(Node.dump, v.all())),
    "memory_bytes": lambda v, c: v.memory_bytes(),
    "subtables": COLLECTION["subtables"],
}
IDS = {
    "add_some": lambda v, c: v.add_some(new_ids(v, c)),
    "add": lambda v, c: list(map(v.add, new_ids(v, c)[::-9])),
    "remove": lambda v, c: v.remove(c.choice(v.all())),
    "discard": lambda v, c: v.discard(c.number()),
    "__len__": lambda v, c: len(v),
    "first": lambda v, c: v.first(),
    "last": lambda v, c: v.last(),
    "not_below": lambda v, c: v.not_below(c.number(), c.number()),
    "all": lambda v, c: v.all(),
    "pop_last": lambda v, c: v.add_some(v.pop_last(1 + c.number())),
}
TYPES = {  # for each base: the class of the empty value, the forms, and the calls
    List: (MemoryList, FORMS, LIST | COLLECTION),
    Hash: (MemoryHash, FORMS, HASH | INDEXED),
    Set: (MemorySet, FORMS, SET | INDEXED),
    ZSet: (MemoryZSet, FORMS, ZSET | INDEXED),
    ScoreOrder: (MemoryZSet, FORMS, ORDER),
    FieldDeadlines: (MemoryHash, [each for each in FORMS if each is not packed], DEADLINES),
    Nodes: (MemoryNodes, [unchanged, paged_nodes], NODES),
    SortedIds: (MemoryIds, [unchanged, paged_ids], IDS),
}


@pytest.mark.parametrize("base", TYPES)
@pytest.mark.parametrize("scale", [4, 150])
@settings(max_examples=max(3, settings().max_examples // 30), deadline=None)
@given(seed=st.integers(0, 1 << 32), cache_bytes=st.sampled_from([0, 1 << 30]))
def test_each_method_does_the_same_in_all_forms(base, scale, seed, cache_bytes) -> None:
    new, forms, calls = TYPES[base]
    methods = {name for name, _ in getmembers(base, isfunction)} - {"__init__", "__annotate_func__"}
    assert {name for name in methods if name[0] != "_" or name[-1] == "_"} <= calls.keys()
    stored = StoredKeyspace(seed, cache_bytes, (4, 400))
    registry, random, fill = stored.keyspace.database.registry, Random(seed), next(iter(calls))
    values = [new() for _ in forms]
    for wanted in random.sample([*calls, fill], len(calls) + 1):
        is_empty = not (values[0].count if base is Nodes else len(values[0]))
        for method in [fill] * is_empty + [wanted]:
            call_seed, results = random.random(), []
            for at, form in enumerate(forms):
                call = Call(call_seed, method, scale, registry)
                values[at] = form(values[at], call)
                results.append((calls[method](values[at], call), state(values[at])))
                assert results[-1] == results[0], (method, form.__name__)


LIKE_INTEGERS = st.sampled_from(
    [b"0", b"00", b"01", b"10", b"", b"-1", b"9" * 18, b"9" * 19, b"9" * 20]
    + [b"9223372036854775807", b"9223372036854775808", b"1\n2", b"\n0", b"0\n", b"a", b"5"]
)


@given(st.lists(LIKE_INTEGERS, max_size=40))
def test_integers_are_distinguished_from_similar_strings(members: list[bytes]) -> None:
    assert all_integers(members) == all(map(is_integer, members))
