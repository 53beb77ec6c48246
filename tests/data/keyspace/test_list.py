"""The block-based list behaves like a Python list, for any block boundaries and packing."""

import tracemalloc
from random import Random

import pytest

from respkv.base.steps import finish
from respkv.data.commands.lists import lrange
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.strings.digests import StringHasher
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.packed import VERBATIM_PACKER
from respkv.data.keyspace.strings.shared import SharedStrings
from respkv.data.keyspace.types.list import List, MemoryList, loading_list
from respkv.data.wire.streamed_reply import StreamedReply


def load(dumped, shared=()):
    return finish(loading_list(DumpReader(dumped, shared)))


def some_items(rng: Random, count: int, kinds: int) -> list[bytes]:
    """Return items that are substrings of each other, empty, or too long to be packed."""
    long = [b"1" * 63, b"1" * 64, b"1" * 300] if rng.random() < 0.1 else []
    choices = [b"", b"\x01", *long, *[b"%d" % number for number in range(kinds)]]
    return rng.choices(choices, k=count)


def positions_of(plain: list[bytes], item: bytes, left: bool, within: int) -> list[int]:
    order = range(len(plain)) if left else range(len(plain) - 1, -1, -1)
    return [at for at in order[:within] if plain[at] == item]


def change(rng: Random, kinds: int, list_: List, plain: list[bytes]) -> None:
    left = rng.random() < 0.5
    count = rng.choice([1, 1, 1, 2, 127, 128, 129, 700])
    (item,) = some_items(rng, 1, kinds)
    way = rng.choice(["push", "push", "pop", "pop_some", "set", "insert", "insert", "remove"])
    if way == "push" or not plain:
        items = some_items(rng, count, kinds)
        list_.push(items, left)
        plain[:] = items[::-1] + plain if left else plain + items
    elif way == "pop":
        assert list_.pop(left) == plain.pop(0 if left else -1)
    elif way == "pop_some":
        popped = [plain.pop(0 if left else -1) for _ in range(min(count, len(plain)))]
        if rng.random() < 0.5:
            assert list_.pop_some(count, left) == popped
        else:
            list_.drop(count, left)
    elif way == "set":
        index = rng.randrange(-len(plain), len(plain))
        list_.set(index, item)
        plain[index] = item
    elif way == "insert":
        index = rng.randint(0, len(plain))
        list_.insert(index, item)
        plain.insert(index, item)
    else:
        limit = rng.choice([0, count])
        gone = positions_of(plain, item, left, len(plain))[: limit or None]
        assert list_.remove(item, left, limit) == len(gone)
        for at in sorted(gone, reverse=True):
            del plain[at]


@pytest.mark.slow
@pytest.mark.parametrize("kinds", [1, 5, 500])
@pytest.mark.parametrize("seed", range(4))
def test_list_behaves_like_a_python_list(seed: int, kinds: int) -> None:
    rng = Random(seed)
    list_, plain = MemoryList(), []
    for _ in range(400):
        change(rng, kinds, list_, plain)
        assert list_.all() == plain
        assert (len(list_), list_.payload_bytes) == (len(plain), sum(map(len, plain)))
        if not plain:
            assert list_.memory_bytes() == MemoryList().memory_bytes()
            continue
        index = rng.randrange(-len(plain), len(plain))
        assert list_.get(index) == plain[index]
        start, end = sorted([rng.randint(0, len(plain)), rng.randint(0, len(plain))])
        part = list_.copy()
        part.drop(len(plain) - end, left=False)
        part.drop(start, left=True)
        assert list_.between(start, end) == plain[start:end]
        assert part.payload_bytes == sum(map(len, plain[start:end]))
        assert part.all() == plain[start:end]
        left, skip, limit = rng.random() < 0.5, rng.randrange(3), rng.randrange(3)
        found = positions_of(plain, plain[index], left, end)[skip:][: limit or None]
        assert list_.find(plain[index], left, skip, limit, end) == found
    assert load(list_.dump()).all() == plain


def test_short_items_have_little_overhead_even_after_most_are_removed() -> None:
    items = [b"removed" if number % 100 else b"item:%09d" % number for number in range(200_000)]
    list_ = MemoryList(items)
    assert list_.memory_bytes() < 1.5 * list_.payload_bytes
    list_.remove(b"removed", True, 0)
    assert list_.memory_bytes() < 2 * list_.payload_bytes


@pytest.mark.parametrize("longest", [0, 100, 513, 5_000])
def test_dump_and_digest_do_not_depend_on_packing(longest: int) -> None:
    items = [b"%d" % number for number in range(10_000)]
    items[5_000:5_020] = [b"x" * longest] * 20
    list_ = MemoryList(items)
    for packer in (VERBATIM_PACKER, StringHasher()):
        assert list_.dump(packer)[4:] == packer.pack(items)
    texts = SharedStrings()
    dumped = list_.dump(texts)
    assert dumped[4:] == SharedStrings().pack(items)
    assert load(dumped, [bytes(text) for text in texts.pop_new()]).all() == items


@pytest.mark.parametrize("work", ["dump", "load", "LRANGE"])
def test_bulk_operations_do_not_unpack_all_items_at_once(work: str) -> None:
    count = 200_000
    list_ = MemoryList([b"%d" % number for number in range(count)])
    keyspace, dumped = Keyspace(), list_.dump()
    keyspace.set(b"l", list_)
    tracemalloc.start()
    try:
        if work == "LRANGE":
            reply = StreamedReply(lrange(keyspace, b"LRANGE l 0 -1".split()), 2)
            assert sum(part.count(b"$") for part in iter(reply.next_part, None)) == count
        else:
            assert list_.dump() == dumped if work == "dump" else len(load(dumped)) == count
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 33 * count  # the minimum size of a bytes object
