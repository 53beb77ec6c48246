"""A busy server accepts connections slowly, but serves them. `bench/overload` has the rates."""

import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from bench.overload.retry_storm import measure_capacity, timely_share
from respkv.cli.probe import probe
from tests.harness.client import Client
from tests.harness.local_cluster import reset
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system


@pytest.mark.parametrize("logs_in", [False, True])
def test_a_patient_client_is_served_after_a_retry_storm(tmp_path, logs_in):
    with ServerProcess(tmp_path) as server, Client(server.port) as patient:
        capacity = max(measure_capacity([server.port], 0.5), 1)
        timely_share([server.port], capacity, timeouts=5, logs_in=logs_in, timeout_seconds=0.1)
        assert patient.call("SET", "after", "1") == b"OK"


def test_a_pool_connects_quickly_while_writers_wait_if_nobody_gives_up(tmp_path):
    script = "for i = 1, 2e6 do end return redis.call('INCR', KEYS[1])"
    with ServerProcess(tmp_path) as server, ExitStack() as stack:
        operator, *writers = [stack.enter_context(Client(server.port)) for _ in range(17)]
        is_done = threading.Event()

        def write(client):
            while not is_done.is_set():
                client.call("EVAL", script, "1", "scripts")

        threads = stack.enter_context(ThreadPoolExecutor(len(writers)))
        stack.callback(is_done.set)
        threads.map(write, writers)
        wait_until(lambda: b"admission_waiting_clients:0" not in operator.call("INFO", "respkv"))
        pool = [stack.enter_context(Client(server.port)) for _ in range(200)]
        for client in pool:
            client.send("GET", "scripts")
        seen = [int(client.reply() or 0) for client in pool]
        assert max(seen) - min(seen) < 2 * len(pool)


def test_a_busy_server_passes_its_probe_and_runs_the_writes_in_its_listen_queue(tmp_path, capsys):
    with ServerProcess(tmp_path, "--busy-reply-threshold", "0") as server, ExitStack() as stack:
        operator, script = [stack.enter_context(Client(server.port)) for _ in range(2)]
        script.send("EVAL", "while true do end", "0")
        sent = 0

        def is_reported_busy():
            nonlocal sent
            for _ in range(100):
                with Client(server.port) as client:
                    client.send("INCR", "n")
                sent += 1
            assert probe("healthcheck", ["--live", "--port", str(server.port)]) == 0
            return "new connections wait" in capsys.readouterr().out

        wait_until(is_reported_busy)
        server.process.send_signal(signal.SIGSTOP)
        assert probe("healthcheck", ["--live", "--port", str(server.port), "--timeout", "0.2"]) == 1
        server.process.send_signal(signal.SIGCONT)
        assert operator.call("SCRIPT", "KILL") == b"OK"
        wait_until(lambda: operator.call("GET", "n") == b"%d" % sent)


def test_a_write_runs_if_its_connection_is_reset_before_it_is_accepted(tmp_path):
    with ServerProcess(tmp_path) as server, Client(server.port) as reader:
        server.process.send_signal(signal.SIGSTOP)
        writer = Client(server.port)
        writer.send("INCR", "n")
        reset(writer.socket)
        server.process.send_signal(signal.SIGCONT)
        wait_until(lambda: reader.call("GET", "n") == b"1")
