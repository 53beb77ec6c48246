"""Pauses and the last save await the writes in flight, and a drain that times out is not done."""

import pytest

from tests.harness.client import Client
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.server.node.waiting.scenarios import hang_disks
from tests.server.node.waiting.stage import INCREMENT, READ, staged

PLACEMENTS = ("standalone", "leader", "follower", "cluster")
PAUSE = "CLIENT PAUSE 60000 WRITE"
FORMS = {"alone": [PAUSE], "in-multi": ["MULTI", PAUSE, "EXEC"]}


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("placement", PLACEMENTS)
def test_a_busy_counter_does_not_change_during_any_pause(placement, form):
    with staged(placement) as stage:
        counts = []

        def write(client):
            while len(counts) < 4:
                client.pipeline(*[INCREMENT] * 5)

        nodes = stage.writable if form == "alone" else [stage.node]  # MULTI covers one node
        for node in (nodes * 3)[:3]:
            stage.cluster.spawn(lambda node=node: write(node.raw_client()))
            stage.cluster.advance(0.003)
        for _ in range(4):
            stage.cluster.advance(0.03)
            stage.run(*FORMS[form])
            counts.append(stage.count())
            stage.cluster.advance(1.1)  # peers exchange the state of their pauses meanwhile
            assert stage.count() == counts[-1]
            stage.run("CLIENT UNPAUSE")
        assert counts == sorted(set(counts))


@pytest.mark.slow
@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("placement", PLACEMENTS)
def test_a_pause_is_not_confirmed_while_an_earlier_write_may_still_be_applied(placement, form):
    with staged(placement) as stage:
        hang_disks(stage, 12)
        stage.send_aside(INCREMENT)
        stage.cluster.advance(0.02)
        reply = stage.operator.pipeline(*FORMS[form])[-1]
        assert str(reply).startswith("TRYAGAIN" if form == "alone" else "closed")


def test_a_pause_lasts_for_its_whole_time_after_a_slow_drain():
    with staged("standalone") as stage:
        hang_disks(stage, 2)
        stage.send_aside(INCREMENT)
        stage.operator.send_all("CLIENT PAUSE 500 WRITE")
        stage.cluster.advance(0.01)
        stage.send_aside(INCREMENT)
        assert stage.operator.reply() == b"OK"
        stage.cluster.advance(0.4)
        assert stage.count() == 1
        stage.cluster.advance(0.2)
        assert stage.count() == 2


@pytest.mark.system
def test_the_last_save_has_every_acknowledged_write_of_clients_that_wait_for_room(tmp_path):
    with (
        ServerProcess(tmp_path, "--save-rdb-file", "yes") as server,
        Client(server.port) as operator,
    ):
        operator.call("SADD", "source", *[f"member:{number}" for number in range(30_000)])
        markers = {Client(server.port): [f"[{job}/{at}]" for at in range(200)] for job in range(8)}
        for client, keys in markers.items():
            client.send_all(
                *[each for key in keys for each in (f"SET {key} 1", "SUNIONSTORE copy source")]
            )
        first = next(iter(markers))
        assert first.replies(2) == [b"OK", 30_000]
        acknowledged = [markers[first].pop(0)]
        operator.send("SHUTDOWN", "SAVE")
        for client, keys in markers.items():
            with client:
                acknowledged += keys[: client.replies(2 * len(keys)).count(b"OK")]
        assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 0
    saved = (tmp_path / "dump.rdb").read_bytes()
    assert [key for key in acknowledged if key.encode() not in saved] == []


@pytest.mark.parametrize("placement", PLACEMENTS)
def test_unpause_does_not_end_the_pause_behind_it(placement):
    with staged(placement) as stage:
        stage.run("CLIENT UNPAUSE", PAUSE)
        stage.send_aside(INCREMENT)
        stage.cluster.advance(0.5)
        assert stage.count() == 0
        stage.run("CLIENT UNPAUSE")


@pytest.mark.parametrize("jump_ms", [-60_000, 60_000])
def test_a_jump_of_the_clock_does_not_change_the_length_of_a_pause(jump_ms):
    with staged("standalone") as stage:
        stage.run("CLIENT PAUSE 1000 WRITE")
        stage.machine.skew_ms += jump_ms
        stage.send_aside(INCREMENT)
        stage.cluster.advance(0.8)
        assert stage.count() == 0
        stage.cluster.advance(0.4)
        assert stage.count() == 1


def test_a_read_behind_a_pause_sees_the_writes_that_the_pause_has_awaited():
    """A read round that ends meanwhile began after the read had arrived, but is too old for it."""
    with staged("follower") as stage:
        cluster, leader = stage.cluster, stage.cluster.leader()
        [other] = [each for each in cluster.followers() if each is not stage.node]
        writer, reader = other.raw_client(), stage.node.raw_client()
        cluster.delay(other, leader, 0.04)
        stage.node.hang_disk(0.15)
        writer.send_all(INCREMENT)
        stage.operator.send_all("CLIENT PAUSE 2000 WRITE", READ)
        cluster.advance(0.003)
        reader.send_all(READ)
        assert stage.operator.replies(2) == [b"OK", b"1"]


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["all disks", "request", "reply"])
def test_a_pause_holds_or_is_refused_when_the_drain_of_a_peer_times_out(fault):
    """The peer's TRYAGAIN comes too late for the RPC, so the leader holds that peer's writes."""
    with staged("follower") as stage:
        cluster, leader = stage.cluster, stage.cluster.leader()
        [peer] = [each for each in cluster.followers() if each is not stage.node]
        writer = peer.raw_client()
        if fault == "all disks":
            hang_disks(stage, 4.5)
        else:
            cluster.stall(*((peer, leader) if fault == "request" else (leader, peer)), 4.5)
        writer.send_all(INCREMENT)
        cluster.advance(0.02)
        [reply] = stage.operator.pipeline(PAUSE)
        if not str(reply).startswith("TRYAGAIN"):
            assert reply == b"OK"
            assert fault != "all disks"
            count = stage.count()
            cluster.advance(6)
            assert stage.count() == count
