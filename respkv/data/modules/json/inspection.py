"""The commands that describe values: their types, lengths, names and positions."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from respkv.base.errors import CommandError, WrongArity
from respkv.base.semantics import JSON_SEMANTICS
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.introspection.help import declare_help
from respkv.data.commands.table import Argv, container
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.modules.json.budget import PausingBudget
from respkv.data.modules.json.decorators import read_command
from respkv.data.modules.json.editing import NO_KEY, TYPE_NAMES, find_document, require_document
from respkv.data.modules.json.formatting import as_resp, print_each
from respkv.data.modules.json.paths import LEGACY_ROOT, Path, QueryPath, compile_path
from respkv.data.modules.json.reads import evaluated
from respkv.data.modules.json.sizes import PARSES, RETURNS_VALUES
from respkv.data.modules.json.value import Document, canonical, parse_json
from respkv.data.wire.reply import PerProtocol, Reply

RESP_BYTES_MAX: Final = 1 << 20  # JSON.RESP converts each value by itself

Values = list[Any] | None  # the distinct matches of a path; None for an absent key

container("JSON.DEBUG", group="json", categories=("json",), since=JSON_SEMANTICS)
declare_help("JSON.DEBUG", group="json")


@read_command("DEBUG|MEMORY", -3, PARSES, keys=(2, 2, 1))
def memory(keyspace: Keyspace, argv: Argv) -> Reply:
    path = compile_path(argv[3]) if len(argv) == 4 else LEGACY_ROOT
    if len(argv) > 4 or not path.is_root:
        return _inspect(keyspace, [argv[0], *argv[2:]], _sizes)
    document = find_document(keyspace, argv[2])
    return _sizes(path, None) if document is None else _reply(path, [document.size])


def _sizes(path: Path, values: Values) -> Reply:
    if values is None:
        return 0 if path.is_legacy else []
    return _reply(path, [len(text) for text in print_each(values)])


@read_command("TYPE", -2, PARSES)
def type_of(keyspace: Keyspace, argv: Argv) -> Reply:
    return _inspect(keyspace, argv, _types)


def _types(path: Path, values: Values) -> Reply:
    names: Reply = values and [TYPE_NAMES[type(value)] for value in values]
    if path.is_legacy:
        names = names[0] if names else None
    return PerProtocol(lambda resp: names if resp == 2 else [names])


@read_command("RESP", -2, RETURNS_VALUES)
def in_resp(keyspace: Keyspace, argv: Argv) -> Reply:
    return _inspect(keyspace, argv, _converted)


def _converted(path: Path, values: Values) -> Reply:
    if values is None:
        return None
    print_each(values, RESP_BYTES_MAX)
    return _reply(path, [as_resp(value) for value in values])


@read_command("STRLEN", -2, PARSES)
def string_length(keyspace: Keyspace, argv: Argv) -> Reply:
    return _describe(keyspace, argv, str, lambda value: len(value.encode()))


@read_command("ARRLEN", -2, PARSES)
def array_length(keyspace: Keyspace, argv: Argv) -> Reply:
    return _describe(keyspace, argv, list, len)


@read_command("OBJLEN", -2, PARSES)
def object_length(keyspace: Keyspace, argv: Argv) -> Reply:
    return _describe(keyspace, argv, dict, len)


@read_command("OBJKEYS", -2, RETURNS_VALUES)
def object_names(keyspace: Keyspace, argv: Argv) -> Reply:
    return _describe(keyspace, argv, dict, lambda value: [name.encode() for name in value])


@read_command("ARRINDEX", -4, PARSES)
def array_index(keyspace: Keyspace, argv: Argv) -> Reply:
    if len(argv) > 6:
        raise WrongArity(b"json.arrindex")
    wanted = parse_json(canonical(argv[3]))
    start, stop = [*map(parse_int64, argv[4:]), 0, 0][:2]
    require_document(keyspace, argv[1])

    def find(array: list[Any]) -> int:
        positions = range(len(array))[start : stop or None]
        return next((at for at in positions if _is_same(array[at], wanted)), -1)

    return _describe(keyspace, argv[:3], list, find)


def _is_same(one: Any, other: Any) -> bool:
    """Compare like `==`, except that 1, 1.0 and true all differ."""
    if one != other or type(one) is not type(other):
        return False
    if isinstance(one, dict):
        return all(map(_is_same, one.values(), map(other.get, one)))
    return not isinstance(one, list) or all(map(_is_same, one, other))


def _inspect(keyspace: Keyspace, argv: Argv, answer: Callable[[Path, Values], Reply]) -> Reply:
    """Return what `answer` makes of the optional path and its matches."""
    if len(argv) > 3:
        raise WrongArity(argv[0].lower())
    path = compile_path(argv[2]) if len(argv) > 2 else LEGACY_ROOT
    document = find_document(keyspace, argv[1])
    if document is None:
        return answer(path, None)
    return evaluated(document, [path], lambda each: answer(path, _select(path, each)))


def _select(path: Path, document: Document) -> list[Any]:
    budget = PausingBudget()
    if isinstance(path, QueryPath):
        budget.allow(document.size)
    values = list(dict(path.matches(document.holder()[0], budget)).values())
    return values[:1] if path.is_legacy else values


def _reply(path: Path, results: list[Reply]) -> Reply:
    if path.is_legacy and not results:
        raise path.error("does not exist")
    return results[0] if path.is_legacy else results


def _describe(keyspace: Keyspace, argv: Argv, kind: type, result: Callable[[Any], Reply]) -> Reply:
    """Return the result for each match of one type, and null for the others."""
    return _inspect(keyspace, argv, partial(_described, kind, result))


def _described(kind: type, result: Callable[[Any], Reply], path: Path, values: Values) -> Reply:
    if path.is_legacy and (values is None or (kind is dict and not values)):
        return None
    if values is None:
        raise CommandError(NO_KEY)
    if path.is_legacy and values and type(values[0]) is not kind:
        names = TYPE_NAMES[kind], TYPE_NAMES[type(values[0])]
        raise CommandError(b"WRONGTYPE wrong type of path value - expected %b but found %b" % names)
    return _reply(path, [result(value) if type(value) is kind else None for value in values])
