"""Connections that are reset right after connecting, as when the client process is killed."""

import asyncio
import signal
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import uvloop

from respkv.base.config import Config
from respkv.data.log.filesystem import RealFileSystem
from respkv.replication.cluster.bootstrap import Bootstrapper
from respkv.server.member.membership.bootstrap import run_bootstrap
from respkv.server.member.multiraft.cluster_file import Membership
from respkv.server.network.peer.tls import PeerTls
from respkv.server.network.socket_state import is_broken
from respkv.server.node.stats.readiness import Readiness
from respkv.server.runtime.alarms import Alarms
from tests.harness.http_server import HttpServer
from tests.harness.local_cluster import reset
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS

pytestmark = pytest.mark.system

REMOTE = "127.0.0.5"  # remote for a node; `respkv http` treats all of 127.0.0.0/8 as local


@contextmanager
def suspended(server: ServerProcess | HttpServer) -> Iterator[None]:
    server.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        server.process.send_signal(signal.SIGCONT)


def send_and_reset(server: ServerProcess | HttpServer, port: int, request: bytes) -> None:
    """Reset before the server accepts, so that it can read the request but not the peer address."""
    with suspended(server):
        connection = socket.create_connection(
            ("127.0.0.1", port), WAIT_TIMEOUT_SECONDS, (REMOTE, 0)
        )
        connection.sendall(request)
        reset(connection)


@pytest.mark.parametrize(("is_protected", "expected"), [("yes", b":0\r\n"), ("no", b":1\r\n")])
def test_protected_mode_refuses_a_client_with_an_unknown_address(
    tmp_path: Path, is_protected: str, expected: bytes
) -> None:
    with ServerProcess(tmp_path / "data", "--protected-mode", is_protected) as server:
        send_and_reset(server, server.port, b"SET k v\r\n")
        assert server.ask(b"SET later v") == b"+OK\r\n"
        assert server.ask(b"EXISTS k") == expected


def test_client_with_an_unknown_address_cannot_run_local_only_commands(tmp_path: Path) -> None:
    options = ("--protected-mode", "no", "--enable-debug-command", "local")
    with ServerProcess(tmp_path / "data", *options) as server:
        send_and_reset(server, server.port, b"DEBUG POPULATE 3\r\n")
        assert server.ask(b"SET later v") == b"+OK\r\n"
        assert server.ask(b"DBSIZE") == b":1\r\n"


def test_protected_mode_refuses_an_http_client_with_an_unknown_address(
    server: ServerProcess,
) -> None:
    assert server.ask(b"SET k v") == server.ask(b"SET later v") == b"+OK\r\n"
    with HttpServer(server.port) as http:
        send_and_reset(http, http.port, b"DELETE /kv/k HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
        assert http.ask("/command", "POST", ["DEL", "later"]) == (200, {"result": 1})
    assert server.ask(b"EXISTS k") == b":1\r\n"


def test_a_reset_after_eof_is_seen_by_every_caller() -> None:
    async def run(listener: socket.socket) -> None:
        socket.create_connection(listener.getsockname()).close()
        reader, writer = await asyncio.open_connection(sock=listener.accept()[0])
        assert await reader.read() == b""
        assert not is_broken(writer.transport)
        writer.write(b"reply")
        while not is_broken(writer.transport):
            await asyncio.sleep(0)
        assert is_broken(writer.transport)
        writer.close()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        uvloop.run(asyncio.wait_for(run(listener), WAIT_TIMEOUT_SECONDS))


def test_sentinel_port_logs_no_error_for_a_reset_connection(tmp_path: Path) -> None:
    port = listening_port()
    with ServerProcess(tmp_path / "data", "--sentinel-port", str(port)) as server:
        send_and_reset(server, port, b"PING\r\n")
        assert server.ask(b"SET later v") == b"+OK\r\n"
    assert "Traceback" not in server.log.read_text()


@pytest.mark.parametrize("turns", range(6))
def test_bootstrap_retries_when_a_peer_resets_the_connection(tmp_path: Path, turns: int) -> None:
    """The peer resets the connection `turns` turns after accepting it."""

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
        node = Bootstrapper(Membership(RealFileSystem(), str(tmp_path)), config)
        bootstrapping = asyncio.create_task(
            run_bootstrap(node, config, PeerTls(), Readiness(Alarms(), str))
        )
        dying = asyncio.create_task(die_twice(listener))
        ended, _ = await asyncio.wait(
            (bootstrapping, dying),
            timeout=WAIT_TIMEOUT_SECONDS,
            return_when=asyncio.FIRST_COMPLETED,
        )
        assert ended == {dying}

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        uvloop.run(run(listener))
