"""Turns the syntax tree of a query into conditions on the fields of an index."""

from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from pyroaring import BitMap

from respkv.data.search.arguments import invalid, quoted, unsupported
from respkv.data.search.index.documents import Documents
from respkv.data.search.index.fields.geo import InCircle
from respkv.data.search.index.fields.numeric import InRange
from respkv.data.search.index.fields.tag import HasTag
from respkv.data.search.index.fields.vector import Distances, InRadius
from respkv.data.search.index.full_text import HasWord, Proximity, Terms
from respkv.data.search.index.matching import (
    Among,
    Boost,
    Complement,
    Condition,
    Context,
    Intersection,
    Union,
)
from respkv.data.search.index.patterns import expand
from respkv.data.search.query import tree
from respkv.data.search.query.request import Query

_FIELD_CONDITIONS: Final = {tree.Tags: HasTag, tree.Range: InRange, tree.Circle: InCircle}
_WEIGHT_MAX: Final = 1e100
_NODE_WORK: Final = 12_000  # with its parsing


class _Inherited(NamedTuple):
    weight: float
    slop: int
    in_order: bool


class Plan:
    """`root` selects the matches, before KNN. `distances` are those that results have, by name."""

    def __init__(self, context: Context, documents: Documents, request: Query) -> None:
        self._context, self._documents, self._request = context, documents, request
        self._fields: dict[bytes, Any] = documents.fields  # the parser has checked their types
        self.distances: dict[bytes, Distances] = {}
        self.words: list[HasWord] = []  # in the same order in every partition
        self.nearest = self._distances_from(request.nearest) if request.nearest else None
        self.root = self._build(request.root, _Inherited(1.0, request.slop, request.in_order))
        if (shared := request.statistics) is not None:
            for word, matches in zip(self.words, shared.matches, strict=True):
                # The first documents may have been written since the statistics were summed.
                word.statistics = max(shared.documents, 1), max(shared.length, 1), matches

    def _build(self, node: tree.Node, inherited: _Inherited) -> Condition:
        context = self._context
        context.charge(_NODE_WORK)
        if isinstance(node, (tree.Tags, tree.Range, tree.Circle)):
            index = self._fields[node.field]
            if "NOINDEX" in index.field.flags:
                return Union(context, [])
            condition: Condition = _FIELD_CONDITIONS[type(node)](context, index, node)
            return condition
        match node:
            case tree.And() if inherited.slop < 0 and not inherited.in_order:
                return Intersection(context, self._build_all(node.children, inherited))
            case tree.And():
                return self._with_proximity(list(_conjuncts(node)), inherited)
            case tree.Or():
                return Union(context, self._build_all(node.children, inherited))
            case tree.Not():
                return Complement(context, self._build(node.child, inherited))
            case tree.Optional():
                return Boost(context, self._build(node.child, inherited))
            case tree.Word():
                terms = self._terms(node)
                word = HasWord(context, terms, inherited.weight, self._documents.text_fields)
                self.words.append(word)
                return word
            case tree.Stopword():
                return self._has_stopword(node)
            case tree.Phrase():
                return Proximity(context, self._build_all([*node.words], inherited), 0, True)
            case tree.Attributes():
                return self._build(node.child, _inherit(inherited, node))
            case tree.Similar():
                return InRadius(context, self._distances_from(node), node.radius)
            case tree.Missing():
                return Among(context, self._fields[node.field].absent)
            case tree.Keys():
                found = filter(None, map(self._documents.keys.find, node.keys))
                return Among(context, BitMap(found))
        assert isinstance(node, tree.Everything)
        return Among(context, context.documents)

    def _build_all(self, nodes: list[tree.Node], inherited: _Inherited) -> list[Condition]:
        return [self._build(node, inherited) for node in nodes]

    def _with_proximity(self, nodes: list[tree.Node], inherited: _Inherited) -> Condition:
        texts = [node for node in nodes if self._has_words(node)]
        conditions = self._build_all(texts, inherited)
        if len(texts) > 1:
            if not all(map(_is_one_word, texts)):
                raise unsupported("SLOP or INORDER between phrases or groups of words")
            conditions = [Proximity(self._context, conditions, inherited.slop, inherited.in_order)]
        others = [node for node in nodes if not self._has_words(node)]
        return Intersection(self._context, conditions + self._build_all(others, inherited))

    def _has_words(self, node: tree.Node) -> bool:
        self._context.charge(0)
        if isinstance(node, tree.And | tree.Or):
            return any(map(self._has_words, node.children))
        if isinstance(node, tree.Attributes):
            return self._has_words(node.child)
        return isinstance(node, tree.Word | tree.Phrase)

    def _has_stopword(self, node: tree.Stopword) -> Condition:
        found: list[Condition] = []
        for index in self._documents.text_fields:
            self._context.charge(0)
            if node.fields is None or index.field.name in node.fields:
                found.append(Among(self._context, index.by_stopword.get(node.word) or BitMap()))
        return Union(self._context, found)

    def _terms(self, word: tree.Word) -> Terms:
        terms: Terms = {}
        is_stemmed = word.is_stemmed and not self._request.is_verbatim
        for index in self._documents.text_fields:
            self._context.charge(6000)
            if word.fields is None or index.field.name in word.fields:
                if is_stemmed and isinstance(word.pattern, bytes):
                    found = index.variants(word.pattern, self._request.language)
                else:
                    found = expand(self._context, index.terms, word.pattern)
                if found:
                    terms[index] = found
        return terms

    def _distances_from(self, node: tree.Similar) -> Distances:
        distances = Distances(self._context, self._fields[node.field], node.vector)
        if node.alias:
            if node.alias in self._request.schema.fields or node.alias in self.distances:
                raise invalid(f"Property {quoted(node.alias)} already exists; rename the distance")
            self.distances[node.alias] = distances
        return distances


def _inherit(outer: _Inherited, node: tree.Attributes) -> _Inherited:
    if outer.weight * node.weight > _WEIGHT_MAX:
        raise invalid(f"the product of nested $weight attributes may be at most {_WEIGHT_MAX}")
    return _Inherited(
        outer.weight * node.weight,
        outer.slop if node.slop is None else node.slop,
        outer.in_order if node.in_order is None else node.in_order,
    )


def _conjuncts(node: tree.And) -> Iterator[tree.Node]:
    for child in node.children:
        yield from _conjuncts(child) if isinstance(child, tree.And) else [child]


def _is_one_word(node: tree.Node) -> bool:
    if isinstance(node, tree.Or):
        return all(map(_is_one_word, node.children))
    if isinstance(node, tree.Attributes):
        return _is_one_word(node.child)
    return isinstance(node, tree.Word)
