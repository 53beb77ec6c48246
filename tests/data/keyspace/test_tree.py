"""A tree stays balanced when its pages were written with another page size."""

from random import Random

import pytest

from respkv.data.keyspace.paged.tree import Tree
from respkv.data.keyspace.strings.dump_reader import DumpReader
from tests.data.storage.stored_keyspace import StoredKeyspace


@pytest.mark.parametrize("count", range(2, 40, 3))
def test_shorter_items_replace_those_of_leaves_that_are_too_large(count):
    registry = StoredKeyspace(1).keyspace.backing.subtables
    items = [b"%03d" % number + bytes(40) for number in range(count)]
    registry.budget.page_bytes = 128
    written = Tree(registry.new(), 3)
    written.insert(0, items)
    registry.budget.page_bytes = 64
    tree = Tree(written.pages, 3).load(DumpReader(written.head()))
    random = Random(count)
    for rank in [0, *random.choices(range(count), k=3 * count)]:
        items[rank] = items[rank][:-1]
        tree.put(items[rank])
        assert [tree.get(at) for at in range(count)] == items
