"""Replies of COMMAND and its subcommands, in the formats of Redis.

These are pure functions of the command table; the handlers that call them belong to the node.
"""

from collections.abc import Callable
from functools import cache
from typing import TYPE_CHECKING, Final

from respkv.base.errors import CommandError
from respkv.data.commands import table
from respkv.data.commands.common.glob import matcher
from respkv.data.commands.introspection.key_access import accesses
from respkv.data.commands.introspection.syntax import parse_syntax
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.table import INTERNAL, TABLE, Argv, Command, lookup
from respkv.data.wire.reply import Reply, SetReply

if TYPE_CHECKING:
    from respkv.data.commands.docs.text import Text

FLAG_NAMES: Final = (  # in the order in which COMMAND INFO lists them
    (table.WRITE, "write"),
    (table.READONLY, "readonly"),
    (table.DENYOOM, "denyoom"),
    (table.ADMIN, "admin"),
    (table.PUBSUB, "pubsub"),
    (table.NOSCRIPT, "noscript"),
    (table.BLOCKING, "blocking"),
    (table.LOADING, "loading"),
    (table.STALE, "stale"),
    (table.SKIP_MONITOR, "skip_monitor"),
    (table.SKIP_SLOWLOG, "skip_slowlog"),
    (table.ASKING, "asking"),
    (table.FAST, "fast"),
    (table.NO_AUTH, "no_auth"),
    (table.NO_MANDATORY_KEYS, "no_mandatory_keys"),
    (table.NO_ASYNC_LOADING, "no_async_loading"),
    (table.NO_MULTI, "no_multi"),
    (table.MOVABLE_KEYS, "movablekeys"),
    (table.ALLOW_BUSY, "allow_busy"),
)


def commands() -> list[Command]:
    """Return each client-visible command once, in declaration order."""
    return [
        command
        for name, command in TABLE.items()
        if name == command.name and not command.flags & INTERNAL
    ]


def find(name: bytes) -> Command | None:
    """Look up a command or subcommand by a name like b"get" or b"object|freq", in any case."""
    parent, _, child = name.partition(b"|")
    command = lookup(parent)
    if command is not None and command.flags & INTERNAL:
        return None
    if command is not None and child:
        return command.subcommands.get(child.upper())
    return command


def find_called(argv: Argv) -> Command | None:
    """Return the command or subcommand that `argv` calls, without checking its arity."""
    command = find(argv[0])
    if command is not None and command.subcommands and len(argv) > 1:
        return command.subcommands.get(argv[1].upper())
    return command


def text_of(command: Command) -> Text:
    """Return the documentation of a client-visible command from `respkv.data.commands.docs`."""
    from respkv.data.commands.docs import TEXTS  # imported lazily: takes 10 ms

    return TEXTS[command.group][command.name.decode()]


# --- COMMAND, COMMAND INFO, COMMAND COUNT ---------------------------------------------------------


def info_of(command: Command) -> Reply:
    """Return one command's entry of COMMAND INFO."""
    first, last, step = command.keys
    flags = command.flags
    if flags & (table.READONLY | table.SCRIPT):
        flags &= ~table.WRITE
    notes = text_of(command).notes or [""] * len(command.specs)
    if command.name == b"CLUSTERSCAN":  # the flag only keeps its first cursor from being routed
        flags &= ~table.MOVABLE_KEYS
    return [
        command.display_name.encode(),
        command.arity,
        SetReply([name for flag, name in FLAG_NAMES if flags & flag]),
        first,
        last,
        step,
        SetReply([f"@{category}" for category in command.categories]),
        SetReply([tip.encode() for tip in command.tips]),
        SetReply(list(map(_describe_spec, command.specs, notes))),
        SetReply([info_of(subcommand) for subcommand in command.subcommands.values()]),
    ]


def info_reply(names: list[bytes] | None, entry: Callable[[Command], Reply] = info_of) -> Reply:
    """Return the COMMAND INFO reply; without names, describe every command, as COMMAND does."""
    if not names:
        return [entry(command) for command in commands()]
    found = [find(name) for name in names]
    return [None if command is None else entry(command) for command in found]


@cache
def count_reply() -> int:
    """Return the COMMAND COUNT reply."""
    return len(commands())


def _describe_spec(spec: KeySpec, notes: str) -> Reply:
    reply: dict[bytes, Reply] = {}
    if notes:
        reply[b"notes"] = notes.encode()
    reply[b"flags"] = SetReply(spec.access.split())
    reply[b"begin_search"] = _describe_begin(spec)
    reply[b"find_keys"] = _describe_range(spec)
    return reply


def _describe_begin(spec: KeySpec) -> Reply:
    first = spec.keys[0]
    if spec.unknown:
        return {b"type": b"unknown", b"spec": {}}
    if spec.keyword:
        return {
            b"type": b"keyword",
            b"spec": {b"keyword": spec.keyword.encode(), b"startfrom": first},
        }
    return {b"type": b"index", b"spec": {b"index": first}}


def _describe_range(spec: KeySpec) -> Reply:
    first, last, step = spec.keys
    if spec.unknown:
        return {b"type": b"unknown", b"spec": {}}
    if spec.counted:
        numbers: Reply = {b"keynumidx": 0, b"firstkey": 1, b"keystep": step}
        return {b"type": b"keynum", b"spec": numbers}
    relative = last if last < 0 or spec.keyword else last - first
    return {
        b"type": b"range",
        b"spec": {b"lastkey": relative, b"keystep": step, b"limit": spec.limit},
    }


# --- COMMAND DOCS ---------------------------------------------------------------------------------


def docs_of(command: Command) -> Reply:
    """Return one command's entry of COMMAND DOCS."""
    text = text_of(command)
    reply: dict[bytes, Reply] = {
        b"summary": text.summary.encode(),
        b"since": text.since.encode(),
        b"group": command.group.encode(),
    }
    if text.complexity:
        reply[b"complexity"] = text.complexity.encode()
    if text.system:
        reply[b"doc_flags"] = SetReply(["syscmd"])
    if text.deprecated is not None:
        since, replaced_by = text.deprecated
        reply[b"doc_flags"] = SetReply(["deprecated"])
        reply[b"deprecated_since"] = since.encode()
        reply[b"replaced_by"] = replaced_by.encode()
    if text.history:
        changes = [[since.encode(), change.encode()] for since, change in text.history]
        reply[b"history"] = SetReply(changes)
    if text.syntax:
        reply[b"arguments"] = [argument.describe() for argument in parse_syntax(text.syntax)]
    if command.subcommands:
        reply[b"subcommands"] = {
            subcommand.display_name.encode(): docs_of(subcommand)
            for subcommand in command.subcommands.values()
        }
    return reply


def docs_reply(names: list[bytes], entry: Callable[[Command], Reply] = docs_of) -> Reply:
    """Return the COMMAND DOCS reply; unknown names are omitted."""
    chosen = [find(name) for name in names] if names else commands()
    return {
        command.display_name.encode(): entry(command) for command in chosen if command is not None
    }


# --- COMMAND LIST ---------------------------------------------------------------------------------


def list_reply(category: str | None = None, pattern: bytes | None = None) -> Reply:
    """Return the COMMAND LIST reply, filtered by ACL category or name pattern."""
    chosen: list[Command] = []
    for command in commands():
        chosen.append(command)
        chosen.extend(command.subcommands.values())
    if category is not None:
        chosen = [command for command in chosen if category in command.categories]
    if pattern is not None:
        matches = matcher(pattern.lower())
        chosen = [command for command in chosen if matches(command.display_name.encode())]
    return [command.display_name.encode() for command in chosen]


# --- COMMAND GETKEYS and GETKEYSANDFLAGS ----------------------------------------------------------


def getkeys_reply(argv: Argv) -> Reply:
    """Return the COMMAND GETKEYS reply for the call `argv`.

    Raises:
        CommandError: the command does not exist, has no keys, or has invalid arguments.
    """
    return [key for key, _ in _keys_and_access(argv)]


def getkeys_and_flags_reply(argv: Argv) -> Reply:
    """Return the COMMAND GETKEYSANDFLAGS reply for the call `argv`.

    Raises:
        CommandError: as `getkeys_reply`.
    """
    return [[key, SetReply(access.split())] for key, access in _keys_and_access(argv)]


def _keys_and_access(argv: Argv) -> list[tuple[bytes, str]]:
    command = find_called(argv)
    if command is None:
        raise CommandError(b"ERR Invalid command specified")
    if not any([spec.access != "not_key" for spec in command.specs]):
        raise CommandError(b"ERR The command has no key arguments")
    if not command.accepts(len(argv)):
        raise CommandError(b"ERR Invalid number of arguments specified for command")
    found = [(argv[position], access) for position, access in accesses(command, argv)]
    if not found and not command.flags & table.NO_MANDATORY_KEYS:
        raise CommandError(b"ERR Invalid arguments specified for command")
    return found
