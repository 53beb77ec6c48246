"""The arguments of FT.AGGREGATE: a query, what to load, and the stages of the pipeline."""

from collections.abc import Iterator
from typing import Final

from respkv.base.errors import CommandError
from respkv.data.search.aggregation.expressions import ExpressionParser
from respkv.data.search.aggregation.reducers import parse_reducer
from respkv.data.search.aggregation.stages import Evaluate, Group, Limit, Sort, Stage
from respkv.data.search.arguments import (
    Arguments,
    invalid,
    parse_amount,
    parse_count,
    quoted,
    unsupported,
)
from respkv.data.search.query.request import RETURN_MAX, Query
from respkv.data.search.schema import Schema

KEY: Final = b"__key"
SCORE: Final = b"__score"
STAGES_MAX: Final = 256
FIELDS_MAX: Final = 64  # of one GROUPBY or SORTBY
CURSOR_ROWS: Final = 1_000
IDLE_MS_MAX: Final = 300_000
PAGE_ROWS: Final = 10  # of a SORTBY without MAX or LIMIT

Step = tuple[str, list[bytes]]  # the option of a stage, and its arguments


class _Page:
    """A SORTBY and its LIMIT; either may be absent."""

    def __init__(self) -> None:
        self.order: list[bytes] = []
        self.offset = 0
        self.count: int | None = None

    def steps(self) -> Iterator[Step]:
        count = self.count
        if self.order:
            yield "SORTBY", self.order
            count = PAGE_ROWS if count is None else count
        if count is not None:
            yield "LIMIT", [b"%d" % self.offset, b"%d" % count]


class Aggregation(Query):
    """A parsed FT.AGGREGATE. `cursor_rows` is 0 without WITHCURSOR."""

    command = "FT.AGGREGATE"
    loads_all = False
    has_scores = False
    cursor_rows = 0
    idle_ms = IDLE_MS_MAX

    def __init__(self, items: list[bytes], schema: Schema, stopwords: frozenset[bytes]) -> None:
        self.stages: list[Stage] = []
        self._loaded: dict[bytes, bytes] = {}  # fields or paths, by their name in a row
        self._needed: dict[bytes, None] = {}  # what stages read of a document's row
        self._made: set[bytes] = set()  # by the stages so far
        self._computed: set[bytes] = set()  # by APPLY and REDUCE, also before a GROUPBY
        self._is_grouped = False
        # PARAMS may come last, so a first pass only collects the stages' arguments.
        self._steps: list[Step] = []
        super().__init__(items, schema, stopwords)
        self._steps = _with_pages(self._steps)
        for option, words in self._steps:
            self._add_stage(option, words)

    def inputs(self, given: set[bytes]) -> Iterator[tuple[bytes, bytes]]:
        """Yield the name in the row and the source of each field that is not among `given`."""
        yield from self._loaded.items()
        for name in self._needed:
            if name not in given and name not in self._loaded:
                if name == KEY or name in self.schema.fields:
                    yield name, name
                elif not self.loads_all:
                    raise _unknown(name)

    def needed_fields(self) -> set[bytes]:
        """A hash field can be loaded instead, but only the index flattens the values of JSON."""
        read = {*self._loaded.values(), *(self._needed.keys() - self._loaded.keys())}
        fields = self.schema.fields.keys() & read if self.schema.is_json else set()
        return super().needed_fields() | fields

    def named_fields(self) -> list[bytes] | None:
        return None if self.loads_all else list(self._loaded.values())

    def loads(self, name: bytes) -> bool:
        """Return whether LOAD puts a field of this name into the row."""
        return name in self._loaded

    def reads(self, name: bytes) -> bool:
        """Return whether a stage reads this field of a document's row."""
        return name in self._needed

    def _parse_option(self, option: str, arguments: Arguments, schema: Schema) -> None:
        words: list[bytes]
        match option:
            case "LOAD":
                self._parse_load(arguments)
                return
            case "ADDSCORES":
                self.has_scores = True
                return
            case "WITHCURSOR":
                self._parse_cursor(arguments)
                return
            case "APPLY":
                words = [arguments.take(option)]
                words.append(arguments.take("AS") if arguments.accept(b"AS") else words[0])
            case "FILTER":
                words = [arguments.take(option)]
            case "LIMIT":
                words = [arguments.take(option), arguments.take(option)]
            case "GROUPBY":
                words = arguments.counted(option, FIELDS_MAX)
            case "REDUCE":
                words = [arguments.take(option), *arguments.counted(option, 4)]
                parts = [words[0], b",".join([word.lstrip(b"@") for word in words[1:]])]
                generated = b"__generated_alias" + b"".join(parts).lower()
                words.append(arguments.take("AS") if arguments.accept(b"AS") else generated)
            case "SORTBY":
                words = arguments.counted(option, 2 * FIELDS_MAX)
            case "MAX":
                words = [arguments.take(option)]
            case _:
                super()._parse_option(option, arguments, schema)
                return
        previous = self._steps[-1][0] if self._steps else ""
        if previous not in {"REDUCE": ("GROUPBY", option), "MAX": ("SORTBY",)}.get(
            option, [previous]
        ):
            raise invalid(f"{option} must follow {'SORTBY' if option == 'MAX' else 'GROUPBY'}")
        self._steps.append((option, words))
        if len(self._steps) > STAGES_MAX:
            raise invalid(f"an aggregation may have at most {STAGES_MAX} stages and reducers")

    def _parse_load(self, arguments: Arguments) -> None:
        if any([option == "GROUPBY" for option, _ in self._steps]):
            raise unsupported("LOAD after GROUPBY")
        if arguments.accept(b"*"):
            self.loads_all = True
            return
        names = Arguments(arguments.counted("LOAD", 3 * RETURN_MAX))
        while names.remaining:
            name = names.take("LOAD").removeprefix(b"@")
            self._loaded.setdefault(names.take("AS") if names.accept(b"AS") else name, name)
        if len(self._loaded) > RETURN_MAX:
            raise invalid(f"LOAD may name at most {RETURN_MAX} fields")

    def _parse_cursor(self, arguments: Arguments) -> None:
        self.cursor_rows = CURSOR_ROWS
        while True:
            if arguments.accept(b"COUNT"):
                self.cursor_rows = parse_count(arguments.take("COUNT"), "COUNT", 1)
            elif arguments.accept(b"MAXIDLE"):
                idle_ms = parse_amount(arguments.take("MAXIDLE"), "MAXIDLE")
                self.idle_ms = int(min(idle_ms or IDLE_MS_MAX, IDLE_MS_MAX))
            else:
                return

    def _add_stage(self, option: str, words: list[bytes]) -> None:
        if option in ("APPLY", "FILTER"):
            parser = ExpressionParser(words[0], self.parameters)
            name = words[1] if option == "APPLY" else None
            self.stages.append(Evaluate(parser.parse(), parser.size, name))
            self._read(parser.fields)
            self._made.update(words[1:])
            self._computed.update(words[1:])
        elif option == "LIMIT":
            limit = Limit(int(words[0]), int(words[1]))
            if self.stages and isinstance(self.stages[-1], Sort):
                self.stages[-1].limit = limit
            self.stages.append(limit)
        elif option == "SORTBY":
            order = _parse_order(Arguments(words))
            self._read(names := [name for name, _ in order])
            self.stages.append(Sort(order, set(filter(self._ignores_case, names))))
        elif option == "GROUPBY":
            fields = list(dict.fromkeys([word.removeprefix(b"@") for word in words]))
            self._read(fields)
            self._before_group = self._made, self._is_grouped
            self._made, self._is_grouped = set(fields), True
            self.stages.append(Group(fields))
        else:
            self._add_reducer(words[0], words[1:-1], words[-1])

    def _add_reducer(self, name: bytes, items: list[bytes], alias: bytes) -> None:
        group = self.stages[-1]
        assert isinstance(group, Group)
        if alias in self._made:
            raise invalid(f"Property {quoted(alias)} specified more than once; rename it with AS")
        group.reducers[alias] = parse_reducer(name.upper().decode(errors="replace"), items)
        self._read(group.reducers[alias][1], self._before_group)
        self._made.add(alias)
        self._computed.add(alias)

    def _ignores_case(self, name: bytes) -> bool:
        """Return whether a row's field has the value of a schema field that sorts without case."""
        field = self.schema.fields.get(self._loaded.get(name, name))
        if field is None or name in self._computed:
            return False
        return "SORTABLE" in field.flags and not {"UNF", "CASESENSITIVE"} & set(field.flags)

    def _read(self, fields: list[bytes], row: tuple[set[bytes], bool] | None = None) -> None:
        made, is_grouped = row or (self._made, self._is_grouped)
        for name in fields:
            if name not in made:
                if is_grouped:
                    raise _unknown(name)
                self._needed[name] = None


def _with_pages(steps: list[Step]) -> list[Step]:
    """Return the steps in the order in which Redis runs them, with each MAX as a LIMIT.

    The SORTBY, MAX and LIMIT of the documents, or of one GROUPBY's rows, are a single step there. It
    runs at the place of the first of them, and the last count holds. Redis refuses a second SORTBY,
    and one that needs a later APPLY. Here the former begins a new step, and the latter moves it.
    """
    plan: list[Step | _Page] = []
    page, applied = None, set[bytes]()  # the fields that APPLY has made since the page
    for option, words in steps:
        if option not in ("SORTBY", "MAX", "LIMIT"):
            plan.append((option, words))
            if option == "GROUPBY":
                page = None
            elif option == "APPLY":
                applied.add(words[1])
            continue
        if page is None or (option == "SORTBY" and page.order):
            page, applied = _Page(), set()
            plan.append(page)
        if option == "SORTBY":
            page.order = words
            if applied.intersection([word.removeprefix(b"@") for word in words]):
                plan.remove(page)
                plan.append(page)
        elif option == "LIMIT":
            page.offset, page.count = [parse_count(word, option) for word in words]
        else:
            page.count = parse_count(words[0], option) or page.count
    return [step for each in plan for step in (each.steps() if isinstance(each, _Page) else [each])]


def _parse_order(arguments: Arguments) -> list[tuple[bytes, bool]]:
    order = []
    while arguments.remaining:
        name = arguments.take("SORTBY").removeprefix(b"@")
        order.append((name, not arguments.accept(b"ASC") and arguments.accept(b"DESC")))
    return order


def _unknown(name: bytes) -> CommandError:
    return invalid(f"Property {quoted(name)} not loaded nor in schema; name it in LOAD or GROUPBY")
