"""A busy server accepts connections slowly, but serves them. `bench/overload` has the rates."""

import re
import selectors
import signal
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import pytest

from respkv.cli.probe import probe
from respkv.data.wire.run import encode_command
from tests.harness.client import Client
from tests.harness.local_cluster import reset
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

pytestmark = pytest.mark.system

SLOW_SCRIPT = [b"EVAL", b"for i = 1, 2e6 do end return redis.call('INCR', KEYS[1])", b"1", b"count"]
BEFORE_SECOND_SYN_SECONDS = 0.9


@contextmanager
def repeating(server, request, pipeline=1):
    """Keep 16 clients repeating a request."""
    with ExitStack() as stack:
        clients = [stack.enter_context(Client(server.port)) for _ in range(16)]
        is_done = threading.Event()

        def repeat(client):
            while not is_done.is_set():
                client.socket.sendall(encode_command(request) * pipeline)
                for _ in range(pipeline):
                    client.reply()

        threads = stack.enter_context(ThreadPoolExecutor(len(clients)))
        stack.callback(is_done.set)
        threads.map(repeat, clients)
        yield


@contextmanager
def writers_waiting(server, request, pipeline=1):
    with Client(server.port) as operator, repeating(server, request, pipeline):
        wait_until(lambda: b"admission_waiting_clients:0" not in operator.call("INFO", "respkv"))
        yield operator


def counts_seen(server, clients, half_close=False):
    """Fill the listen queue with readers of the writers' count. Those accepted together see one."""
    with ExitStack() as stack:
        server.process.send_signal(signal.SIGSTOP)
        try:
            readers = [stack.enter_context(Client(server.port)) for _ in range(clients)]
            for reader in readers:
                reader.send("GET", "count")
                if half_close:
                    reader.socket.shutdown(socket.SHUT_WR)
        finally:
            server.process.send_signal(signal.SIGCONT)
        return {int(reader.reply() or 0) for reader in readers}


def test_a_pool_connects_quickly_while_writers_wait_if_nobody_gives_up(tmp_path):
    with ServerProcess(tmp_path) as server, writers_waiting(server, SLOW_SCRIPT):
        seen = counts_seen(server, 200)
        assert max(seen) - min(seen) < 2 * 200


@pytest.mark.parametrize("closes", [False, True])
@pytest.mark.parametrize("write", ["SET new 1", ["EVAL", "return redis.call('DEL', 'new')", "0"]])
def test_a_burst_of_writers_connects_in_full_groups_beside_slow_ones(tmp_path, write, closes):
    with ServerProcess(tmp_path) as server, ExitStack() as stack:
        operator = stack.enter_context(writers_waiting(server, SLOW_SCRIPT))
        before = int(operator.call("GET", "count") or 0)
        server.process.send_signal(signal.SIGSTOP)
        try:
            for _ in range(400):
                client = stack.enter_context(Client(server.port))
                client.send_all(write)
                if closes:
                    client.socket.shutdown(socket.SHUT_WR)
            last = stack.enter_context(Client(server.port))
        finally:
            server.process.send_signal(signal.SIGCONT)
        assert int(last.call("GET", "count")) - before < 200


class Pool:
    """Opens a connection for each slow script that is answered, as at twice the capacity.

    A new client sends `request`, again and again unless it `closes`.
    """

    def __init__(self, server, stack, login, request, closes=False):
        self._server, self._stack = server, stack
        self._selector = stack.enter_context(selectors.DefaultSelector())
        self._requests = login or request, None if closes else request
        self.operator = stack.enter_context(Client(server.port))
        self.scripts = 0
        for _ in range(4):
            self._connect(SLOW_SCRIPT, SLOW_SCRIPT)

    def run(self, scripts, grows=True):
        """Keep the clients busy until so many slow scripts have been answered in all."""
        while self.scripts < scripts:
            ready = self._selector.select(WAIT_TIMEOUT_SECONDS)
            assert ready
            for key, _ in ready:
                client, later = key.data
                if isinstance(client.reply(), int):
                    self.scripts += 1
                    if grows:
                        self._connect(*self._requests)
                if later is None:
                    self._selector.unregister(client.socket)
                    client.close()
                else:
                    client.send_all(later)

    def accepted(self):
        stats = self.operator.call("INFO", "stats")
        return int(re.findall(rb"connections_received:(\d+)", stats)[0])

    def _connect(self, first, later):
        client = self._stack.enter_context(Client(self._server.port, BEFORE_SECOND_SYN_SECONDS))
        client.socket.settimeout(WAIT_TIMEOUT_SECONDS)
        client.send_all(first)
        self._selector.register(client.socket, selectors.EVENT_READ, (client, later))


def accepted_of_influx(server, login, request, closes=False):
    """Return how many of 200 new clients of a `Pool` get in while they arrive."""
    with ExitStack() as stack:
        pool = Pool(server, stack, login, request, closes)
        pool.run(200)
        return pool.accepted()


@pytest.mark.parametrize("login", [None, "AUTH default any"])
def test_busy_workers_get_in_once_the_last_of_them_has_arrived(tmp_path, login):
    with ServerProcess(tmp_path) as server, ExitStack() as stack:
        pool = Pool(server, stack, login, SLOW_SCRIPT)
        pool.run(120)
        pool.run(300, grows=False)
        assert pool.accepted() > 120


def test_one_impatient_client_does_not_shorten_the_listen_queue_of_busy_workers(tmp_path):
    with ServerProcess(tmp_path) as server, ExitStack() as stack:
        impatient = stack.enter_context(Client(server.port))
        pool = Pool(server, stack, None, SLOW_SCRIPT)
        pool.run(60)
        impatient.send_all(SLOW_SCRIPT)
        reset(impatient.socket)
        pool.run(150)  # each connection is established at the first attempt
        assert pool.accepted() < 120


@pytest.mark.parametrize("login", [None, "AUTH default any"])
def test_new_clients_that_repeat_costly_writes_get_in_slowly(tmp_path, login):
    with ServerProcess(tmp_path) as server:
        assert accepted_of_influx(server, login, SLOW_SCRIPT) < 120


@pytest.mark.parametrize("request_", ["SET new 1", "GET count"])
def test_new_clients_that_repeat_other_commands_get_in_at_once(tmp_path, request_):
    with ServerProcess(tmp_path) as server:
        assert accepted_of_influx(server, "AUTH default any", request_) > 160


def test_clients_with_a_connection_for_each_costly_write_get_in_at_once(tmp_path):
    request = [b"EVAL", b"for i = 1, 1e6 do end return 'done'", b"1", b"new"]
    with ServerProcess(tmp_path) as server:
        assert accepted_of_influx(server, None, request, closes=True) > 160


def test_a_pool_connects_in_large_groups_during_a_bulk_load(tmp_path):
    with ServerProcess(tmp_path) as server, writers_waiting(server, [b"INCR", b"count"], 5_000):
        assert len(counts_seen(server, 500)) < 500 / 10


def test_a_pool_connects_in_large_groups_while_slow_reads_make_the_turns_long(tmp_path):
    with ServerProcess(tmp_path) as server, ExitStack() as stack:
        with Client(server.port) as writer:
            writer.call("RPUSH", "list", *["item"] * 100_000)
        stack.enter_context(repeating(server, [b"LPOS", b"list", b"absent"], 4))
        pool = [stack.enter_context(Client(server.port)) for _ in range(200)]
        for client in pool:
            client.send("INFO", "commandstats")
        seen = {tuple(re.findall(rb"lpos:calls=\d+", client.reply())) for client in pool}
        assert len(seen) < 200 / 10


def test_readers_that_closed_in_the_listen_queue_make_room_for_those_behind_them(tmp_path):
    with ServerProcess(tmp_path) as server, writers_waiting(server, SLOW_SCRIPT):
        assert len(counts_seen(server, 500, half_close=True)) < 500 / 25


def test_idle_workers_that_close_make_room_for_their_successors(tmp_path):
    with ServerProcess(tmp_path) as server, ExitStack() as stack:
        workers = [stack.enter_context(Client(server.port)) for _ in range(120)]
        for worker in workers:
            worker.send("BRPOP", "jobs", "0")
        with writers_waiting(server, SLOW_SCRIPT) as operator:
            wait_until(lambda: b"\nblocked_clients:120" in operator.call("INFO", "clients"))
            stack.close()
            wait_until(lambda: b"\nblocked_clients:0" in operator.call("INFO", "clients"))
            assert len(counts_seen(server, 120)) < 120 / 10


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
