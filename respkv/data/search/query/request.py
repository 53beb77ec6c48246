"""The arguments of FT.SEARCH: a query and its options."""

from typing import TYPE_CHECKING, Final

from mypy_extensions import mypyc_attr

from respkv.data.search.arguments import Arguments, invalid, parse_count, quoted, unsupported
from respkv.data.search.query import tree
from respkv.data.search.query.needed_fields import fields_of
from respkv.data.search.query.parser import Parser, parse_slop
from respkv.data.search.query.values import find_field, make_circle, make_range, parse_number
from respkv.data.search.schema import FIELDS_MAX, Schema, parse_language

if TYPE_CHECKING:  # it loads msgspec; see `preloading.py`
    from respkv.data.search.parts import Statistics

ARGUMENTS_MAX: Final = 32_768
RETURN_MAX: Final = 1024
RETURN_BYTES_MAX: Final = 1 << 17
_SCORERS: Final = (
    "BM25STD",
    "BM25STD.NORM",
    "BM25STD.TANH",
    "BM25",
    "TFIDF",
    "TFIDF.DOCNORM",
    "DISMAX",
    "DOCSCORE",
)
_UNSUPPORTED: Final = frozenset(
    "HIGHLIGHT SUMMARIZE EXPANDER EXPLAINSCORE PAYLOAD WITHPAYLOADS WITHSORTKEYS FORMAT WITHSCHEMA".split()
)


@mypyc_attr(serializable=True)
class Query:
    """What FT.SEARCH and FT.AGGREGATE have in common. The class attributes are the defaults."""

    command: str
    dialect = 1
    is_verbatim = False
    scorer = "BM25STD"
    slop = -1
    in_order = False
    statistics: Statistics | None = None  # of all partitions, in cluster mode
    _text_fields: tree.Names = None

    def __init__(self, items: list[bytes], schema: Schema, stopwords: frozenset[bytes]) -> None:
        if len(items) > ARGUMENTS_MAX:
            raise invalid(f"{self.command} may have at most {ARGUMENTS_MAX} arguments")
        self.schema = schema  # after FT.ALTER, it may have more fields than the index
        self.language = schema.language
        self.parameters: dict[bytes, bytes] = {}
        self._stopwords = stopwords
        self._filters: list[tree.Node] = []
        arguments = Arguments(items)
        text = arguments.take(self.command)
        while arguments.remaining:
            self._parse_option(arguments.keyword(self.command), arguments, schema)
        parser = Parser(text, schema, self.parameters, self.dialect, self._stopwords)
        root = parser.parse(self._text_fields)
        self.root = tree.And([root, *self._filters]) if self._filters else root
        self.nearest = parser.nearest

    def needed_fields(self) -> set[bytes]:
        """Return the fields of the schema that an index must have to answer."""
        names = {*fields_of(self.root), *fields_of(self.nearest)}
        return {
            name
            for name, field in self.schema.fields.items()
            if name in names
            or (None in names and field.kind == "TEXT" and "NOINDEX" not in field.flags)
        }

    def named_fields(self) -> list[bytes] | None:
        """Return the fields that the reply may have besides those of the schema; None for all."""
        raise NotImplementedError

    def _parse_option(self, option: str, arguments: Arguments, schema: Schema) -> None:
        match option:
            case "DIALECT":
                self.dialect = parse_count(arguments.take(option), option, 1, 4)
            case "PARAMS":
                items = arguments.counted(option, ARGUMENTS_MAX)
                before = len(self.parameters)
                self.parameters.update(zip(items[::2], items[1::2], strict=False))
                if 2 * (len(self.parameters) - before) != len(items):
                    raise invalid("PARAMS needs distinct names, each followed by its value")
            case "VERBATIM":
                self.is_verbatim = True
            case "NOSTOPWORDS":
                self._stopwords = frozenset()
            case "LANGUAGE":
                self.language = parse_language(arguments)
            case "SCORER":
                self.scorer = arguments.keyword(option)
                if self.scorer not in _SCORERS:
                    raise invalid(f"SCORER {quoted(self.scorer)} is not supported; use BM25STD")
            case "SLOP":
                self.slop = parse_slop(arguments.take(option))
            case "INORDER":
                self.in_order = True
            case "INFIELDS":
                names = dict.fromkeys(arguments.counted(option, FIELDS_MAX))
                fields = tuple(find_field(schema, name, "TEXT").name for name in names)
                self._text_fields = fields or None
            case "INKEYS":
                self._filters.append(tree.Keys(arguments.counted(option, ARGUMENTS_MAX)))
            case "TIMEOUT":  # a result is never partial, and its work has a fixed limit
                parse_count(arguments.take(option), option)
            case "WITHCOUNT" | "WITHOUTCOUNT":  # the total is always exact
                pass
            case _ if option in _UNSUPPORTED:
                raise unsupported(f"the option {option} of {self.command}")
            case _:
                raise invalid(
                    f"Unknown argument {quoted(option)} of {self.command}; see docs/search.md"
                )


class Request(Query):
    """A parsed FT.SEARCH."""

    command = "FT.SEARCH"
    offset = 0
    count = 10
    has_content = True
    has_scores = False
    returned: dict[bytes, bytes] | None = None  # fields or paths, by their name in the reply
    sort_by: bytes | None = None
    is_descending = False

    def needed_fields(self) -> set[bytes]:
        return super().needed_fields() | (self.schema.fields.keys() & {self.sort_by})

    def named_fields(self) -> list[bytes] | None:
        if self.returned is None:
            return None if self.has_content else []
        return list(self.returned.values())

    def _parse_option(self, option: str, arguments: Arguments, schema: Schema) -> None:
        match option:
            case "LIMIT":
                self.offset = parse_count(arguments.take(option), option)
                self.count = parse_count(arguments.take(option), option)
            case "RETURN":
                self._parse_return(Arguments(arguments.counted(option, 3 * RETURN_MAX)))
            case "SORTBY":
                if self.sort_by is not None:
                    raise unsupported("a second SORTBY")
                name = arguments.take(option)
                self.sort_by = name if name in schema.fields else name.removeprefix(b"@")
                self.is_descending = not arguments.accept(b"ASC") and arguments.accept(b"DESC")
            case "NOCONTENT":
                self.has_content = False
            case "WITHSCORES":
                self.has_scores = True
            case "FILTER":
                name = find_field(schema, arguments.take(option), "NUMERIC").name
                low, high = _bound(arguments.take(option)), _bound(arguments.take(option))
                self._filters.append(make_range(name, *low, *high))
            case "GEOFILTER":
                name = find_field(schema, arguments.take(option), "GEO").name
                self._filters.append(make_circle(name, [arguments.take(option) for _ in range(4)]))
            case _:
                super()._parse_option(option, arguments, schema)

    def _parse_return(self, arguments: Arguments) -> None:
        returned = self.returned = self.returned or {}
        while arguments.remaining:
            name = arguments.take("RETURN")
            returned.setdefault(arguments.take("AS") if arguments.accept(b"AS") else name, name)
        size = sum(map(len, [*returned, *returned.values()]))
        if len(returned) > RETURN_MAX or size > RETURN_BYTES_MAX:
            raise invalid(
                f"RETURN may name {RETURN_MAX} fields in {RETURN_BYTES_MAX} bytes at most"
            )
        if not returned:
            self.has_content = False


def _bound(raw: bytes) -> tuple[float, bool]:
    return parse_number(raw.removeprefix(b"(")), raw.startswith(b"(")
