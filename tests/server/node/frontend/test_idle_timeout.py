"""`timeout` closes the clients that are idle, and not those that wait for a reply."""

import time

import pytest

from tests.harness.client import Client
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedServer
from tests.harness.wait import wait_until

JOB = b"x" * 20_000
TAKE = ["EVAL", "redis.call('INCR', 'done') return redis.call('GET', 'job')", "0"]


@pytest.mark.parametrize("command", ["SAVE", "SET key other"])
def test_a_client_that_waits_for_a_slow_disk_is_not_idle(command):
    with SimulatedServer("--timeout", "1") as cluster:
        node = cluster.leader()
        with node.raw_client() as client:
            assert client.call("SET", "key", "value") == b"OK"
            node.hang_disk(4)
            assert client.call(*command.split()) == b"OK"
            cluster.advance(3)
            assert client.reply() == "closed"


@pytest.fixture
def server(tmp_path):
    with ServerProcess(tmp_path / "data", "--timeout", "1") as server:
        with Client(server.port) as client:
            client.pipeline(["SET", "job", JOB], ["SET", "huge", JOB * 1000])
        yield server


@pytest.mark.system
@pytest.mark.parametrize(
    "requests",
    [
        [TAKE] * 800,
        ["GET job", "INCR done"] * 800,
        ["GET job"] * 800,
        ["GET huge"] * 40,
        [["EVAL", "return redis.call('GETRANGE', 'huge', 0, 200000)", "0"]] * 200,
    ],
    ids=["scripts", "mixed", "reads", "streamed", "streamed scripts"],
)
def test_the_received_requests_of_a_client_that_reads_nothing_run(server, requests):
    with Client(server.port) as producer:
        producer.send_all(*requests, "SET last 1")
        server.wait(lambda: "the idle timeout" in server.log_text())
        wait_until(lambda: server.ask(b"EXISTS last") == b":1\r\n")
    writes = requests.count(TAKE) + requests.count("INCR done")
    assert server.ask(b"INCRBY done 0") == b":%d\r\n" % writes


@pytest.mark.system
def test_a_worker_whose_progress_only_the_kernel_sees_gets_every_job(server):
    with Client(server.port) as worker:
        worker.send_all(*[TAKE] * 800)
        for _ in range(100):
            assert worker.reply() == JOB
            time.sleep(0.05)  # its work
        assert worker.replies(700) == [JOB] * 700


@pytest.mark.system
def test_replies_that_exceed_the_clients_budget_drop_no_request(server):
    server.ask(b"CONFIG SET maxmemory-clients 32mb")
    with Client(server.port) as producer:
        producer.send_all(*[TAKE] * 3000)
        wait_until(lambda: server.ask(b"INCRBY done 0") == b":3000\r\n")
