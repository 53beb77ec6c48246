"""A node that is loading answers every command that is allowed then."""

from collections.abc import Iterator

import pytest

from respkv.data.commands.table import LOADING, TABLE
from respkv.server.daemon.life_cycle import LifeCycle
from tests.harness.client import InlineClient
from tests.harness.simulated import (
    SimulatedCluster,
    SimulatedNode,
    SimulatedReplicatedCluster,
    SimulatedServer,
)

# The others are called with as many zeros as they need.
CALLS = (
    *("ACL SETUSER user on", "CLIENT PAUSE 1 WRITE", "CLIENT REPLY ON", "CLIENT TRACKING ON"),
    *("CONFIG SET maxmemory 1gb", "DEBUG POPULATE 1", "DEBUG RELOAD", "DEBUG DIGEST"),
    *("SENTINEL FAILOVER mymaster", "RESPKV.CLUSTER UPGRADE"),
)
NOT_CALLED = (b"SHUTDOWN", b"RESPKV.FORM")  # they stop or bootstrap the node


@pytest.fixture(params=[SimulatedServer, SimulatedReplicatedCluster, SimulatedCluster])
def nodes(request: pytest.FixtureRequest) -> Iterator[SimulatedCluster]:
    with request.param("--enable-debug-command", "yes") as started:
        yield started


@pytest.fixture(params=["starting_replicas", "_becoming_ready"], ids=["opening", "replaying"])
def loading(
    nodes: SimulatedCluster, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> SimulatedNode:
    """A node whose start gets no further than one of its steps."""
    node = nodes.nodes[0]
    node.kill()
    monkeypatch.setattr(LifeCycle, request.param, lambda _: (each for each in ()))
    if request.param == "starting_replicas":
        monkeypatch.setattr(node.machine, "receive", lambda _: None)
    node.launch()
    nodes.advance(0.05)
    return node


def allowed_calls() -> list[str]:
    commands = {each.name: each for each in TABLE.values()}
    for command in list(commands.values()):
        commands |= {each.name: each for each in command.subcommands.values()}
    return [
        " ".join([*words, *["0"] * (abs(command.arity) - len(words))])
        for name, command in commands.items()
        if command.flags & LOADING and name not in NOT_CALLED
        for words in [name.decode().split("|")]
    ]


@pytest.mark.slow
def test_every_allowed_command_is_answered(loading: SimulatedNode) -> None:
    for line in [*allowed_calls(), *CALLS]:
        with InlineClient(loading) as client:
            assert client(line) != "closed", line
    with InlineClient(loading) as client:
        assert client("WATCH key").startswith("LOADING ")
        assert client("OBJECT HELP")[0].startswith(b"OBJECT ")
        assert client.pipeline("MULTI", "EXEC") == [b"OK", []]
        replies = client.pipeline("MULTI", "ECHO hi", "SELECT 0", "PUBLISH news hi", "EXEC")
        assert replies[-1] == [b"hi", b"OK", 0]
        reply = client.pipeline("MULTI", "RESPKV.ONCE id 1 EXEC")[-1]
        assert reply == [] or reply.startswith("EXECABORT ")  # cluster mode keeps no record of it
