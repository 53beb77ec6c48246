"""Checks of the server commands, and what they leave behind, on which Valkey and Redis agree."""

import re
from functools import partial

import pytest
import redis

from tests.harness.simulated import SimulatedReplicatedCluster, SimulatedServer

NEVER = (1 << 63) - 1


@pytest.fixture(params=[SimulatedServer, SimulatedReplicatedCluster])
def cluster(request):
    with request.param("--enable-debug-command", "yes") as cluster:
        yield cluster


def error_of(client, *argv):
    with pytest.raises(redis.ResponseError) as raised:
        client.execute_command(*argv)
    return str(raised.value)


@pytest.fixture
def client(cluster):
    with cluster.leader().redis(single_connection_client=True, protocol=2) as client:
        yield client


def test_wrong_arguments_get_the_same_errors(client):
    expected = {
        "COMMAND GETKEYS GET": "Invalid number of arguments specified for command",
        "COMMAND GETKEYSANDFLAGS PING": "The command has no key arguments",
        f"CLIENT PAUSE {NEVER}": "timeout is out of range",
        f"WAIT 0 {NEVER}": "timeout is out of range",
        f"WAITAOF 0 0 {NEVER}": "timeout is out of range",
    }
    assert {line: error_of(client, *line.split()) for line in expected} == expected
    assert error_of(client, "CLIENT", "SETINFO", "Lib-Ver", "a b").startswith("Lib-Ver cannot")


def test_a_refused_hello_changes_nothing(client):
    client.acl_setuser("ann", enabled=True, passwords=["+secret"], categories=["+@all"])
    for rest in "AUTH ann wrong", "AUTH ann secret WHAT", "AUTH ann secret SETNAME \x01":
        with pytest.raises((redis.ResponseError, redis.AuthenticationError)):
            client.execute_command("HELLO", 2, "SETNAME", "new", *rest.split())
        assert (client.client_getname(), client.acl_whoami()) == (None, "default")


def test_a_transaction_cannot_monitor_and_checks_client_reply(client):
    transaction = client.pipeline().execute_command("MONITOR")
    transaction.execute_command("CLIENT", "REPLY", "MAYBE")
    monitor, reply = map(str, transaction.execute(raise_on_error=False))
    assert ("MONITOR isn't allowed" in monitor, reply) == (True, "syntax error")


def test_debug_object_shows_the_last_access(cluster):
    node = cluster.leader()
    node.call("SET", "key", "1")

    def shown():
        found = re.search(rb"lru:(\d+) lru_seconds_idle:(\d+)", node.call("DEBUG", "OBJECT", "key"))
        return int(found[1]), int(found[2])

    first, _ = shown()
    cluster.advance(3)
    assert shown() == (first, 3)
    node.call("GET", "key")
    assert shown() in [(first + 3, 0), (first + 4, 0)]


def slow_commands(node):
    return [b" ".join(entry[3]) for entry in node.call("SLOWLOG", "GET", "-1")]


@pytest.mark.parametrize("ending", ["RPUSH jobs job", "PING"])
def test_a_blocked_call_is_logged_once_it_has_ended(cluster, ending):
    cluster.leader().call("CONFIG", "SET", "slowlog-log-slower-than", "0")
    for node in cluster.nodes:
        with node.redis() as worker:
            cluster.spawn(partial(worker.blpop, "jobs", 2))
            cluster.advance(1)
            assert b"BLPOP jobs 2" not in slow_commands(node)
            node.call(*ending.split())
            cluster.advance(2)
            assert slow_commands(node).count(b"BLPOP jobs 2") == 1


def test_xread_under_no_touch_leaves_the_idle_time_and_can_block(cluster):
    node = cluster.leader()
    node.pipeline("XADD log 1-1 a 1", "OBJECT IDLETIME log")
    cluster.advance(3)
    with node.redis(single_connection_client=True) as reader:
        reader.client_no_touch("ON")
        assert reader.xread({"log": 0})
        assert node.call("OBJECT", "IDLETIME", "log") >= 2
        found = []
        cluster.spawn(lambda: found.extend(reader.xread({"log": "$"}, block=2_000)))
        cluster.advance(1)
        node.call("XADD", "log", "2-1", "a", "2")
        cluster.advance(0.5)
        assert found
