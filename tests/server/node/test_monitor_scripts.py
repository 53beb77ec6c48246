"""MONITOR shows each script once, with its calls right behind it."""

import re
from collections.abc import Iterator

import pytest

from respkv.server.node.stats import monitor as monitor_module
from tests.harness.client import Client
from tests.harness.simulated import (
    SimulatedCluster,
    SimulatedNode,
    SimulatedReplicatedCluster,
    SimulatedServer,
)

WRITE = "return redis.call('SET',KEYS[1],ARGV[1])"
READ = "return redis.call('HEXISTS',KEYS[1],ARGV[1])"
LONG = (
    "redis.call('EXISTS',KEYS[1],'{k}first') for i=1,3e6 do end "
    "return redis.call('EXISTS',KEYS[1],'{k}last')"
)
LIBRARY = """#!lua name=shown
redis.register_function('put', function(k, a) return redis.call('SET', k[1], a[1]) end)
redis.register_function{function_name='has', flags={'no-writes'},
    callback=function(k, a) return redis.call('HEXISTS', k[1], a[1]) end}"""


@pytest.fixture(params=[SimulatedServer, SimulatedReplicatedCluster, SimulatedCluster])
def node(request: pytest.FixtureRequest) -> Iterator[SimulatedNode]:
    """The leader of the slot of `k`, in each mode."""
    with request.param() as cluster:
        yield cluster.leader_of(b"k") if request.param is SimulatedCluster else cluster.leader()


def monitor_of(node: SimulatedNode) -> Client:
    monitor = node.raw_client()
    monitor.call("MONITOR")
    return monitor


def shown(node: SimulatedNode, monitor: Client) -> list[str]:
    """Return the name and last argument of each line so far, after any origin but a client."""
    node.call("ECHO", "end")
    lines, times = [], []
    while (line := monitor.reply().decode()).split()[-1] != '"end"':
        origin, words = re.search(r"\[\d+ (lua|follower|\?)?", line), re.findall('"(.*?)"', line)
        assert origin is not None
        lines.append(" ".join(filter(None, [origin[1], words[0], *words[1:][-1:]])))
        times.append(float(line.split()[0]))
    assert times == sorted(times)
    return lines


def test_the_scripts_of_concurrent_pipelines(node: SimulatedNode) -> None:
    node.call("FUNCTION", "LOAD", LIBRARY)
    write, read = (node.call("SCRIPT", "LOAD", each) for each in (WRITE, READ))
    forms = [
        *(("EVAL", WRITE), ("EVALSHA", write), ("FCALL", "put")),
        *(("EVAL_RO", READ), ("EVALSHA_RO", read), ("FCALL_RO", "has")),
    ]
    monitor, clients = monitor_of(node), [node.raw_client() for _ in forms]
    for client, (name, script) in zip(clients, forms, strict=True):
        key = "{k}hash" if name.endswith("RO") else "k"
        call = [name, script, "1", key, name]
        client.send_all(call, f"TYPE {{k}}{name}", "MULTI", call, f"TTL {{k}}{name}", "EXEC")
    for client in clients:
        client.replies(6)
    lines = shown(node, monitor)
    assert len(lines) == 8 * len(forms)
    for name, _ in forms:
        pair = [f"{name} {name}", f"lua {'HEXISTS' if name.endswith('RO') else 'SET'} {name}"]
        first, second = (at for at, line in enumerate(lines) if line == pair[0])
        assert lines[first : first + 2] == pair
        assert first < lines.index(f"TYPE {{k}}{name}") < second
        assert lines[second : second + 4] == [*pair, f"TTL {{k}}{name}", "EXEC"]


@pytest.mark.parametrize("keys", [["1", "k"], ["0"]])
def test_a_transaction_that_runs_at_once(node: SimulatedNode, keys: list[str]) -> None:
    monitor, call = monitor_of(node), ["EVAL_RO", "return redis.call('ECHO',ARGV[1])", *keys, "x"]
    node.pipeline("MULTI", call, call, "EXEC")
    assert shown(node, monitor) == ["MULTI", *["EVAL_RO x", "lua ECHO x"] * 2, "EXEC"]


@pytest.mark.parametrize("name", ["EVAL", "EVAL_RO"])
def test_a_script_that_is_preempted_or_begins_again(node: SimulatedNode, name: str) -> None:
    monitor, client = monitor_of(node), node.raw_client()
    client.send_all([name, LONG, "1", "k"], "ECHO behind")
    assert client.replies(2) == [0, b"behind"]
    calls = ["lua EXISTS {k}first", "lua EXISTS {k}last"]
    assert shown(node, monitor) == [f"{name} k", *calls, "ECHO behind"]


def test_scripts_that_call_nothing_or_never_run(node: SimulatedNode) -> None:
    monitor = monitor_of(node)
    node.pipeline(
        ["EVALSHA", "0" * 40, "1", "k"], ["EVAL", "?", "1", "k"], ["EVAL", "return 1", "0"], "GET k"
    )
    assert shown(node, monitor) == ["EVALSHA k", "EVAL k", "EVAL 0", "GET k"]


def test_a_script_with_a_ticket_or_without_keys(node: SimulatedNode) -> None:
    monitor = monitor_of(node)
    once = ["RESPKV.ONCE", "me", "1", "EVAL", WRITE, "1", "k", "once"]
    node.pipeline(once, once, ["EVAL", "return redis.call('ECHO','keyless')", "0"])
    expected = ["EVAL once", "lua SET once", "EVAL once", "EVAL 0", "lua ECHO keyless"]
    assert shown(node, monitor) == expected


def test_the_leader_names_the_script_of_a_follower() -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        monitors = monitor_of(leader), monitor_of(follower)
        follower.pipeline(["EVAL", WRITE, "1", "k", "far"], "GET k")
        assert shown(leader, monitors[0]) == ["follower EVAL far", "lua SET far"]
        assert shown(follower, monitors[1]) == ["EVAL far", "GET k"]


def test_a_script_without_a_leader_holds_no_lines_back() -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        monitor, client = monitor_of(follower), follower.raw_client()
        leader.hang_disk(60)
        cluster.followers()[1].pause()
        client.send("EVAL", WRITE, "1", "k", "stuck")
        cluster.advance(0.1)
        assert shown(follower, monitor)[-1] == "EVAL stuck"


def test_an_endless_script_holds_a_bounded_amount_back(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(monitor_module, "HELD_BYTES_MAX", 1_000)
    with SimulatedServer() as server:
        node = server.leader()
        monitor, client = monitor_of(node), node.raw_client()
        client.send("EVAL", "redis.call('EXISTS','k') while true do end", "0")
        assert [line.split(b'"')[1] for line in monitor.replies(2)] == [b"EVAL", b"EXISTS"]
        node.call("ECHO", "x" * 1_000)
        assert b'"ECHO"' in monitor.reply()
        node.call("SCRIPT", "KILL")
