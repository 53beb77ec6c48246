"""However a consumer of `redeliver-keys` closes, no job is lost or doubled."""

import contextlib
import socket
import ssl
from collections.abc import Callable, Iterator
from itertools import product

import pytest

from tests.harness.certificates import Authority
from tests.harness.client import Client
from tests.harness.local_cluster import LocalNode, reset
from tests.harness.local_replicated import LocalReplicated
from tests.harness.ports import listening_port
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

pytestmark = pytest.mark.system

KEY = b"queue:mail"
JOBS = [b"%d" % number for number in range(20)]
LARGE_JOB = bytes(range(256)) * (48 << 10)  # 12 MiB: more than the kernel buffers


@pytest.fixture(scope="module")
def group(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalReplicated]:
    folder = tmp_path_factory.mktemp("closing")
    own = Authority(folder).issue("server")
    tls = "--tls-cert-file", own.cert, "--tls-key-file", own.key, "--tls-auth-clients", "no"
    group = LocalReplicated(folder, *tls)
    for node in group.nodes:
        node.options += "--tls-port", str(listening_port()), "--unixsocket", f"{node.directory}.s"
    with group:
        yield group
        assert group.errors_logged() == []


@pytest.fixture(params=["leader", "follower"])
def node(request: pytest.FixtureRequest, group: LocalReplicated) -> LocalNode:
    node = group.leader() if request.param == "leader" else group.followers()[0]
    assert node.call("FLUSHALL") == b"OK"
    return node


@pytest.fixture(params=["TCP", "TLS", "Unix"])
def connect(request: pytest.FixtureRequest, node: LocalNode) -> Callable[[], Client]:
    tls_port = int(node.call("CONFIG", "GET", "tls-port")[1])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(node.directory.with_name("ca.crt"))

    def with_tls() -> Client:
        plain = socket.create_connection(("127.0.0.1", tls_port), WAIT_TIMEOUT_SECONDS)
        return Client(context.wrap_socket(plain, server_hostname="localhost"))

    return {
        "TCP": node.raw_client,
        "TLS": with_tls,
        "Unix": lambda: Client(node.directory.with_suffix(".s")),
    }[request.param]


def half_close(client: Client) -> None:
    socket.socket.shutdown(client.socket, socket.SHUT_WR)  # `SSLSocket` would stop decrypting


def remaining(node: LocalNode) -> list[bytes]:
    """Return the list, once every delivery is confirmed or returned."""
    node.call("INCR", "barrier")  # is applied after the earlier pops
    wait_until(lambda: node.info("stats")["redelivery_unconfirmed"] == "0")
    return list(node.call("LRANGE", KEY, "0", "-1"))


def test_no_kind_of_close_after_the_reply_doubles_a_job(node, connect):
    """A connection's first pop is confirmed at its close, and a later one only after a while."""
    endings = ["early half-close", "half-close", "reset", "close"]
    for ending, pops in product(endings, [1, 2] * 5):
        jobs = [f"{ending} {number}".encode() for number in range(pops)]
        node.call("LPUSH", KEY, *jobs)
        with connect() as client:
            for job in jobs:
                client.send("BRPOP", KEY, "1")
                if ending == "early half-close" and job is jobs[-1]:
                    half_close(client)
                assert client.reply() == [KEY, job]
            if ending == "half-close":
                half_close(client)
                # At the server's EOF, OpenSSL may try to send an alert.
                with contextlib.suppress(BrokenPipeError):
                    assert client.reply() == "closed"
            elif ending == "reset":
                reset(client.socket)
    assert remaining(node) == []


@pytest.mark.parametrize("connect", ["Unix"], indirect=True)
def test_a_reply_that_is_read_while_the_node_checks_its_receipt_is_not_doubled(node, connect):
    """A Unix socket acknowledges by the read itself, which races with the node's check."""
    jobs = [b"%d" % number for number in range(500)]
    node.call("LPUSH", KEY, *jobs)
    for job in jobs:
        with connect() as client:
            client.send("BRPOP", KEY, "1")
            half_close(client)
            assert client.reply() == [KEY, job]
    assert remaining(node) == []


@pytest.mark.parametrize("close", [socket.socket.close, reset], ids=["close", "reset"])
@pytest.mark.parametrize("is_empty", [False, True], ids=["backlog", "empty"])
def test_a_close_before_the_reply_loses_no_job(node, connect, close, is_empty):
    if not is_empty:
        node.call("LPUSH", KEY, *JOBS)
    clients = [connect() for _ in JOBS]
    assert [client.call("PING") for client in clients] == [b"PONG"] * len(JOBS)
    node.pause()  # otherwise the reply may overtake the close
    try:
        for client in clients:
            client.send("BRPOP", KEY, "0")
            close(client.socket)
    finally:
        node.resume()
    if is_empty:
        node.call("LPUSH", KEY, *JOBS)
    wait_until(lambda: node.info("clients")["connected_clients"] == "1")
    assert sorted(remaining(node)) == sorted(JOBS)


@pytest.mark.parametrize("close", [socket.socket.close, reset], ids=["close", "reset"])
def test_a_close_in_the_middle_of_the_reply_loses_no_job(node, connect, close):
    node.call("LPUSH", KEY, LARGE_JOB)
    client = connect()
    client.send("BRPOP", KEY, "0")
    assert client.socket.recv(1) == b"*"
    close(client.socket)
    assert remaining(node) == [LARGE_JOB]


def test_a_slow_reader_gets_a_large_job_once(node, connect):
    node.call("LPUSH", KEY, LARGE_JOB)
    with connect() as client:
        client.send("BRPOP", KEY, "0")
        wait_until(lambda: node.call("LLEN", KEY) == 0)
        assert node.call("BRPOP", KEY, "1") is None  # while the first consumer reads nothing
        assert client.reply() == [KEY, LARGE_JOB]
    assert remaining(node) == []
