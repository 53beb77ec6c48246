"""JSONPath through python-jsonpath: in the dialect of Redis, and with a bound on its work."""

import operator as operators
import re
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import islice
from math import prod
from typing import Any, Final

import regex
from jsonpath import JSONPath, JSONPathEnvironment, JSONPathError, JSONPathMatch, NodeList, Parser
from jsonpath.filter import FilterQuery, InfixExpression, IntegerLiteral, RelativeFilterQuery
from jsonpath.function_extensions import ExpressionType, FilterFunction
from jsonpath.lex import Lexer
from jsonpath.segments import JSONPathRecursiveDescentSegment
from jsonpath.selectors import NameSelector

from respkv.base.errors import CommandError, quoted
from respkv.data.modules.json.budget import TOO_MUCH_WORK, WORK_MAX, Budget, PausingBudget
from respkv.data.modules.json.value import print_json

NODES_MAX: Final = 1_000_000  # after any segment; each takes about 200 bytes
PATTERN_CHARACTERS_MAX: Final = 500
PATTERN_REPEATS_MAX: Final = 1_000
# The length of a pattern with a repeat, times that of the string. The library checks its timeout
# only every few hundred steps, and one step can scan the whole string.
PATTERN_SCAN_MAX: Final = 1_000_000

PATTERN_TOO_LARGE: Final = (
    b"ERR a regular expression may have 500 characters and 1,000 counted repeats, and no lookaround"
    b" (each `)+` doubles the count)"
)
_NOTHING: Final = NodeList()  # shared, and never changed
_SHORT_CHARACTERS: Final = 1_000  # comparing so many is one unit of work
_SCALAR_TESTS: Final = {
    "==": operators.eq, "!=": operators.ne, "<": operators.lt, "<=": operators.le,
    ">": operators.gt, ">=": operators.ge,
}  # fmt: skip
_STRING: Final = r""""(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'"""
_NAME_IN_FILTER: Final = r"""[^\x00-\x20.\[\]()*?'",=!<>&|+/%]+"""
_REPEAT: Final = re.compile(r"(\)?)\{(\d+)")
_UNSUPPORTED_GROUP: Final = re.compile(r"(?<!\\)(?:\\\\)*\(\?(?![ims-]*[:)]|P?<\w)")


class Query:
    """A compiled path. `name` is the pattern of the names that may follow a dot."""

    def __init__(self, text: str, name: str) -> None:
        _environment.strict = False  # allows `=~`, and hyphens in names
        try:
            compiled: Any = _environment.compile(_with_quoted_names(text, name))
        except (JSONPathError, ValueError, LookupError, ArithmeticError, RecursionError) as error:
            reason = "too deeply nested" if isinstance(error, RecursionError) else str(error)
            raise _invalid(text, reason) from None
        finally:
            _environment.strict = True  # an index never selects the member of an object
        self._text = text
        self._path = _BoundedPath(env=_environment, segments=compiled.segments)

    def matches(self, tree: Any, budget: Budget) -> list[tuple[tuple[Any, ...], Any]]:
        """Return the location and the value of each match, or raise CommandError."""
        _environment.budget = budget
        _environment.patterns.clear()
        if isinstance(budget, PausingBudget):
            budget.resumed = partial(setattr, _environment, "budget", budget)
        try:
            found = self._path.finditer(tree, filter_context={"root": tree})
            return [(node.parts, node.obj) for node in found]
        except RecursionError:
            raise _invalid(self._text, "too deeply nested") from None
        except (JSONPathError, TypeError) as error:
            raise _invalid(self._text, str(error)) from None
        finally:
            if isinstance(budget, PausingBudget):
                budget.resumed = None  # which refers to the budget


def _invalid(text: str, reason: str) -> CommandError:
    shown = [quoted(each[:128].encode(errors="replace")) for each in (text, reason.split("\n")[0])]
    return CommandError(b"ERR invalid JSONPath '%b': %b" % tuple(shown))


def _with_quoted_names(text: str, name: str) -> str:
    """Put the names that follow a dot into quotes, since Redis allows more characters in them."""
    parts, depth, at = [], 0, 0
    token = re.compile(_STRING + r"|\d+\.\d+|.", re.DOTALL)
    outer, inner = [re.compile(rf"(\.\.?)({each}|(?=\[))") for each in (name, _NAME_IN_FILTER)]
    while found := (inner if depth else outer).match(text, at) or token.match(text, at):
        if found.re is not token:
            parts.append(".." if found[1] == ".." else "")
            parts.append(print_json([found[2]]).decode() if found[2] else "")
        else:
            if at and not depth and found[0] not in "[.* \t\r\n":
                raise ValueError(f'unexpected {found[0]!r}; write an unusual name as ["name"]')
            depth += (found[0] == "[") - (found[0] == "]")
            parts.append(", " if found[0] == "," else found[0])  # the library misreads `[1,:]`
        at = found.end()
    if text.endswith("."):
        raise ValueError("a name must follow the dot")
    return "".join(parts)


class _Node(JSONPathMatch):
    """Counts the work, and omits the library's text paths and its cycles of parents and children."""

    __slots__ = ()

    def __init__(self, context: Any, value: object, parts: tuple[Any, ...]) -> None:
        _environment.budget.charge(2 + len(parts) // 4)
        self._filter_context, self.root = context, context["root"]
        self.obj, self.parts = value, parts

    def new_child(self, obj: object, key: int | str) -> JSONPathMatch:
        return _Node(self._filter_context, obj, (*self.parts, key))

    def add_child(self, *children: JSONPathMatch) -> None:
        pass


class _BoundedPath(JSONPath):
    def finditer(self, data: Any, *, filter_context: Any = None) -> Iterable[JSONPathMatch]:
        nodes: list[JSONPathMatch] = [_Node(filter_context, data, ())]
        for segment in self.segments:
            if not nodes:
                break
            if isinstance(segment, JSONPathRecursiveDescentSegment):
                nodes = _with_descendants(nodes)
            _environment.budget.charge(len(nodes) * len(segment.selectors))
            selected = (
                found
                for node in nodes
                if isinstance(node.obj, (dict, list))  # the library would slice a string
                for selector in segment.selectors
                for found in _resolved(selector, node)
            )
            nodes = list(islice(selected, NODES_MAX))
            if len(nodes) == NODES_MAX:
                raise CommandError(TOO_MUCH_WORK)
        return nodes


def _resolved(selector: Any, node: Any) -> Iterable[JSONPathMatch]:
    if type(selector) is not NameSelector:
        found: Iterable[JSONPathMatch] = selector.resolve(node)
        return found
    name, parent = selector.name, node.obj  # the library catches an exception for each miss
    return [node.new_child(parent[name], name)] if type(parent) is dict and name in parent else ()


def _with_descendants(nodes: list[JSONPathMatch]) -> list[JSONPathMatch]:
    """Return the arrays and objects at or below these nodes, each before its children."""
    found, pending = [], nodes[::-1]
    while pending:
        node = pending.pop()
        if isinstance(node.obj, (dict, list)):
            found.append(node)
            if len(found) == NODES_MAX:
                raise CommandError(TOO_MUCH_WORK)
            _environment.budget.charge(len(node.obj) // 8)
            items: Any = node.obj.items() if isinstance(node.obj, dict) else enumerate(node.obj)
            below = [
                node.new_child(each, at) for at, each in items if isinstance(each, (dict, list))
            ]
            pending += reversed(below)
    return found


class _RelativeQuery(RelativeFilterQuery):
    """The library evaluates `@` on a scalar to its value, so `false` would not exist."""

    def evaluate(self, context: Any) -> NodeList:
        return NodeList(self.path.finditer(context.current, filter_context=context.extra_context))


class _Member(RelativeFilterQuery):
    """A query with only names and indexes, as in most filters. It needs no nodes on the way.

    It is charged the work of `_BoundedPath`, so that limits do not depend on the form of a query.
    """

    def __init__(self, path: JSONPath, is_absolute: bool) -> None:
        super().__init__(path)
        selectors: list[Any] = [segment.selectors[0] for segment in path.segments]
        self._steps: list[Any] = [
            at.name if isinstance(at, NameSelector) else at.index for at in selectors
        ]
        self._is_absolute = is_absolute

    def value(self, context: Any, paid_work: int = 0) -> object:
        """Return the value that the query selects, or `_NOTHING`."""
        value = context.root if self._is_absolute else context.current
        work, depth = 2 - paid_work, 0
        for step in self._steps:
            if type(step) is str:
                is_found = type(value) is dict and step in value
            else:
                is_found = type(value) is list and -len(value) <= step < len(value)
            if not is_found:
                _environment.budget.charge(work + paid_work + 1)
                return _NOTHING
            value, depth = value[step], depth + 1
            work += 3 + depth // 4
        _environment.budget.charge(work)
        return value

    def evaluate(self, context: Any) -> NodeList:
        value = self.value(context, 2)
        return (
            _NOTHING if value is _NOTHING else NodeList([_Node(context.extra_context, value, ())])
        )


class _Comparison(InfixExpression):
    """Compares two numbers or two short strings at once, and leaves the rest to the environment."""

    def __init__(self, left: Any, operator: str, right: Any) -> None:
        super().__init__(left, operator, right)
        self._test = _SCALAR_TESTS[operator]
        self._left, self._right = _operand(left), _operand(right)

    def evaluate(self, context: Any) -> bool:
        left, right = self._left(context), self._right(context)
        if type(left) is str:
            is_simple = type(right) is str and len(left) + len(right) < _SHORT_CHARACTERS
        else:
            is_simple = type(left) in (int, float) and type(right) in (int, float)
        if not is_simple:
            return _environment.compare(_only(left), self.operator, _only(right))
        _environment.budget.charge(1)
        return bool(self._test(left, right))


def _operand(expression: Any) -> Any:
    return expression.value if isinstance(expression, _Member) else expression.evaluate


def _only(operand: object) -> object:
    return operand[0].obj if isinstance(operand, NodeList) and len(operand) == 1 else operand


class _Parser(Parser):
    def parse_absolute_query(self, stream: Any) -> Any:
        query = self._bounded(super().parse_absolute_query(stream))
        return _Member(query.path, True) if query.path.singular_query() else query

    def parse_relative_query(self, stream: Any) -> Any:
        path = self._bounded(super().parse_relative_query(stream)).path
        return _Member(path, False) if path.singular_query() else _RelativeQuery(path)

    def parse_infix_expression(self, stream: Any, left: Any) -> Any:
        found: Any = super().parse_infix_expression(stream, left)
        is_scalar = found.operator in _SCALAR_TESTS
        return _Comparison(found.left, found.operator, found.right) if is_scalar else found

    def parse_integer_literal(self, stream: Any) -> Any:
        if "e" in stream.current().value.lower():
            return super().parse_integer_literal(stream)
        return IntegerLiteral(value=int(stream.next().value))  # the library rounds it to a float

    def parse_singular_query_selector(self, stream: Any) -> Any:
        raise ValueError("a name in brackets needs quotes")

    def parse_regex(self, stream: Any) -> Any:
        raise ValueError("write a regular expression as a string")

    def _raise_for_non_comparable_function(self, expr: Any, token: Any) -> None:
        if not isinstance(expr, FilterQuery):  # see `_Environment.compare`
            super()._raise_for_non_comparable_function(expr, token)

    def _decode_string_literal(self, token: Any) -> str:
        return super()._decode_string_literal(token).encode().decode()  # refuses lone surrogates

    def _bounded(self, query: Any) -> Any:
        query.path = _BoundedPath(env=self.env, segments=query.path.segments)
        return query


class _PatternFunction(FilterFunction):
    """The standard functions `match` and `search`."""

    arg_types = (ExpressionType.VALUE, ExpressionType.VALUE)
    return_type = ExpressionType.LOGICAL

    def __init__(self, method: str) -> None:
        self._method = method

    def __call__(self, value: object, pattern: object) -> bool:
        if not (isinstance(value, str) and isinstance(pattern, str)):
            return False
        if pattern not in _environment.patterns:
            _environment.patterns[pattern] = _compile_pattern(pattern)
        budget, scan = _environment.budget, len(pattern) * len(value)
        if scan > PATTERN_SCAN_MAX and any(repeat in pattern for repeat in "*+{"):
            raise CommandError(TOO_MUCH_WORK)
        run, microseconds = getattr(_environment.patterns[pattern], self._method), 8 + scan // 100
        while True:  # each attempt pays for all the time that it may take
            if microseconds > WORK_MAX:  # an attempt cannot pause
                raise CommandError(TOO_MUCH_WORK)
            budget.charge(microseconds)
            try:
                return run(value, timeout=microseconds / 1e6) is not None
            except TimeoutError:
                budget.charge(min(scan, PATTERN_SCAN_MAX) // 10)  # for noticing the timeout late
                microseconds *= 3
            except MemoryError:  # the library's own limit on backtracking
                raise CommandError(TOO_MUCH_WORK) from None


def _compile_pattern(pattern: str) -> Any:
    """Compile within limits: the library unrolls counted repeats, and has no timeout for that."""
    if len(pattern) > PATTERN_CHARACTERS_MAX or _UNSUPPORTED_GROUP.search(pattern):
        raise CommandError(PATTERN_TOO_LARGE)
    counts = [(of_group, max(1, int(count))) for of_group, count in _REPEAT.findall(pattern)]
    repeats = prod([count + 1 for of_group, count in counts if of_group])
    repeats <<= pattern.count(")+")  # unrolled like `{1,}`
    repeats *= max([count for of_group, count in counts if not of_group], default=1)
    if repeats > PATTERN_REPEATS_MAX:
        raise CommandError(PATTERN_TOO_LARGE)
    _environment.budget.charge(100 + len(pattern) * (20 + repeats // 2))
    try:
        return regex.compile(pattern, cache_pattern=False)
    except (regex.error, ValueError, OverflowError) as error:
        raise _invalid(pattern, f"invalid regular expression ({error})") from None


class _Lexer(Lexer):
    """Compiles its patterns on first use, because that would slow every start of a server."""

    def __init__(self, *, env: JSONPathEnvironment) -> None:
        self.env = env

    def tokenize(self, path: str) -> Iterator[Any]:
        if not hasattr(self, "rules"):
            super().__init__(env=self.env)
        return super().tokenize(path)


class _Environment(JSONPathEnvironment):
    # The library's own extensions are off.
    pseudo_root_token = filter_context_token = intersection_token = union_token = ""
    key_token = keys_filter_token = ""
    keys_selector_token = "\ud800"  # no path has this; if empty, it would match before any name
    lexer_class = _Lexer
    parser_class = _Parser

    def __init__(self) -> None:
        super().__init__(filter_caching=False)
        self.budget = Budget()  # of the running query
        self.patterns: dict[str, Any] = {}
        standard = {name: self.function_extensions[name] for name in ("length", "count", "value")}
        self.function_extensions = standard | {
            "match": _PatternFunction("fullmatch"),
            "search": _PatternFunction("search"),
        }

    def is_truthy(self, obj: object) -> bool:
        self.budget.charge(1)
        return obj if type(obj) is bool else super().is_truthy(obj)

    def compare(self, left: object, operator: str, right: object) -> bool:
        """As in Redis, a comparison holds if it does for any of the values that a path selects."""
        if operator in ("&&", "||"):
            self.budget.charge(1)
            return super().compare(left, operator, right)
        if isinstance(left, NodeList) and left:
            return any(self.compare(each.obj, operator, right) for each in left)
        if isinstance(right, NodeList) and right:
            return any(self.compare(left, operator, each.obj) for each in right)
        if operator == "contains":
            return self.compare(right, "in", left)
        if operator == "in":
            return self._has(right, left)
        operator = "!=" if operator == "<>" else operator
        if operator == "=~":
            return bool(self.function_extensions["search"](left, right))
        self.budget.charge(1 + _comparison_work(left) + _comparison_work(right))
        return super().compare(left, operator, right)

    def _has(self, whole: object, part: object) -> bool:
        if isinstance(whole, list):
            return any(self.compare(part, "==", each) for each in whole)
        self.budget.charge(1 + (len(whole) // 1_000 if isinstance(whole, str) else 0))
        return isinstance(whole, (str, dict)) and isinstance(part, str) and part in whole


def _comparison_work(value: object) -> int:
    if isinstance(value, str):
        return len(value) // _SHORT_CHARACTERS
    is_nested = isinstance(value, (dict, list)) and not isinstance(value, NodeList)
    return len(print_json(value)) // 100 if is_nested else 0


_environment: Final = _Environment()
