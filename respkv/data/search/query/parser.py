"""A recursive descent parser for queries.

What a character means depends on the brackets around it, so there is no separate lexer. A rule
returns None for a clause of only stopwords, which its parent omits. Parameters are looked up once
their place in the tree is known, so their content is never read as syntax.

Some clients keep names such as `users.will` in TEXT fields, and delete what they find. So a stopword
is required where a dot joins it to another word, or where a field's condition has no other words.
"""

import re
from math import inf
from typing import Final

from respkv.base.errors import CommandError
from respkv.data.search.arguments import invalid, parse_amount, parse_count, quoted, unsupported
from respkv.data.search.query import tree
from respkv.data.search.query.tree import Names, Node, Pattern
from respkv.data.search.query.values import (
    find_field,
    make_circle,
    make_range,
    parse_number,
    require_flag,
)
from respkv.data.search.query.words import WORD, lowercase, split_words, unescape
from respkv.data.search.schema import WEIGHT_MAX, Field, Schema

QUERY_BYTES_MAX: Final = 1 << 19  # with the parameters that it uses, except vectors
TERMS_MAX: Final = 16_384
DEPTH_MAX: Final = 64

_QUOTED: Final = rb""""(?:[^"\\]++|\\[\s\S])*"|'(?:[^'\\]++|\\[\s\S])*'"""
_GLOB: Final = rb"\*?%b(?:\*%b)*\*?" % (WORD, WORD)
_PUNCTUATION: Final = rb"!#&+,./;<>?^`"  # separates words, and has no other meaning
_IGNORED: Final = re.compile(rb"(?:[\x00-\x20\x7f%b]|=(?!>))*" % _PUNCTUATION)
# Single quotes mark a phrase only from dialect 2 on. Two of them are always the empty string.
_IGNORED_IN_DIALECT_1: Final = re.compile(rb"(?:[\x00-\x20\x7f%b]|=(?!>)|'(?!'))*" % _PUNCTUATION)
_IGNORED_BYTES: Final = frozenset(
    [bytes([code]) for code in range(128) if _IGNORED.fullmatch(bytes([code]))]
)
_STRING: Final = re.compile(rb"(w(?='))?(%b)" % _QUOTED)
_ONE_WORD: Final = re.compile(_GLOB)
_JOINED_WORDS: Final = re.compile(rb"%b(?:[-'=%b]++%b)*'?" % (_GLOB, _PUNCTUATION, _GLOB))
_PLAIN_WORD: Final = re.compile(rb"(?!ismissing\s*\(|w')%b" % WORD)
_PARAMETER: Final = re.compile(rb"(\*?)\$(\w+)(\*?)")
_FUZZY: Final = re.compile(rb"(%%{1,3})(\$?%b)\1" % WORD)
_FIELD: Final = re.compile(rb"@(%b)((?:\|@?%b)*)\s*+(:|[=!<>]=|[<>])\s*" % (WORD, WORD))
_MISSING: Final = re.compile(rb"ismissing\s*\(\s*@(%b)\s*\)" % WORD, re.IGNORECASE)
_TAG: Final = re.compile(
    rb"\s*+(?:([w*]?)(%b)(\*?)|((?:\s*+(?:[^\s|{}\\]++|\\[\s\S]))+))\s*+([|}])" % _QUOTED
)
_TAG_WORD: Final = re.compile(rb"(?:[^\s\\]++|\\[\s\S])+")
_BOUND: Final = rb"(\(?)\s*+([^\s,()\[\]]++)"
_RANGE: Final = re.compile(rb"\[\s*+%b(?:[\s,]++%b)?\s*+\]" % (_BOUND, _BOUND))
_OPERAND: Final = re.compile(rb"[-+$.\w]+")
_BRACKETS: Final = re.compile(rb"\[((?:[^\]\\]++|\\[\s\S])*)\]")
_ITEM: Final = re.compile(rb"(?:[^\s,\\]++|\\[\s\S])+")
_ARROW: Final = re.compile(rb"=>\s*")
_ATTRIBUTES: Final = re.compile(rb"\s*+=>\s*+\{([^}]*+)\}")
_ATTRIBUTE: Final = re.compile(rb"\s*+\$(\w+)\s*+:\s*+(\S++)\s*+")
_LITERALS: Final = {
    symbols: re.compile(rb"((?:[^%b\\]++|\\[\s\S]?)*)([%b]?)" % (symbols, symbols))
    for symbols in (b"*", b"*?")
}
_TUNING_AMOUNTS: Final = frozenset(
    b"ef_runtime epsilon batch_size shard_k_ratio search_window_size search_buffer_capacity".split()
)
_TUNING_CHOICES: Final = {
    b"hybrid_policy": (b"BATCHES", b"ADHOC_BF"),
    b"use_search_history": (b"ON", b"OFF", b"AUTO"),
}
_CLAUSE_ENDS: Final = frozenset([b"", b")", b"|", b"="])


class Parser:
    """Parses one query. Afterwards, `nearest` is its KNN clause if it has one."""

    def __init__(
        self,
        text: bytes,
        schema: Schema,
        parameters: dict[bytes, bytes],
        dialect: int,
        stopwords: frozenset[bytes],
    ) -> None:
        self._text = text
        self._schema = schema
        self._parameters = parameters
        self._dialect = dialect
        self._stopwords = stopwords
        self._offset = self._depth = self._terms = self._bytes = 0
        self._keeps_stopwords = False
        self.nearest: tree.Similar | None = None

    def parse(self, fields: Names) -> Node:
        self._count(0, len(self._text))
        root = self._expression(fields) if self._peek() else None
        if self._peek() and self._accept(_ARROW):
            self._nearest()
        if self._peek():
            raise self._expected("the end of the query")
        return root or tree.Or([])

    def _peek(self) -> bytes:
        """Skip to the next significant byte and return it, or b"" at the end."""
        ahead = self._text[self._offset : self._offset + 1]
        if ahead in _IGNORED_BYTES or ahead == b"'":
            self._accept(_IGNORED_IN_DIALECT_1 if self._dialect == 1 else _IGNORED)
            return self._text[self._offset : self._offset + 1]
        return ahead

    def _accept(self, pattern: re.Pattern[bytes]) -> re.Match[bytes] | None:
        if found := pattern.match(self._text, self._offset):
            self._offset = found.end()
        return found

    def _expect(self, pattern: re.Pattern[bytes], description: str) -> re.Match[bytes]:
        if found := pattern.match(self._text, self._offset):
            self._offset = found.end()
            return found
        raise self._expected(description)

    def _expected(self, description: str) -> CommandError:
        near = quoted(self._text[self._offset : self._offset + 20] or self._text[-20:])
        return invalid(f"Syntax error at offset {self._offset} near {near}: expected {description}")

    def _count(self, terms: int, size: int = 0) -> None:
        self._terms += terms
        self._bytes += size
        if self._terms > TERMS_MAX:
            raise invalid(f"a query may have at most {TERMS_MAX} terms and operators")
        if self._bytes > QUERY_BYTES_MAX:
            raise invalid(f"a query may have at most {QUERY_BYTES_MAX} bytes")

    def parameter(self, name: bytes) -> bytes:
        """Return a value of PARAMS, or raise CommandError."""
        if name not in self._parameters:
            raise invalid(f"No such parameter {quoted(name)}; pass it with PARAMS, or write \\$")
        return self._parameters[name]

    def _value(self, raw: bytes) -> bytes:
        if raw[:1] != b"$":
            return unescape(raw)
        value = self.parameter(raw[1:])
        self._count(0, len(value))
        return value

    # Operators

    def _expression(self, fields: Names) -> Node | None:
        """Parse clauses with AND and OR between them. Only in dialect 1 does OR bind tighter."""
        or_is_inner = self._dialect == 1
        groups = [[self._clause(fields)]]
        while (ahead := self._peek()) == b"|" or ahead not in _CLAUSE_ENDS:
            is_or = ahead == b"|"
            self._offset += is_or
            if is_or != or_is_inner:
                groups.append([])
            groups[-1].append(self._clause(fields))
        if or_is_inner:
            return _combine(tree.And, [_combine(tree.Or, group) for group in groups])
        return _combine(tree.Or, [_combine(tree.And, group) for group in groups])

    def _clause(self, fields: Names) -> Node | None:
        self._count(1)
        self._depth += 1
        if self._depth > DEPTH_MAX:
            raise invalid(f"a query may be nested at most {DEPTH_MAX} levels deep")
        ahead = self._peek()
        if ahead == b"@":
            node = self._field_clause(fields)
        elif ahead == b"(":
            self._offset += 1
            node = self._expression(fields)
            if self._peek() != b")":
                raise self._expected("')'")
            self._offset += 1
        elif ahead in (b"-", b"~"):
            self._offset += 1
            child = self._clause(fields)
            node = child and (tree.Not(child) if ahead == b"-" else tree.Optional(child))
        elif found := self._accept(_MISSING):
            field = find_field(self._schema, unescape(found[1]))
            require_flag(field, "INDEXMISSING")
            node = tree.Missing(field.name)
        else:
            node = self._text_clause(fields)
        self._depth -= 1
        if found := self._accept(_ATTRIBUTES):
            return node and self._with_attributes(node, found[1])
        return node

    def _with_attributes(self, node: Node, text: bytes) -> Node:
        result = tree.Attributes(node)
        for item in text.rstrip(b"; \t\r\n").split(b";"):
            self._count(1)
            found = _ATTRIBUTE.fullmatch(item)
            if not found:
                raise self._expected("attributes such as {$weight: 2; $slop: 1}")
            name, value = found[1].lower(), self._value(found[2])
            if name == b"weight" and node is not self.nearest:
                result.weight = parse_amount(value, "$weight", WEIGHT_MAX)
            elif isinstance(node, tree.Similar):
                _set_vector_attribute(node, name, value)
            elif name == b"slop":
                result.slop = parse_slop(value)
            elif name == b"inorder" and value.lower() in (b"true", b"false"):
                result.in_order = value.lower() == b"true"
            else:
                raise unsupported(f"the attribute {quoted(item.strip())}")
        return result

    # Fields

    def _field_clause(self, outer: Names) -> Node | None:
        name, others, operator = self._expect(_FIELD, "@field: and a condition").groups()
        name = unescape(name)
        ahead = self._text[self._offset : self._offset + 1]
        if others and (operator != b":" or ahead in (b"{", b"[")):
            raise self._expected("words, since only TEXT fields can be searched together")
        if operator != b":":
            return self._comparison(find_field(self._schema, name, "NUMERIC").name, operator)
        if ahead == b"{":
            return self._tags(find_field(self._schema, name, "TAG"))
        if ahead == b"[":
            return self._range(find_field(self._schema, name, "NUMERIC", "GEO", "VECTOR"))
        names = dict.fromkeys([name, *map(unescape, _ONE_WORD.findall(others))])
        for each in names:
            find_field(self._schema, each, "TEXT")
        fields = tuple(each for each in names if outer is None or each in outer)
        start = self._offset
        node = self._clause(fields)
        # Further words may follow, as in `@title:the matrix`.
        if node or (self._peek() and _PLAIN_WORD.match(self._text, self._offset)):
            return node
        self._count(0, self._offset - start)
        self._offset, self._keeps_stopwords = start, True
        node = self._clause(fields)
        self._keeps_stopwords = False
        return node or tree.Or([])

    def _number(self, raw: bytes) -> float:
        if raw[:2] in (b"-$", b"+$"):
            return self._number(raw[1:]) * (-1 if raw[:1] == b"-" else 1)
        return parse_number(self._value(raw))

    def _comparison(self, name: bytes, operator: bytes) -> Node:
        number = self._number(self._expect(_OPERAND, "a number")[0])
        low = -inf if operator[:1] == b"<" else number
        high = inf if operator[:1] == b">" else number
        node = make_range(name, low, operator == b">", high, operator == b"<")
        return tree.Not(node) if operator == b"!=" else node

    def _range(self, field: Field) -> Node:
        if field.kind == "NUMERIC":
            low_mark, low, high_mark, high = self._expect(_RANGE, "[low high]").groups()
            if low_mark and not high:
                raise self._expected("two bounds")
            first, last = self._number(low), self._number(high or low)
            return make_range(field.name, first, bool(low_mark), last, bool(high_mark))
        items = self._bracketed()
        if field.kind == "GEO":
            return make_circle(field.name, [self._value(item) for item in items])
        if len(items) != 3 or items[0].upper() != b"VECTOR_RANGE" or items[2][:1] != b"$":
            raise self._expected("[VECTOR_RANGE radius $vector]")
        radius = parse_amount(self._value(items[1]), "the radius")
        return tree.Similar(field.name, self.parameter(items[2][1:]), radius=radius)

    def _bracketed(self) -> list[bytes]:
        items = _ITEM.findall(self._expect(_BRACKETS, "arguments between '[' and ']'")[1])
        self._count(len(items))
        return items

    def _nearest(self) -> None:
        items = self._bracketed()
        marks = [item[:1] for item in items[2:4]]
        if len(items) % 2 or marks != [b"@", b"$"] or items[0].upper() != b"KNN":
            raise self._expected("[KNN count @field $vector]")
        field = find_field(self._schema, unescape(items[2][1:]), "VECTOR")
        count = parse_count(self._value(items[1]), "KNN")
        vector = self.parameter(items[3][1:])
        node = self.nearest = tree.Similar(field.name, vector, b"__%b_score" % field.name, count)
        for name, value in zip(items[4::2], items[5::2], strict=True):
            _set_vector_attribute(node, name.lower(), self._value(value))
        if found := self._accept(_ATTRIBUTES):
            self._with_attributes(node, found[1])

    def _tags(self, field: Field) -> Node:
        self._offset += 1
        patterns: list[Pattern] = []
        end = b"|"
        while end == b"|":
            self._count(1)
            before, string, after, bare, end = self._expect(_TAG, "a tag and '}'").groups()
            if before == b"w":
                pattern = self._wildcard(string[1:-1] + after)
            elif string:
                pattern = _affixed(before, unescape(string[1:-1]), after)
            elif found := _PARAMETER.fullmatch(bare):
                pattern = _affixed(found[1], self._value(b"$" + found[2]), found[3])
            else:
                bare = _TAG_WORD.sub(self._written_out, bare) if 36 in bare else bare
                pattern = self._pattern(bare, b"*") if 42 in bare else unescape(bare)
            if string and not pattern:
                require_flag(field, "INDEXEMPTY")
            patterns.append(pattern if "CASESENSITIVE" in field.flags else _lowercase(pattern))
        return tree.Tags(field.name, patterns)

    def _written_out(self, word: re.Match[bytes]) -> bytes:
        """Return a word of a tag, or its parameter's value, escaped. `{from $5}` needs no PARAMS."""
        found = _PARAMETER.fullmatch(word[0])
        if not found or found[2] not in self._parameters:
            return word[0]
        value = self._value(b"$" + found[2]).replace(b"\\", b"\\\\").replace(b"*", b"\\*")
        return found[1] + value + found[3]

    # Text

    def _text_clause(self, fields: Names) -> Node | None:
        if found := self._accept(_STRING):
            content = found[2][1:-1]
            if found[1]:
                return tree.Word(fields, _lowercase(self._wildcard(content)))
            for name in fields if fields and not content else ():
                require_flag(self._schema.fields[name], "INDEXEMPTY")
            return self._phrase(fields, content)
        if found := self._accept(_PARAMETER):
            value = self._value(b"$" + found[2])
            if found[1] or found[3]:
                return tree.Word(fields, _affixed(found[1], lowercase(value), found[3]))
            # It is one word, whatever it contains. Omitting a stopword would remove a condition.
            word = lowercase(unescape(value))
            return (
                tree.Or([]) if word in self._stopwords else tree.Word(fields, word, is_stemmed=True)
            )
        if found := self._accept(_FUZZY):
            return tree.Word(fields, tree.Fuzzy(lowercase(self._value(found[2])), len(found[1])))
        if self._peek() == b"*" and not _ONE_WORD.match(self._text, self._offset):
            self._offset += 1
            return tree.Everything()
        nodes = self._joined_words(fields)
        while self._dialect == 1 and self._peek() and _PLAIN_WORD.match(self._text, self._offset):
            self._count(1)
            nodes += self._joined_words(fields)
        return _combine(tree.And, nodes)

    def _joined_words(self, fields: Names) -> list[Node | None]:
        text = lowercase(self._expect(_JOINED_WORDS, "a word or a condition")[0])
        words = _ONE_WORD.findall(text)
        self._count(len(words) - 1)
        nodes: list[Node | None] = []
        for word in words:
            pattern = self._pattern(word, b"*")
            if not isinstance(pattern, bytes) or pattern not in self._stopwords:
                nodes.append(tree.Word(fields, pattern, is_stemmed=True))
            elif self._keeps_stopwords or b"." in text:
                nodes.append(tree.Stopword(fields, pattern))
        return nodes

    def _phrase(self, fields: Names, text: bytes) -> Node | None:
        words = split_words(text) if text else [b""]
        self._count(len(words))
        names = b" ".join([part for part in text.split() if b"." in part.strip(b".")])
        required = self._stopwords.intersection(
            words if self._keeps_stopwords else split_words(names)
        )
        nodes: list[Node | None] = [tree.Stopword(fields, word) for word in sorted(required)]
        words = [word for word in words if word not in self._stopwords]
        if len(words) > 1:
            nodes.append(tree.Phrase([tree.Word(fields, word) for word in words]))
        elif words:
            nodes.append(tree.Word(fields, words[0]))
        return _combine(tree.And, nodes)

    def _wildcard(self, raw: bytes) -> bytes | tree.Wildcard:
        """Parse the content of w'...', where the query may ask for a parameter as the pattern."""
        return self._pattern(self._value(raw) if raw[:1] == b"$" else raw, b"*?")

    def _pattern(self, raw: bytes, symbols: bytes) -> bytes | tree.Wildcard:
        parts = []
        for found in _LITERALS[symbols].finditer(raw):
            parts.append(unescape(found[1]))
            if not found[2]:
                break
            self._count(1)
            parts.append(found[2])
        return tree.Wildcard(parts) if len(parts) > 1 else parts[0]


def parse_slop(raw: bytes) -> int:
    """Return the number of words that may intervene, or -1 for any."""
    return -1 if raw == b"-1" else parse_count(raw, "SLOP", 0, 2**31)


def _combine(kind: type[tree.And | tree.Or], nodes: list[Node | None]) -> Node | None:
    if len(nodes) == 1:
        return nodes[0]
    children = list(filter(None, nodes))
    return kind(children) if len(children) > 1 else next(iter(children), None)


def _affixed(before: bytes, literal: bytes, after: bytes) -> bytes | tree.Wildcard:
    if not before and not after:
        return literal
    return tree.Wildcard([b"", b"*"] * len(before) + [literal] + [b"*", b""] * len(after))


def _lowercase(pattern: bytes | tree.Wildcard) -> Pattern:
    if isinstance(pattern, bytes):
        return lowercase(pattern)
    return tree.Wildcard([lowercase(part) for part in pattern.parts])


def _set_vector_attribute(node: tree.Similar, name: bytes, value: bytes) -> None:
    if name in (b"as", b"yield_distance_as"):
        node.alias = value
    else:
        check_vector_tuning(name, value)


def check_vector_tuning(name: bytes, value: bytes) -> None:
    """Check an attribute, in lower case, that cannot change an exact result."""
    if name in _TUNING_AMOUNTS:
        parse_amount(value, name.decode().upper())
    elif value.upper() not in _TUNING_CHOICES.get(name, ()):
        raise unsupported(f"the vector attribute {quoted(name.upper() + b' ' + value)}")
