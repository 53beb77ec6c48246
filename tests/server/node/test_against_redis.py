"""Compares the node's own commands byte for byte with the reference servers, over sockets."""

from functools import partial
from pathlib import Path

import pytest

from tests.harness.client import BytesClient
from tests.server.node.sessions import SCRIPTS, Sockets, play

pytestmark = pytest.mark.system


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize(
    "script",
    [pytest.param(script, id=script.split("\n", 1)[0].strip("# ")) for script in SCRIPTS],
)
def test_scripts(sockets: Sockets, redis_socket: Path, script: str, resp: int) -> None:
    played = [play(partial(BytesClient, path), script, resp) for path in (*sockets, redis_socket)]
    rows = zip(*played, strict=True)
    assert [
        (ours, valkey, redis) for valkey, ours, redis in rows if ours not in (valkey, redis)
    ] == []


def _names(path: Path, pattern: str) -> set[str]:
    connection = BytesClient(path)
    words = ["COMMAND", "LIST", *([] if pattern == "" else ["FILTERBY", "PATTERN", pattern])]
    lines = connection.call([word.encode() for word in words]).split(b"\r\n")
    connection.close()
    assert lines[0].startswith(b"*")
    return {line.decode() for line in lines[2::2]}


@pytest.mark.parametrize("pattern", ["", "*", "c*t"])
def test_command_list_names_subcommands_as_well(
    sockets: Sockets, redis_socket: Path, pattern: str
) -> None:
    valkey, ours, redis = [_names(path, pattern) for path in (*sockets, redis_socket)]
    containers = {name.partition("|")[0] for name in ours if "|" in name}
    assert {"client", "config"} <= containers
    common = (valkey & redis) - {"cluster|syncslots"}  # their own protocols for moving slots
    assert {name for name in common if name.partition("|")[0] in containers} <= ours
