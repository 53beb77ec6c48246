"""A script does not harm the other clients of its batch, even if leaders die in it."""

import pytest

from respkv.replication.consensus.restrictions import STATE_LOST
from respkv.replication.replica.core.wave import WAVE_BYTES_MAX
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.harness.wait import wait_until

ENDLESS = "while true do end"
LOST = "TRYAGAIN the leader was lost while running this script"
SCRIPTS = {
    "EVAL": [["EVAL", ENDLESS, "0"]],
    "read": ["INCR refused", ["EVAL_RO", ENDLESS, "0"]],
    "once": [["RESPKV.ONCE", "id", "1", "EVAL", ENDLESS, "0"]],
    "transaction": ["MULTI", "INCR refused", ["EVAL", ENDLESS, "0"], "EXEC"],
    "pipeline": ["INCR refused", ["EVAL", ENDLESS, "0"], "GET refused", "BRPOP jobs 0"],
}


def send_together(group, node, *requests):
    """Send each request from a new client of `node`, so that all join one batch."""
    clients = [node.raw_client() for _ in requests]
    assert {client.call("PING") for client in clients} == {b"PONG"}
    node.pause()
    for client, commands in zip(clients, requests, strict=True):
        client.send_all(*commands)
        group.advance(0.02)
    node.resume()
    group.advance(0.05)
    return clients


def runs_script(node):
    return node.machine.node.replica.is_script_running()


@pytest.mark.parametrize("script", SCRIPTS)
@pytest.mark.slow
def test_the_commands_of_other_clients_run_once(script):
    with SimulatedReplicatedCluster(count=5) as group:
        check_two_lost_leaders(group, script)


def check_two_lost_leaders(group, script):
    node = group.followers()[0]
    node.machine.node.replica.raft.restrict(STATE_LOST)
    before, scripted, recorder, consumer = send_together(
        group,
        node,
        ["INCR before"],
        SCRIPTS[script],
        ["MULTI", "ZADD unacked_index 1 tag", "HSET unacked tag job", "EXEC"],  # as Celery does
        ["BRPOP jobs 0"],
    )
    for _ in range(2):
        wait_until(lambda: any(map(runs_script, group.running())))
        next(filter(runs_script, group.running())).kill()
    assert LOST in [str(scripted.reply()) for _ in SCRIPTS[script]][-1]
    assert before.reply() == 1
    assert [recorder.reply() for _ in range(4)][-1] == [1, 1]
    assert scripted.call("MGET", "before", "refused") == [b"1", None]
    assert scripted.call("LPUSH", "jobs", "first", "second") == 2
    assert consumer.reply() == [b"jobs", b"first"]
    assert scripted.call("LRANGE", "jobs", "0", "-1") == [b"second"]


@pytest.mark.slow
@pytest.mark.parametrize("is_at_leader", [True, False])
def test_a_client_goes_on_if_the_rest_of_its_batch_commits_later(group, is_at_leader):
    node = group.leader() if is_at_leader else group.followers()[0]
    node.call("LPUSH", "jobs", "job")
    fill = [["EVAL", f"redis.call('SET', 'large', ('x'):rep({WAVE_BYTES_MAX // 4}))", "0"]]
    consumer, *_ = send_together(group, node, ["BRPOP jobs 0"], *[fill] * 6)
    assert consumer.reply() == [b"jobs", b"job"]
    assert consumer.call("PING") == b"PONG"
