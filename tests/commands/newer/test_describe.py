"""COMMAND INFO and COMMAND DOCS of new and changed commands agree with the servers that have them."""

import pytest

import respkv.server.commands  # noqa: F401  (declares all commands)
from respkv.commands.introspection import describe
from respkv.commands.table import Command
from respkv.module_list import MODULES
from tests.commands.newer.versions import decoded, docs_at, is_changed, is_new, tokens_in
from tests.commands.reference import Reference

DECLARED = [
    part
    for one in describe.commands()
    if one.group not in (*MODULES, "search")  # the reference servers have no modules
    for part in (one, *one.subcommands.values())
]
pytestmark = pytest.mark.parametrize(
    "command", list(filter(is_changed, DECLARED)), ids=lambda command: command.name.decode()
)
FLAGS = {name.encode() for _, name in describe.FLAG_NAMES}


def described(info: list) -> dict[str, object]:
    """Return a COMMAND INFO entry without its subcommands, and the flags that respkv lacks."""
    return {
        "arity": info[1],
        "flags": FLAGS.intersection(info[2]),
        "keys": info[3:6],
        "categories": set(info[6]),
        "tips": set(info[7]),
        "specs": [{**spec, b"notes": None} for spec in info[8]],
    }


def test_command_info(
    command: Command, reference: Reference, valkey: Reference, redis_8: Reference
) -> None:
    call = [b"COMMAND", b"INFO", command.name]
    entries = [decoded(server.call(call, 3))[0] for server in (valkey, redis_8, reference)]
    theirs = [described(entry) for entry in entries if entry]
    ours = described(decoded(describe.info_of(command)))
    for field, value in ours.items():
        assert value in [entry[field] for entry in theirs], field
    if not is_new(command):  # stored ACL rules rely on the categories of Redis 7.0
        assert ours["categories"] == theirs[-1]["categories"]


def test_command_docs(
    command: Command, reference: Reference, valkey: Reference, redis_8: Reference
) -> None:
    theirs = [docs_at(server, command) for server in (reference, valkey, redis_8)]
    ours = decoded(describe.docs_of(command))
    assert is_new(command) == (not theirs[0])
    for field in (b"since", b"group"):
        assert ours[field] in [docs[field] for docs in theirs if docs]
    first = next(filter(None, theirs))
    assert tokens_in(first) <= tokens_in(ours) <= set().union(*map(tokens_in, theirs))
