"""The memory of a server process whose clients send or request more than they should."""

import contextlib
import os
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis

from tests.harness.certificates import Authority
from tests.harness.client import Client
from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.server.node.tls import TlsServer

pytestmark = pytest.mark.system

PAGE = os.urandom(1_000_000)


@contextlib.contextmanager
def growing_at_most(server, megabytes):
    folder = Path(f"/proc/{server.process.pid}")

    def peak():
        return int((folder / "status").read_text().partition("VmHWM:")[2].split()[0]) >> 10

    (folder / "clear_refs").write_text("5")  # resets the peak
    before = peak()
    yield
    assert peak() - before <= megabytes


def info(server):
    with redis.Redis(port=server.port) as client:
        return client.info("everything")


def wait_for_unread_output(server):
    """Wait until the output stands still. How much of it the kernel has taken by then varies."""
    sizes = []

    def is_stalled():
        sizes.append(max(int(each["omem"]) for each in client.client_list()))
        return sizes[-1] > 0 and sizes[-20:] == [sizes[-1]] * 20

    with redis.Redis(port=server.port) as client:
        wait_until(is_stalled)


@contextlib.contextmanager
def serving(mode, directory, *options):
    if mode == "standalone":
        with ServerProcess(directory, *options) as server:
            yield server
    elif mode == "follower":
        with LocalReplicated(directory, *options) as group:
            yield group.followers()[0]
    else:
        with LocalCluster(directory, *options) as cluster:
            cluster.wait_settled()
            yield cluster.leader_of(b"t")


@pytest.mark.parametrize("mode", ["standalone", "follower", "cluster"])
def test_an_unread_pipeline_of_values_on_disk_takes_little_memory(tmp_path, mode):
    with serving(mode, tmp_path, "--cache-memory", "4mb") as server, Client(server.port) as client:
        for number in range(20):
            assert client.call("SET", f"{{t}}{number}", PAGE) == b"OK"
        for count, command in (500, "GET {t}%d"), (100, "GETRANGE {t}%d 0 -1"):
            with growing_at_most(server, 40):
                client.send_all(*[command % (at % 20) for at in range(count)], "SET {t}done 1")
                wait_for_unread_output(server)
                assert all(client.reply() == PAGE for _ in range(count))
                assert client.reply() == b"OK"


def test_reads_of_short_fields_do_not_lift_the_bound_on_unread_long_ones(server):
    with Client(server.port) as client:
        client.pipeline(*[["HSET", "short", str(at), PAGE[:100]] for at in range(3_000)])
        client.call("HSET", "long", "page", PAGE)
        assert client.pipeline(*["HGET short 7"] * 500) == [PAGE[:100]] * 500
        with growing_at_most(server, 40):
            client.send_all(*["HGET long page"] * 200)
            wait_for_unread_output(server)
            assert all(client.reply() == PAGE for _ in range(200))


def test_a_transaction_does_not_copy_the_values_that_it_returns(server):
    with Client(server.port) as client:
        client.call("SET", "page", PAGE)
        with growing_at_most(server, 30):
            replies = client.pipeline("MULTI", *["GET page"] * 80, "INCR n", "EXEC")
        assert replies[-1] == [PAGE] * 80 + [1]


@pytest.mark.parametrize("limit", ["1gb", "1mb"])
def test_a_client_may_send_everything_before_it_reads(tmp_path, limit):
    options = ("--client-query-buffer-limit", limit)
    with ServerProcess(tmp_path, *options) as server, Client(server.port) as client:
        client.call("SET", "page", PAGE)
        client.send_all(*["GET page"] * 40, *[["SET", "k", PAGE[:100_000]]] * 200)
        client.socket.shutdown(socket.SHUT_WR)
        assert client.replies(241) == [PAGE] * 40 + [b"OK"] * 200 + ["closed"]


def write_before_reading(client, reads):
    client.send_all(*reads)
    for _ in range(300):
        client.send("SET", "k", PAGE)
    assert client.replies(len(reads) + 300)[len(reads) :] == [b"OK"] * 300


@pytest.mark.parametrize(
    "first", [["GET page"] * 20, ["MGET" + " page" * 20], ["BLPOP none 2"], ["CLIENT PAUSE 2000"]]
)
def test_a_pipeline_beyond_the_memory_limit_finishes_whatever_it_begins_with(tmp_path, first):
    with (
        ServerProcess(tmp_path, "--memory-limit", "256mb") as server,
        Client(server.port) as client,
    ):
        client.call("SET", "page", PAGE)
        with growing_at_most(server, 120):
            write_before_reading(client, first)


def test_parallel_loaders_are_slowed_down_and_not_evicted(tmp_path):
    def load(_):
        with Client(server.port) as client:
            return client.pipeline(*[["SET", "k", PAGE[:10_000]]] * 600) == [b"OK"] * 600

    with (
        ServerProcess(tmp_path, "--memory-limit", "160mb") as server,
        ThreadPoolExecutor(40) as pool,
        growing_at_most(server, 100),
    ):
        assert all(pool.map(load, range(40)))


def test_the_default_budget_evicts_only_a_transaction_that_does_not_fit(tmp_path):
    with (
        ServerProcess(tmp_path, "--memory-limit", "256mb") as server,
        Client(server.port) as client,
        growing_at_most(server, 200),
    ):
        assert client.pipeline("MULTI", *["INCR n"] * 320_000, "EXEC")[-1][-1] == 320_000
        with pytest.raises(ConnectionError):
            write_before_reading(client, ["MULTI"])
        assert info(server)["evicted_clients"] == 1


def test_a_short_pipeline_runs_whole_and_a_long_one_ends_when_its_client_closes(server):
    with Client(server.port) as short, Client(server.port) as long, Client(server.port) as other:
        other.call("SET", "page", PAGE)
        long.send_all(*["GET page"] * 500, "INCR n")
        wait_for_unread_output(server)
        short.send_all(*["GET page"] * 31, "INCR n")
        wait_until(lambda: other.call("GET", "n") == b"1")
        long.close()
        wait_until(lambda: other.call("GET", "n") == b"2")
        assert info(server)["connected_clients"] == 3


@pytest.mark.parametrize(
    "options", [("--client-output-buffer-limit", "normal 20mb 0 0"), ("--timeout", "1")]
)
def test_a_client_that_has_stopped_reading_is_closed(tmp_path, options):
    with ServerProcess(tmp_path, *options) as server, Client(server.port) as client:
        client.call("SET", "page", PAGE)
        with growing_at_most(server, 40):
            client.send_all(*["GET page"] * 500)
            wait_until(lambda: info(server)["connected_clients"] == 1)


def test_an_unread_streamed_reply_counts_for_eviction(tmp_path):
    options = ("--maxmemory-clients", "16mb")
    with ServerProcess(tmp_path, *options) as server, Client(server.port) as client:
        client.call("SET", "page", PAGE)
        client.send("MGET", *["page"] * 100)
        wait_until(lambda: info(server)["evicted_clients"] == 1)


def test_a_client_that_neither_logs_in_nor_reads_is_closed(tmp_path):
    path = tmp_path / "s"
    with ServerProcess(tmp_path / "data", "--unixsocket", str(path)), Client(path) as admin:
        admin.call("CONFIG", "SET", "requirepass", "sesame")
        admin.call("AUTH", "sesame")
        with Client(path) as client:
            with contextlib.suppress(ConnectionError):
                client.send_bytes(b"HELLO\r\n" * 3_000)
            wait_until(lambda: b"output_buffer_limit_disconnections:1" in admin.call("INFO"))


def test_stuck_subscribers_share_one_budget(tmp_path):
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(ServerProcess(tmp_path, "--maxmemory-clients", "16mb"))
        publisher, *subscribers = [stack.enter_context(Client(server.port)) for _ in range(21)]
        for subscriber in subscribers:
            subscriber.call("SUBSCRIBE", "events")
        with growing_at_most(server, 40):
            for _ in range(70):
                publisher.pipeline(*[["PUBLISH", "events", PAGE[:10_000]]] * 20)
        assert 15 <= info(server)["evicted_clients"] < 20


def test_idle_tls_connections_keep_no_large_buffers(tmp_path):
    authority = Authority(tmp_path)
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(
            TlsServer(tmp_path / "data", authority=authority, own=authority.issue("server"))
        )
        context = ssl.create_default_context(cafile=authority.cert)
        context.load_cert_chain(server.client.cert, server.client.key)
        with growing_at_most(server, 20):
            for _ in range(40):
                plain = socket.create_connection(("127.0.0.1", server.tls_port))
                plain.settimeout(WAIT_TIMEOUT_SECONDS)
                client = Client(context.wrap_socket(plain, server_hostname="localhost"))
                assert stack.enter_context(client).call("ECHO", PAGE) == PAGE


def test_oversized_arguments_are_refused_before_they_are_logged(server):
    numbers = b"[%b1]" % (b"1234567, " * 4_300_000)
    with Client(server.port) as client:
        client.call("SET", "ready", "1")
        before = info(server)["commit_index"]
        with growing_at_most(server, 170):
            assert "32 MiB" in str(client.call("JSON.SET", "k", "$", numbers))
        assert "32 KiB" in str(client.call("JSON.DEL", "k", b"a" * 5_000_000))
        for words in ["FUNCTION", "LOAD"], ["SCRIPT", "LOAD"]:
            assert "at most 4 MiB" in str(client.call(*words, b" " * 5_000_000))
        assert info(server)["commit_index"] == before
        assert client.call("JSON.SET", "k", "$", b"[1%b]" % (b" " * 34_000_000)) == b"OK"
