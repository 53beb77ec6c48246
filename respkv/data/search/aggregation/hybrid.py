"""The arguments of FT.HYBRID: a text query, a vector query, their combination, and stages."""

from copy import copy
from typing import Final

from respkv.data.search.aggregation.request import KEY, PAGE_ROWS, SCORE, Aggregation
from respkv.data.search.arguments import (
    Arguments,
    invalid,
    parse_amount,
    parse_count,
    quoted,
    unsupported,
)
from respkv.data.search.query import tree
from respkv.data.search.query.parser import Parser, check_vector_tuning
from respkv.data.search.query.request import Query
from respkv.data.search.query.values import find_field, parse_number
from respkv.data.search.schema import WEIGHT_MAX, Schema

_ALIAS: Final = "YIELD_SCORE_AS"
_PAIRS_MAX: Final = 16
_OF_AGGREGATE: Final = frozenset(
    "LOAD APPLY FILTER GROUPBY REDUCE SORTBY MAX LIMIT PARAMS TIMEOUT DIALECT".split()
)


class Hybrid(Aggregation):
    """A parsed FT.HYBRID. As a `Query` it is the text side; `vector_side` is the other one."""

    command = "FT.HYBRID"
    dialect = 2
    window = 20  # how many documents each side contributes
    is_linear = False
    constant = 60.0  # of RRF
    alpha = 0.3  # the weights of LINEAR
    beta = 0.7
    _clause = "SEARCH"  # the last one so far
    _neighbors = 10
    _radius: float | None = None
    _filter: bytes | None = None

    def __init__(self, items: list[bytes], schema: Schema, stopwords: frozenset[bytes]) -> None:
        if items[0].isdigit():
            if items[0] != b"2":
                raise invalid("FT.HYBRID currently supports only two subqueries")
            items = items[1:]
        if items[0].upper() != b"SEARCH":
            raise invalid("FT.HYBRID needs SEARCH and a query after the name of the index")
        self.aliases: dict[str, bytes] = {}  # of the scores, by clause
        super().__init__(items[1:], schema, stopwords)
        if self._clause == "SEARCH":
            raise invalid("FT.HYBRID needs VSIM @field $vector after SEARCH")
        self.vector_side = self._vector_query()
        if not self._loaded and not self.loads_all:
            self._loaded = {KEY: KEY} if "COMBINE" in self.aliases else {KEY: KEY, SCORE: SCORE}
        options = [option for option, _ in self._steps if option in ("GROUPBY", "LIMIT")]
        if options[-1:] in ([], ["GROUPBY"]):
            self._add_stage("LIMIT", [b"0", b"%d" % PAGE_ROWS])

    def needed_fields(self) -> set[bytes]:
        return super().needed_fields() | Query.needed_fields(self.vector_side)

    def _vector_query(self) -> Query:
        parser = Parser(
            b"*" if self._filter is None else self._filter,
            self.schema,
            self.parameters,
            self.dialect,
            self._stopwords,
        )
        side, vector = copy(self), self._vector
        side.root = parser.parse(None)
        if self.nearest or parser.nearest:
            raise invalid("SEARCH and FILTER may not have a KNN clause; give KNN after VSIM")
        if vector[:1] == b"$":
            vector = parser.parameter(vector[1:])
        count = min(self._neighbors, self.window)
        if self._radius is not None:
            within = tree.Similar(self.vector_field.name, vector, radius=self._radius)
            side.root, count = tree.And([side.root, within]), self.window
        side.nearest = tree.Similar(self.vector_field.name, vector, count=count)
        return side

    def _parse_option(self, option: str, arguments: Arguments, schema: Schema) -> None:
        match self._clause, option:
            case "SEARCH", "SCORER":
                super()._parse_option(option, arguments, schema)
            case "SEARCH", "VSIM":
                self._clause = option
                self._parse_vsim(arguments)
            case "VSIM", "COMBINE":
                self._clause = option
                self._parse_combine(arguments)
            case _, "YIELD_SCORE_AS":
                self._set_alias(arguments.take(option))
            case "SEARCH", _:
                raise invalid(f"Unknown argument {quoted(option)} in SEARCH; VSIM must follow it")
            case _, "NOSORT":  # any order will do
                pass
            case _, "WITHCURSOR" | "EXPLAINSCORE":
                raise unsupported(f"the option {option} of FT.HYBRID")
            case _ if option in _OF_AGGREGATE:
                super()._parse_option(option, arguments, schema)
                if option == "LIMIT":
                    _check_limit(*self._steps[-1][1])
            case _:
                raise invalid(f"Unknown argument {quoted(option)} of FT.HYBRID; see docs/search.md")

    def _set_alias(self, name: bytes) -> None:
        if self._clause in self.aliases:
            raise invalid(f"{self._clause} may have only one {_ALIAS}")
        is_reserved = name == KEY or (name == SCORE and self._clause != "COMBINE")
        if is_reserved or name in self.schema.fields or name in self.aliases.values():
            raise invalid(f"Property {quoted(name)} already exists; rename the score")
        self.aliases[self._clause] = name

    def _pairs(self, clause: str, arguments: Arguments) -> dict[str, bytes]:
        """Consume a count and as many names and values; set the alias if it is among them."""
        words, pairs = Arguments(arguments.counted(clause, 2 * _PAIRS_MAX)), {}
        while words.remaining:
            if (name := words.keyword(clause)) in pairs:
                raise invalid(f"{clause} may have only one {quoted(name)}")
            pairs[name] = words.take(name)
        if _ALIAS in pairs:
            self._set_alias(pairs.pop(_ALIAS))
        return pairs

    def _parse_vsim(self, arguments: Arguments) -> None:
        name = arguments.take("VSIM")
        if name[:1] != b"@":
            raise invalid(f"VSIM needs @field, not {quoted(name)}")
        self.vector_field = find_field(self.schema, name[1:], "VECTOR")
        self._vector = arguments.take("VSIM")
        tuning: dict[str, bytes] = {}
        if arguments.accept(b"KNN"):
            tuning = self._pairs("KNN", arguments)
            self._neighbors = parse_count(_required(tuning, "KNN", "K"), "K", 1)
        elif arguments.accept(b"RANGE"):
            tuning = self._pairs("RANGE", arguments)
            self._radius = parse_amount(_required(tuning, "RANGE", "RADIUS"), "RADIUS")
        has_alias = arguments.accept(_ALIAS.encode())
        if has_alias:
            self._set_alias(arguments.take(_ALIAS))
        # After the alias, FILTER is a stage, unless it has a count or COMBINE follows it.
        operand, following = [*arguments.remaining[-2:-4:-1], b"", b""][:2]
        is_stage = has_alias and not operand.isdigit() and following.upper() != b"COMBINE"
        if not is_stage and arguments.accept(b"FILTER"):
            words = Arguments(arguments.counted("FILTER", 5)) if operand.isdigit() else arguments
            self._filter = words.take("FILTER")
            if words.accept(b"POLICY"):
                words.take("POLICY")
            if words.accept(b"BATCH_SIZE"):
                tuning["BATCH_SIZE"] = words.take("BATCH_SIZE")
            if words is not arguments and words.remaining:
                raise invalid("the count of FILTER covers only its query, POLICY and BATCH_SIZE")
        for option, value in tuning.items():
            check_vector_tuning(option.lower().encode(), value)

    def _parse_combine(self, arguments: Arguments) -> None:
        method = arguments.keyword("COMBINE")
        if method not in ("RRF", "LINEAR"):
            raise invalid(f"COMBINE {quoted(method)} is not supported; use RRF or LINEAR")
        self.is_linear = method == "LINEAR"
        has_count = b"".join(arguments.remaining[-1:]).isdigit()
        for name, value in self._pairs(method, arguments).items() if has_count else ():
            match method, name:
                case _, "WINDOW":
                    self.window = parse_count(value, name, 1)
                case "RRF", "CONSTANT":
                    self.constant = parse_amount(value, name)
                case "LINEAR", "ALPHA":
                    self.alpha = _weight(value, name)
                case "LINEAR", "BETA":
                    self.beta = _weight(value, name)
                case _:
                    raise invalid(f"Unknown argument {quoted(name)} of COMBINE {method}")


def _required(pairs: dict[str, bytes], clause: str, name: str) -> bytes:
    if name not in pairs:
        raise invalid(f"{clause} needs {name}, as in {clause} 2 {name} 10")
    return pairs.pop(name)


def _weight(raw: bytes, name: str) -> float:
    weight = parse_number(raw)
    if abs(weight) > WEIGHT_MAX:
        raise invalid(f"{name} needs a number from {-WEIGHT_MAX:.0f} to {WEIGHT_MAX:.0f}")
    return weight


def _check_limit(offset: bytes, count: bytes) -> None:
    if parse_count(offset, "LIMIT") and not parse_count(count, "LIMIT"):
        raise invalid("LIMIT needs the offset 0 if its count is 0")
