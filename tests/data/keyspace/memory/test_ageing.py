"""A structure with a long history is about as small as a new one with the same content."""

import gc
import tracemalloc
from random import Random

import pytest

from respkv.data.keyspace.paged.tree import UNSORTED, WHOLE, Tree
from respkv.data.keyspace.types.hash import MemoryHash
from respkv.data.keyspace.types.set import MemorySet
from respkv.data.keyspace.types.streams.groups import Group
from respkv.data.keyspace.types.zset import MemoryZSet
from respkv.data.search.index.structures.columns import Memory
from respkv.data.search.index.structures.dictionary import Dictionary
from tests.data.storage.pair import Pair
from tests.data.storage.stored_keyspace import StoredKeyspace


def name(number):
    return b"%08d" % number


def add_expiring(hash_, number):
    hash_.set(name(number), b"")
    hash_.ensure_deadlines().set(name(number), number)


def remove(value, number):
    value.remove(name(number))


TYPES = {
    "set": (MemorySet, lambda set_, at: set_.add(name(at)), remove),
    "hash": (MemoryHash, add_expiring, remove),
    "sorted set": (MemoryZSet, lambda zset, at: zset.set(name(at), at), remove),
    "pending entries": (
        lambda: Group(b"g", 0, 0),
        lambda group, at: group.deliver([at], group.consumer(b"c", 0), 0),
        Group.acknowledge,
    ),
}


@pytest.mark.parametrize("kind", TYPES)
def test_a_drained_collection_takes_about_its_estimate(kind):
    new, add, discard = TYPES[kind]
    tracemalloc.start()
    try:
        value = new()
        for number in range(3_000):
            add(value, number)
        for number in range(3_000):
            if number % 60:
                discard(value, number)
        gc.collect()  # empties the interpreter's free lists
        estimate, traced = value.memory_bytes(), tracemalloc.get_traced_memory()[0]
        del value  # what then remains belongs to the interpreter, or to other threads
        gc.collect()
        assert estimate / 2 < traced - tracemalloc.get_traced_memory()[0] < 2 * estimate
    finally:
        tracemalloc.stop()


def new_tree(key_bytes):
    """Its pages have up to 8 items or children."""
    return Tree(StoredKeyspace(0, 1 << 30, (0, 512)).keyspace.database.registry.new(), key_bytes)


def assert_dense(tree, items):
    assert tree.between(0, tree.count) == items
    assert tree.size_below(len(items) // 2) == sum(map(len, items[: len(items) // 2]))
    assert tree.pages.table.count <= 4 * len(items) // tree.leaf_items + 1


@pytest.mark.parametrize("by_rank", [False, True])
@pytest.mark.parametrize("reorder", [list.sort, list.reverse, Random(0).shuffle])
def test_the_pages_of_a_thinned_tree_merge(reorder, by_rank):
    tree, items = new_tree(WHOLE), [name(number) for number in range(2_000)]
    tree.insert(0, items)
    removed = sorted(set(items) - set(items[::20]))
    reorder(removed)
    for item in removed:
        if by_rank:
            tree.remove(tree.rank(item), tree.rank(item) + 1)
        else:
            assert tree.discard(item) == item
    assert_dense(tree, items[::20])
    for item in removed:
        tree.put(item)
    assert_dense(tree, items)


def test_a_tree_finds_its_items_after_ranges_were_removed_and_refilled():
    tree, items, random = new_tree(WHOLE), [], Random(0)
    for _ in range(150):
        first = random.randrange(1_500)
        added = [name(first + random.randrange(200)) for _ in range(60)]
        list(map(tree.put, added))
        items = sorted({*items, *added})
        start = random.randrange(len(items))
        stop = min(start + random.randrange(90), len(items))
        tree.remove(start, stop)
        del items[start:stop]
        assert_dense(tree, items)


def test_insertions_before_the_first_item_of_a_full_page_share_pages():
    tree, items = new_tree(UNSORTED), [name(number) for number in range(64)]
    tree.insert(0, items)
    for rank in range(32, 300):
        tree.insert(rank, [b"new"])
        items.insert(rank, b"new")
    assert_dense(tree, items)


def test_the_pages_of_items_that_became_short_merge():
    tree = new_tree(UNSORTED)
    tree.insert(0, [bytes(2_000)] * 200)
    for rank in range(200):
        tree.replace(rank, b"done")
    assert_dense(tree, [b"done"] * 200)


def test_the_leaves_of_a_thinned_search_dictionary_merge():
    dictionary = Dictionary(Memory())
    entries = [dictionary.add(name(number)) for number in range(6_400)]
    kept = entries[::64]
    for entry in sorted(set(entries) - set(kept)):
        dictionary.remove(entry)
    leaves = [ids for _, ids in dictionary.with_prefix(b"")]
    assert len(leaves) <= 4
    assert [entry for ids in leaves for entry in ids] == kept
    ranks = dictionary.coarse_ranks(kept).tolist()
    assert ranks == sorted(ranks)


@pytest.mark.parametrize("kept", [[1, 100, 101, 250], [2, 70, 71, 199], [150]])
def test_the_ranges_of_a_thinned_stream_skip_only_deleted_entries(kept):
    pair = Pair(0, 1 << 30)
    pair.run(";".join(f"XADD s {number} f v" for number in range(1, 251)))
    pair.run("XDEL s " + " ".join(str(at) for at in range(1, 251) if at not in kept))

    def ids(line):
        return [int(at[:-2]) for at in pair.call(line.encode().split()).split() if b"-0" in at]

    for low, high in ((0, 300), (2, 100), (71, 150), (102, 249)):
        found = [number for number in kept if low <= number <= high]
        assert ids(f"XRANGE s {low} {high}") == found
        assert ids(f"XREVRANGE s {high} {low}") == found[::-1]
