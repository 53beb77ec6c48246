"""Clients offer twice the capacity, time out, close and retry."""

import signal
import socket
import time
from contextlib import ExitStack

import pytest

from bench.overload.retry_storm import TIMEOUT_REQUESTS, measure_capacity, timely_share
from respkv.cluster.info_parser import parse_info
from tests.harness.client import Client
from tests.harness.local_cluster import reset
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system

# A few of these keep the queue active for a second.
SLOW = ["EVAL", "for _ = 1, 3e6 do end return redis.call('INCR', 'n')", "0"]


@pytest.mark.parametrize("logs_in", [False, True])
def test_replies_still_come_in_time_and_no_backlog_remains(tmp_path, logs_in):
    with ServerProcess(tmp_path) as server, Client(server.port) as patient:
        capacity = measure_capacity([server.port], 2)
        assert timely_share([server.port], capacity, timeouts=6, logs_in=logs_in) > 0.2
        began = time.monotonic()
        assert patient.call("SET", "after", "1") == b"OK"
        assert time.monotonic() - began < TIMEOUT_REQUESTS / capacity


def test_new_connections_follow_the_rules_of_the_queue(tmp_path):
    with ServerProcess(tmp_path, "--busy-reply-threshold", "0") as server, ExitStack() as stack:

        def send(*argv):
            client = stack.enter_context(Client(server.port))
            client.send(*argv)
            return client

        def figure(name):
            return int(parse_info(operator.call("INFO", "respkv").decode())[name])

        def let_all_wait():
            before = figure("admission_longest_wait_ms")
            wait_until(lambda: figure("admission_longest_wait_ms") > before + 300)

        operator = stack.enter_context(Client(server.port))
        script = send("EVAL", "while true do end", "0")
        wait_until(lambda: send("INCR", "patient") and figure("admission_waiting_clients") > 16)
        first = send("INCR", "abandoned")
        let_all_wait()
        first.close()
        wait_until(lambda: figure("admissions_abandoned") == 1)
        hasty = [send("INCR", "abandoned") for _ in range(200)]
        send("RPUSH", "order", "at-once").close()
        patient = send("RPUSH", "order", "later")
        assert send("ECHO", "probe").reply() == b"probe"
        let_all_wait()
        for client in hasty:
            client.close()
        wait_until(lambda: figure("admissions_abandoned") == 201)
        assert operator.call("SCRIPT", "KILL") == b"OK"
        script.reply()
        assert patient.reply() == 2
        assert operator.call("GET", "abandoned") is None


def test_a_write_runs_if_its_connection_is_reset_before_it_is_accepted(tmp_path):
    with ServerProcess(tmp_path) as server, Client(server.port) as reader:
        server.process.send_signal(signal.SIGSTOP)
        writer = Client(server.port)
        writer.send("INCR", "n")
        reset(writer.socket)
        server.process.send_signal(signal.SIGCONT)
        wait_until(lambda: reader.call("GET", "n") == b"1")


def test_a_connection_that_closed_before_it_was_accepted_keeps_its_place(tmp_path):
    with ServerProcess(tmp_path) as server, Client(server.port) as later:
        later.pipeline(*[SLOW] * 8)
        later.call("INCR", "n")
        with Client(server.port) as other:  # epoll reports the socket that was last read first
            other.call("PING")
        server.process.send_signal(signal.SIGSTOP)
        with Client(server.port) as first:
            first.send("RPUSH", "order", "first")
        later.send("RPUSH", "order", "later")
        server.process.send_signal(signal.SIGCONT)
        assert later.reply() == 2


def test_a_write_keeps_its_place_if_its_close_is_behind_much_input(tmp_path):
    with ServerProcess(tmp_path) as server, Client(server.port) as later:
        first = Client(server.port)
        first.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)
        later.pipeline(*[SLOW] * 8)
        first.call("INCR", "n")
        server.process.send_signal(signal.SIGSTOP)
        for _ in range(15):
            first.send("SET", "filler", "x" * 20_000)
        first.send("RPUSH", "order", "first")
        first.socket.shutdown(socket.SHUT_WR)
        later.send("RPUSH", "order", "later")
        server.process.send_signal(signal.SIGCONT)
        with first:
            assert later.reply() == 2
