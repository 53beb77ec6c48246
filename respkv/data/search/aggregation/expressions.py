"""Parses the expressions of APPLY and FILTER into functions of a row, by precedence climbing."""

import re
from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.errors import CommandError
from respkv.data.search.aggregation import functions
from respkv.data.search.aggregation.rows import Row
from respkv.data.search.aggregation.stored import Stored
from respkv.data.search.aggregation.values import Value
from respkv.data.search.arguments import invalid, quoted, unsupported
from respkv.data.search.query.words import WORD, unescape

Expression = Callable[[Row], Value]

BYTES_MAX: Final = 1 << 16
DEPTH_MAX: Final = 64

_TOKEN: Final = re.compile(
    rb"""\s*+(?:(?P<number>(?:\d+\.?\d*|\.\d+)(?:e[-+]?\d+)?|inf\b)|@(?P<field>%b)|\$(?P<parameter>\w+)"""
    rb"""|(?P<string>"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*')|(?P<name>\w+)"""
    rb"""|(?P<symbol>&&|\|\||[=!<>]=|[-+*/%%^<>!(),])|(?P<end>\Z))""" % WORD,
    re.IGNORECASE | re.DOTALL,
)
_PRECEDENCE: Final = {
    b"||": 1, b"&&": 2, **dict.fromkeys(functions.COMPARISONS, 3),
    b"+": 4, b"-": 4, b"*": 5, b"/": 5, b"%": 5, b"^": 7,
}  # fmt: skip
_UNARY: Final = 6


class _Field:
    """Reads a field of a row. Only `exists` may ask for one that the document lacks."""

    def __init__(self, name: bytes) -> None:
        self._name = name

    def __call__(self, row: Row) -> Value:
        if self._name not in row:
            raise invalid(
                "Could not find the value for a parameter name, consider using EXISTS if "
                f"applicable for {quoted(self._name)[1:-1]}"
            )
        return row[self._name]

    def exists(self, row: Row) -> float:
        return float(row.get(self._name) is not None)


class ExpressionParser:
    """Afterwards, `fields` has the names that the expression reads, and `size` counts its parts."""

    def __init__(self, text: bytes, parameters: dict[bytes, bytes]) -> None:
        if len(text) > BYTES_MAX:
            raise invalid(f"an expression may have at most {BYTES_MAX} bytes")
        self.fields: list[bytes] = []
        self.size = 0
        self._text, self._parameters = text, parameters
        self._offset = self._end = self._depth = 0
        self._kind, self._token = "", b""

    def parse(self) -> Expression:
        self._advance()
        expression = self._binary(1)
        if self._kind != "end":
            raise self._expected("an operator")
        return expression

    def _advance(self) -> None:
        self._offset = self._end
        found = _TOKEN.match(self._text, self._offset)
        if found is None or found.lastgroup is None:
            raise self._expected("a number, a string, @field, a function or an operator")
        self._kind, self._token, self._end = found.lastgroup, found[found.lastgroup], found.end()
        self.size += 1

    def _accept(self, symbol: bytes) -> bool:
        if is_next := (self._kind, self._token) == ("symbol", symbol):
            self._advance()
        return is_next

    def _expected(self, what: str) -> CommandError:
        near = quoted(self._text[self._offset : self._offset + 20] or self._text[-20:])
        return invalid(f"Syntax error at offset {self._offset} near {near}: expected {what}")

    def _precedence(self) -> int:
        return _PRECEDENCE.get(self._token, 0) if self._kind == "symbol" else 0

    def _binary(self, lowest: int) -> Expression:
        """Operators of one level form a list, so that a long chain needs no recursion."""
        self._depth += 1
        if self._depth > DEPTH_MAX:
            raise invalid(f"an expression may be nested at most {DEPTH_MAX} levels deep")
        first, rest = self._operand(), []
        while (precedence := self._precedence()) >= lowest:
            symbol = self._token
            self._advance()
            rest.append((symbol, self._binary(precedence + (symbol != b"^"))))
        self._depth -= 1
        return partial(_chain, first, rest) if rest else first

    def _operand(self) -> Expression:
        kind, token = self._kind, self._token
        if kind == "end" or (kind == "symbol" and token not in (b"(", b"!", b"-", b"+")):
            raise self._expected("a value")
        self._advance()
        if kind == "field":
            self.fields.append(name := unescape(token))
            return _Field(name)
        if kind == "name" and token.upper() != b"NULL":
            return self._call(token.lower())
        if kind != "symbol":
            value = self._constant(kind, token)
            return lambda _: value
        if token == b"(":
            inner = self._binary(1)
            if not self._accept(b")"):
                raise self._expected("')'")
            return inner
        operand = self._binary(_UNARY)
        if token == b"!":
            return lambda row: float(not operand(row))
        return partial(_chain, lambda _: 0.0, [(token, operand)])

    def _constant(self, kind: str, token: bytes) -> Value:
        if kind == "parameter":
            if token not in self._parameters:
                raise invalid(f"No such parameter {quoted(token)}; pass it with PARAMS")
            return self._parameters[token]
        if kind == "number":
            return Stored(token)
        return unescape(token[1:-1]) if kind == "string" else None

    def _call(self, name: bytes) -> Expression:
        if not self._accept(b"("):
            raise invalid(f"Unknown symbol {quoted(name)}; a field's name starts with @")
        if name != b"case" and name not in functions.FUNCTIONS:
            raise unsupported(f"the function {quoted(name)}")
        arguments = [self._binary(1)]
        while self._accept(b","):
            arguments.append(self._binary(1))
        if not self._accept(b")"):
            raise self._expected("',' or ')'")
        function, fewest, most = functions.FUNCTIONS.get(name, (None, 3, 3))
        if not fewest <= len(arguments) <= most:
            raise invalid(f"the function {quoted(name)} takes {fewest} to {most} arguments")
        if name == b"exists" and isinstance(arguments[0], _Field):
            return arguments[0].exists
        if function is None:
            return lambda row: arguments[1 if arguments[0](row) else 2](row)
        return partial(_apply, function, arguments, name in functions.TAKING_NULL)


def _apply(
    function: functions.Function, arguments: list[Expression], takes_null: bool, row: Row
) -> Value:
    values = [argument(row) for argument in arguments]
    return function(*values) if takes_null or None not in values else None


def _chain(first: Expression, rest: list[tuple[bytes, Expression]], row: Row) -> Value:
    value = first(row)
    for symbol, operand in rest:
        if symbol == b"&&":
            value = float(bool(value and operand(row)))
        elif symbol == b"||":
            value = float(bool(value or operand(row)))
        elif symbol in functions.COMPARISONS:
            value = functions.compare(functions.COMPARISONS[symbol], value, operand(row))
        elif value is not None:
            other = operand(row)
            value = None if other is None else functions.ARITHMETIC[symbol](value, other)
    return value
