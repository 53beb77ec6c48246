"""Which fields must be indexed before a query can be answered."""

from collections.abc import Iterator

from respkv.data.search.query import tree


def fields_of(node: tree.Node | None) -> Iterator[bytes | None]:
    """Yield the fields that a condition searches. None stands for all TEXT fields."""
    match node:
        case tree.And() | tree.Or():
            for child in node.children:
                yield from fields_of(child)
        case tree.Not() | tree.Optional() | tree.Attributes():
            yield from fields_of(node.child)
        case tree.Phrase():
            yield from fields_of(node.words[0])
        case tree.Word() | tree.Stopword():
            yield from [None] if node.fields is None else node.fields
        case tree.Tags() | tree.Range() | tree.Circle() | tree.Missing() | tree.Similar():
            yield node.field
        case _:
            assert node is None or isinstance(node, tree.Everything | tree.Keys)
