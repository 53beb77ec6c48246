"""Compares the node's own commands byte for byte with redis-server 7.0.15, over sockets."""

from functools import partial
from pathlib import Path

import hiredis
import pytest
import redis

import respkv.server.commands  # noqa: F401  (declares all commands)
from respkv.commands.introspection.describe import find
from tests.commands.newer.versions import is_changed
from tests.commands.prose import without_prose
from tests.commands.reference import split
from tests.harness.client import BytesClient
from tests.node.sessions import SCRIPTS, Sockets, play

pytestmark = pytest.mark.system


def compare(sockets: Sockets, script: str, resp: int) -> None:
    reference, ours = [partial(BytesClient, path) for path in sockets]
    assert play(ours, script, resp) == play(reference, script, resp)


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize(
    "script",
    [pytest.param(script, id=script.split("\n", 1)[0].strip("# ")) for script in SCRIPTS],
)
def test_scripts(sockets: Sockets, script: str, resp: int) -> None:
    compare(sockets, script, resp)


CHOSEN = "CLIENT CONFIG COMMAND SAVE BGSAVE LASTSAVE AUTH HELLO PING ECHO SELECT QUIT RESET MULTI \
EXEC DISCARD WATCH UNWATCH INFO TIME DBSIZE".split()


def _is_changed(name: str) -> bool:
    """Return whether tests/commands/newer compares this command, with a later server."""
    command = find(name.encode())
    return command is not None and is_changed(command)


@pytest.mark.parametrize("name", [name for name in CHOSEN if not _is_changed(name)])
def test_command_info_matches_redis(sockets: Sockets, name: str) -> None:
    replies = [_command_info(path, name) for path in sockets]
    assert replies[1] == replies[0]


@pytest.mark.parametrize("name", [name for name in (*CHOSEN, "SHUTDOWN") if not _is_changed(name)])
def test_command_docs_has_the_same_structure_as_in_redis(sockets: Sockets, name: str) -> None:
    replies = [_command_docs(path, name) for path in sockets]
    assert replies[1] == replies[0]


def _command_docs(path: Path, name: str) -> dict[str, object]:
    reader = hiredis.Reader()
    with BytesClient(path) as connection:
        connection.call([b"HELLO", b"3"])
        reader.feed(without_prose(connection.call(split(f"COMMAND DOCS {name}"))))
    [docs] = reader.gets().values()
    subcommands = docs.pop(b"subcommands", {})
    described: dict[str, object] = {"": {field: _plain(value) for field, value in docs.items()}}
    for subcommand, entry in subcommands.items():
        if not _is_changed(subcommand.decode()):
            described[subcommand.decode()] = {
                field: _plain(value) for field, value in entry.items()
            }
    return described


def _plain(value: object) -> object:
    if isinstance(value, (set, frozenset, list, tuple)):
        items = [_plain(item) for item in value]
        return sorted(items, key=repr) if isinstance(value, (set, frozenset)) else items
    if isinstance(value, dict):
        return {key: _plain(item) for key, item in value.items()}
    return value


def _command_info(path: Path, name: str) -> dict[str, object]:
    with redis.Redis(unix_socket_path=str(path), protocol=2) as client:
        client.response_callbacks.clear()
        found = client.execute_command("COMMAND INFO", name)[0]

    def entry(info: list) -> dict[str, object]:
        described: dict[str, object] = {
            "arity": info[1],
            "flags": sorted(info[2]),
            "keys": info[3:6],
            "categories": sorted(info[6]),
            "tips": sorted(info[7]),
        }
        for subcommand in info[9]:
            if not _is_changed(subcommand[0].decode()):
                described[subcommand[0].decode()] = entry(subcommand)
        return described

    return entry(found)


def _names(path: Path, pattern: str) -> set[str]:
    connection = BytesClient(path)
    words = ["COMMAND", "LIST", *([] if pattern == "" else ["FILTERBY", "PATTERN", pattern])]
    lines = connection.call([word.encode() for word in words]).split(b"\r\n")
    connection.close()
    assert lines[0].startswith(b"*")
    return {line.decode() for line in lines[2::2]}


@pytest.mark.parametrize("pattern", ["", "*", "c*t"])
def test_command_list_names_subcommands_as_well(sockets: Sockets, pattern: str) -> None:
    expected, found = [_names(path, pattern) for path in sockets]
    containers = {name.partition("|")[0] for name in found if "|" in name}
    assert {"client", "config"} <= containers
    for name in expected | found:
        if name.partition("|")[0] in containers and not _is_changed(name):
            assert name in found & expected, name
