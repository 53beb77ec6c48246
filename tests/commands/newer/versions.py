"""Tells what came after Redis 7.0, by the versions in respkv's command documentation."""

import hiredis

from respkv.commands.introspection.describe import text_of
from respkv.commands.introspection.syntax import Argument, parse_syntax
from respkv.commands.table import Command
from respkv.wire.reply import Reply, encode
from tests.commands.prose import without_prose
from tests.commands.reference import Server


def is_newer(version: str) -> bool:
    """Return whether a version such as "7.2.0" came after Redis 7.0."""
    return bool(version) and tuple(map(int, version.split("."))) >= (7, 1)


def is_new(command: Command) -> bool:
    """Return whether Redis 7.0 lacks the command."""
    return is_newer(text_of(command).since)


def is_changed(command: Command) -> bool:
    """Return whether the command is new, or has gained an option or a behaviour."""
    text = text_of(command)
    versions = [text.since, *[version for version, _ in text.history]]
    versions += [argument.since for argument in _flattened(parse_syntax(text.syntax))]
    return any(map(is_newer, versions))


def _flattened(arguments: list[Argument]) -> list[Argument]:
    return [each for argument in arguments for each in (argument, *_flattened(argument.arguments))]


def decoded(reply: bytes | Reply):
    """Return a RESP3 reply, or a handler's, as Python values with its prose masked."""
    reader = hiredis.Reader()
    reader.feed(without_prose(reply if isinstance(reply, bytes) else encode(reply, 3)))
    return reader.gets()


def docs_at(server: Server, command: Command) -> dict:
    """Return the server's COMMAND DOCS entry of the command; empty if it lacks the command."""
    return next(iter(decoded(server.call([b"COMMAND", b"DOCS", command.name], 3)).values()), {})


def tokens_in(docs: dict) -> set[bytes]:
    """Return the keywords in a COMMAND DOCS entry."""
    own = {docs[b"token"].upper()} if b"token" in docs else set()
    return own.union(*map(tokens_in, docs.get(b"arguments", ())))
