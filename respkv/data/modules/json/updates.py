"""The commands that change numbers, booleans, strings and arrays in place."""

from collections.abc import Callable
from math import isfinite
from operator import add, mul
from typing import Any, Final

from respkv.base.errors import CommandError, WrongArity
from respkv.base.semantics import JSON_REPLAY_SEMANTICS
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.table import DENYOOM, Argv
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.modules.json.decorators import report, write_command, written_path
from respkv.data.modules.json.editing import TYPE_NAMES, Editor, require_document, size_of
from respkv.data.modules.json.formatting import as_resp
from respkv.data.modules.json.paths import Location, Path
from respkv.data.modules.json.sizes import PARSES, RETURNS_VALUES
from respkv.data.modules.json.value import canonical, parse_json, print_json
from respkv.data.wire.reply import PerProtocol, Reply

POWERS_MAX: Final = 1_000  # each takes 0.1 ms
IMPORTED_OPERAND: Final = b"\0"  # starts the operand of a command that RedisJSON has run
_INT64_END: Final = 1 << 63


class _Update(Editor):
    """Changes the matches that have one of the `types`; the result for any other is null."""

    def __init__(self, keyspace: Keyspace, argv: Argv, *types: type) -> None:
        self.path: Path = written_path(argv)
        super().__init__(require_document(keyspace, argv[1]), self.path)
        self._keyspace, self._argv = keyspace, argv
        self.targets = {at: value for at, value in self.matches.items() if type(value) in types}
        if self.path.is_legacy and not self.targets:
            if float in types:  # worded as in Redis
                raise self.path.error("does not exist or does not contains a number")
            article = "an" if list in types else "a"
            raise self.path.error(
                f"does not exist or not {article} {TYPE_NAMES[types[0]].decode()}"
            )

    def apply(self, change: Callable[[Location], Any]) -> Any:
        """Return the result for each match; for a legacy path, that for the last target."""
        # Inner values first, while their locations are still valid.
        results = {at: change(at) for at in sorted(self.targets, reverse=True)}
        report(self._keyspace, self._argv, self)
        if self.path.is_legacy:
            return results[next(reversed(self.targets))]
        return [results.get(at) for at in self.matches]

    def replace(self, compute: Callable[[Any], Any], result: Callable[[Any], Any]) -> Any:
        """Like `apply`, for scalars. Nothing changes if `compute` fails for any of them."""
        computed = {at: compute(value) for at, value in self.targets.items()}
        freed_bytes = size_of(list(self.targets.values())) - size_of(list(computed.values()))
        self.check_room([], b"", freed_bytes)

        def change(at: Location) -> Any:
            self.put(at, computed[at])
            return result(computed[at])

        return self.apply(change)


def _power(base: float, exponent: float) -> float:
    """Compute in decimal arithmetic, since the last digit of `pow` depends on the C library."""
    from decimal import Context, Decimal

    context = Context(prec=40, Emax=400, Emin=-400)
    result = context.power(context.create_decimal(base), Decimal(exponent)) if exponent else 1
    is_integer = type(base) is type(exponent) is int and exponent >= 0
    return base**exponent if is_integer else float(result)  # `power` has refused a huge result


def _with_64_bits(operation: Any, value: Any, operand: Any) -> Any:
    """Compute as RedisJSON does: with signed integers that wrap around, or else with floats."""
    if not all(
        [type(each) is int and -_INT64_END <= each < _INT64_END for each in (value, operand)]
    ):
        return operation(float(value), float(operand))
    if operation is _power:
        result = pow(value, operand % (1 << 32), 2 * _INT64_END)
    else:
        result = operation(value, operand)
    return (result + _INT64_END) % (2 * _INT64_END) - _INT64_END


_OPERATIONS: Final = {b"JSON.NUMINCRBY": add, b"JSON.NUMMULTBY": mul, b"JSON.NUMPOWBY": _power}


@write_command("NUMPOWBY", 4, PARSES)
@write_command("NUMMULTBY", 4, PARSES)
@write_command("NUMINCRBY", 4, PARSES)
def calculate(keyspace: Keyspace, argv: Argv) -> Reply:
    operation: Any = _OPERATIONS[argv[0].upper()]
    is_imported = (
        argv[3].startswith(IMPORTED_OPERAND)
        and keyspace.context.semantics >= JSON_REPLAY_SEMANTICS
        and keyspace.imports.is_open()
    )
    operand = parse_json(canonical(argv[3][1:] if is_imported else argv[3]))
    if type(operand) not in (int, float):
        raise CommandError(b"ERR bad input number: the operand must be a JSON number")
    update = _Update(keyspace, argv, float, int)
    if operation is _power and len(update.targets) > POWERS_MAX:
        raise CommandError(b"ERR JSON.NUMPOWBY may change at most %d values" % POWERS_MAX)

    def compute(value: Any) -> Any:
        try:
            if is_imported:
                result = _with_64_bits(operation, value, operand)
            else:
                result = operation(value, operand)
            if isfinite(result):
                return result
        except ArithmeticError:
            pass
        raise CommandError(b"ERR result is not a number, or is too large")

    results = update.replace(compute, lambda value: value)
    listed = [results] if update.path.is_legacy else results
    return PerProtocol(lambda resp: print_json(results) if resp == 2 else as_resp(listed)[1:])


@write_command("TOGGLE", -2, PARSES)
def toggle(keyspace: Keyspace, argv: Argv) -> Reply:
    if len(argv) > 3:
        raise WrongArity(b"json.toggle")
    update = _Update(keyspace, argv, bool)
    return update.replace(lambda value: not value, print_json if update.path.is_legacy else int)


@write_command("STRAPPEND", -3, PARSES, DENYOOM)
def append_to_string(keyspace: Keyspace, argv: Argv) -> Reply:
    if len(argv) > 4:
        raise WrongArity(b"json.strappend")
    text = canonical(argv[-1])
    suffix = parse_json(text)
    if not isinstance(suffix, str):
        raise CommandError(b"ERR the value to append must be a JSON string, in double quotes")
    update = _Update(keyspace, argv[:-1], str)
    update.check_room(list(update.targets), text)
    return update.replace(lambda value: value + suffix, lambda value: len(value.encode()))


@write_command("ARRAPPEND", -4, PARSES, DENYOOM)
def append(keyspace: Keyspace, argv: Argv) -> Reply:
    return _insert(keyspace, argv, None, argv[3:])


@write_command("ARRINSERT", -5, PARSES, DENYOOM)
def insert(keyspace: Keyspace, argv: Argv) -> Reply:
    return _insert(keyspace, argv, parse_int64(argv[3]), argv[4:])


def _insert(keyspace: Keyspace, argv: Argv, index: int | None, values: Argv) -> Reply:
    text = b"[%b]" % b",".join(map(canonical, values))
    update = _Update(keyspace, argv, list)
    update.check_room(list(update.targets), text)
    if index and any([abs(index) > len(array) for array in update.targets.values()]):
        raise CommandError(b"ERR index out of bounds")

    def change(location: Location) -> int:
        array = update.writable(location)
        at = len(array) if index is None else index
        update.splice(array, at, at, parse_json(text))
        return len(array)

    return update.apply(change)


@write_command("ARRPOP", -2, RETURNS_VALUES)
def pop(keyspace: Keyspace, argv: Argv) -> Reply:
    if len(argv) > 4:
        raise WrongArity(b"json.arrpop")
    index = parse_int64(argv[3]) if len(argv) > 3 else -1
    update = _Update(keyspace, argv, list)

    def change(location: Location) -> bytes | None:
        array = update.writable(location)
        if not array:
            return None
        at = max(0, len(array) + index) if index < 0 else min(index, len(array) - 1)
        text = print_json(array[at])
        update.splice(array, at, at + 1, [])
        return text

    return update.apply(change)


@write_command("ARRTRIM", 5, PARSES)
def trim(keyspace: Keyspace, argv: Argv) -> Reply:
    first, last = parse_int64(argv[3]), parse_int64(argv[4])
    update = _Update(keyspace, argv, list)

    def change(location: Location) -> int:
        array = update.writable(location)
        start, stop = [max(0, len(array) + at) if at < 0 else at for at in (first, last)]
        update.splice(array, stop + 1, len(array), [])
        update.splice(array, 0, start, [])
        return len(array)

    return update.apply(change)
