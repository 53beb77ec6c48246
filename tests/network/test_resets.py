"""Connections that are reset as soon as they are made, as those of a process that is killed."""

import asyncio
import signal
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import uvloop

from respkv.cluster.bootstrap import FormingNode
from respkv.config import Config
from respkv.log.filesystem import RealFileSystem
from respkv.network.peer.tls import PeerTls
from respkv.node.cluster.bootstrap import form
from respkv.node.multiraft.cluster_file import Membership
from tests.conftest import ServerProcess
from tests.harness.http_server import HttpServer
from tests.harness.local_cluster import reset
from tests.harness.ports import listening_port
from tests.harness.wait import PATIENCE_SECONDS

pytestmark = pytest.mark.system

ELSEWHERE = "127.0.0.5"  # to a node; `respkv http` takes all of 127.0.0.0/8 for this machine


@contextmanager
def suspended(server: ServerProcess | HttpServer) -> Iterator[None]:
    server.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        server.process.send_signal(signal.SIGCONT)


def send_and_reset(server: ServerProcess | HttpServer, port: int, request: bytes) -> None:
    """Be gone before the server accepts: it can read the request, and not who has sent it."""
    with suspended(server):
        connection = socket.create_connection(("127.0.0.1", port), PATIENCE_SECONDS, (ELSEWHERE, 0))
        connection.sendall(request)
        reset(connection)


@pytest.mark.parametrize(("is_protected", "kept"), [("yes", b":0\r\n"), ("no", b":1\r\n")])
def test_protected_mode_refuses_a_client_whose_address_is_gone(
    tmp_path: Path, is_protected: str, kept: bytes
) -> None:
    with ServerProcess(tmp_path / "data", "--protected-mode", is_protected) as server:
        send_and_reset(server, server.port, b"SET k v\r\n")
        assert server.ask(b"SET later v") == b"+OK\r\n"
        assert server.ask(b"EXISTS k") == kept


def test_such_a_client_may_not_do_what_only_local_ones_may(tmp_path: Path) -> None:
    options = ("--protected-mode", "no", "--enable-debug-command", "local")
    with ServerProcess(tmp_path / "data", *options) as server:
        send_and_reset(server, server.port, b"DEBUG POPULATE 3\r\n")
        assert server.ask(b"SET later v") == b"+OK\r\n"
        assert server.ask(b"DBSIZE") == b":1\r\n"


def test_nor_does_protected_mode_serve_it_over_http(server: ServerProcess) -> None:
    assert server.ask(b"SET k v") == server.ask(b"SET later v") == b"+OK\r\n"
    with HttpServer(server.port) as http:
        send_and_reset(http, http.port, b"DELETE /kv/k HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
        assert http.ask("/command", "POST", ["DEL", "later"]) == (200, {"result": 1})
    assert server.ask(b"EXISTS k") == b":1\r\n"


def test_the_port_for_clients_of_sentinel_logs_no_error_for_it(tmp_path: Path) -> None:
    port = listening_port()
    with ServerProcess(tmp_path / "data", "--sentinel-port", str(port)) as server:
        send_and_reset(server, port, b"PING\r\n")
        assert server.ask(b"SET later v") == b"+OK\r\n"
    assert "Traceback" not in server.log.read_text()


@pytest.mark.parametrize("turns", range(6))
def test_a_node_asks_again_when_a_peer_dies_as_it_is_asked(tmp_path: Path, turns: int) -> None:
    """The reset comes so many turns after the peer has accepted."""

    async def die_twice(listener: socket.socket) -> None:
        for _ in range(2):
            while True:
                try:
                    connection, _ = listener.accept()
                    break
                except BlockingIOError:
                    await asyncio.sleep(0)
            for _ in range(turns):
                await asyncio.sleep(0)
            reset(connection)

    async def run(listener: socket.socket) -> None:
        config = Config()
        config.set("cluster-peers", f"127.0.0.1:{listener.getsockname()[1]}", "the test")
        node = FormingNode(Membership(RealFileSystem(), str(tmp_path)), config)
        forming = asyncio.create_task(form(node, PeerTls()))
        dying = asyncio.create_task(die_twice(listener))
        ended, _ = await asyncio.wait(
            (forming, dying), timeout=PATIENCE_SECONDS, return_when=asyncio.FIRST_COMPLETED
        )
        assert ended == {dying}

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        uvloop.run(run(listener))
