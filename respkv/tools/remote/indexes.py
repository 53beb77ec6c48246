"""Reads, compares and writes the definitions of search indexes, at respkv or any other server."""

import shlex
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from respkv.base.errors import CommandError
from respkv.data.search.schema import parse_schema
from respkv.tools.remote.client import ErrorReply
from respkv.tools.remote.index_info import definition_from_info
from respkv.tools.remote.refusals import is_missing_feature, is_transient

type Definitions = dict[bytes, list[bytes]]  # by name: the other arguments of FT.CREATE
type Call = Callable[..., Any]  # runs a command in database 0, or raises ErrorReply

_NO_SUCH_INDEX: Final = ("unknown index", "no such index", "not found")
_TUNING_FLAGS: Final = frozenset(("SORTABLE", "UNF", "WITHSUFFIXTRIE"))


def read_indexes(call: Call) -> Definitions | None:
    """Return a server's definitions; None if it does not reveal them."""
    with suppress(ErrorReply):
        return {name: arguments for name, *arguments in call(b"RESPKV.INDEXES")}
    try:
        infos = {name: _if_exists(call, b"FT.INFO", name) for name in call(b"FT._LIST")}
    except ErrorReply as refusal:
        if is_transient(refusal):
            raise
        return {} if is_missing_feature(refusal) else None
    return {name: definition_from_info(info) for name, info in infos.items() if info}


def put_index(call: Call, name: bytes, arguments: list[bytes]) -> bool:
    """Create an index, idempotently; return whether it has replaced a different one."""
    has_replaced = False
    while True:
        try:
            call(b"FT.CREATE", name, *arguments)
            return has_replaced
        except ErrorReply as refusal:
            if "already exists" not in str(refusal):
                raise
            if is_same_index(arguments, (read_indexes(call) or {}).get(name, [])):
                return has_replaced
            if has_replaced:
                raise
        drop_index(call, name)
        has_replaced = True


def drop_index(call: Call, name: bytes, *options: bytes) -> None:
    """Drop an index if it exists."""
    _if_exists(call, b"FT.DROPINDEX", name, *options)


def is_same_index(one: list[bytes], other: list[bytes]) -> bool:
    """Compare without the spelling, defaults and tuning, which servers report differently."""
    return _comparable(one) == _comparable(other)


def creating_command(name: bytes, arguments: list[bytes]) -> str:
    """Return FT.CREATE as the arguments of redis-cli in a shell, safe to print."""
    words = [word.decode(errors="backslashreplace") for word in (b"FT.CREATE", name, *arguments)]
    return " ".join([shlex.quote(word) if word.isprintable() else f"${word!r}" for word in words])


def _comparable(arguments: list[bytes]) -> object:
    try:
        schema = parse_schema(arguments)
    except CommandError:
        return arguments
    schema.flags, schema.hash_fields, schema.prefixes = [], (), tuple(sorted(set(schema.prefixes)))
    if schema.stopwords:
        schema.stopwords = sorted({word.lower() for word in schema.stopwords})
    for field in schema.fields.values():
        field.flags, field.tuning = sorted(set(field.flags) - _TUNING_FLAGS), {}
    return schema


def _if_exists(call: Call, *argv: bytes) -> Any:
    try:
        return call(*argv)
    except ErrorReply as refusal:
        if not any([phrase in str(refusal).lower() for phrase in _NO_SUCH_INDEX]):
            raise
        return None
