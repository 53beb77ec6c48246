"""Client listeners at startup and after CONFIG SET of `port` and `bind`, as in Redis."""

import os
import socket
import stat
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from tests.data.commands.reference import Reference, Served, Server
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

pytestmark = pytest.mark.system

LOCAL, OTHER_LOCAL, NON_LOCAL = "127.0.0.1", "127.0.0.2", "192.0.2.1"


@pytest.fixture(
    scope="module", params=[pytest.param("redis-server", marks=pytest.mark.reference), "respkv"]
)
def server(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Server]:
    """redis-server, then respkv; the tests control each through a Unix socket."""
    kind = Reference if request.param == "redis-server" else Served
    server = kind(tmp_path_factory.mktemp("listening"))
    yield server
    server.close()


def set_(server: Server, *words: object) -> bytes:
    return server.call([b"CONFIG", b"SET", *[str(word).encode() for word in words]])


def answers(host: str, port: int) -> bool:
    try:
        with redis.Redis(host, port, retry=None) as client:
            return bool(client.ping())
    except redis.ConnectionError:
        return False


def test_port_change_keeps_existing_connections(server: Server) -> None:
    first, second = listening_port(), listening_port()
    assert set_(server, "port", first) == b"+OK\r\n"
    with redis.Redis(LOCAL, first, single_connection_client=True) as client:
        assert client.ping()
        assert set_(server, "port", second) == b"+OK\r\n"
        assert client.get("key") is None
        assert client.info("server")["tcp_port"] == second
        assert client.config_get("port") == {"port": str(second)}
    assert (answers(LOCAL, first), answers(LOCAL, second)) == (False, True)
    assert set_(server, "port", 0) == b"+OK\r\n"
    assert not answers(LOCAL, second)


def test_port_in_use_is_refused_and_the_old_port_stays(server: Server) -> None:
    own = listening_port()
    assert set_(server, "port", own, "bind", LOCAL) == b"+OK\r\n"
    with socket.create_server((LOCAL, 0)) as taken:
        port = taken.getsockname()[1]
        refusal = b"Unable to listen on this port. Check server logs.\r\n"
        before = b"-ERR CONFIG SET failed (possibly related to argument 'port') - "
        assert set_(server, "port", port) == before + refusal
        assert set_(server, "timeout", 77, "port", port) == before + refusal
    assert server.call([b"CONFIG", b"GET", b"timeout"]).endswith(b"\r\n0\r\n")
    assert answers(LOCAL, own)


def test_bind_changes_the_addresses_on_the_same_port(server: Server) -> None:
    port = listening_port()
    for addresses, on_local, on_other_local in (
        (LOCAL, True, False),
        (f"{LOCAL} {OTHER_LOCAL}", True, True),
        ("*", True, True),
        (OTHER_LOCAL, False, True),
        (f"{LOCAL} -{NON_LOCAL}", True, False),
        ("", False, False),
    ):
        assert set_(server, "bind", addresses, "port", port) == b"+OK\r\n"
        assert (answers(LOCAL, port), answers(OTHER_LOCAL, port)) == (on_local, on_other_local), (
            addresses
        )
        shown = server.call([b"CONFIG", b"GET", b"bind"])
        assert shown.endswith(b"\r\n%b\r\n" % addresses.encode())


def test_non_local_addresses_are_refused_and_the_old_ones_stay(server: Server) -> None:
    port = listening_port()
    assert set_(server, "bind", LOCAL, "port", port) == b"+OK\r\n"
    for addresses in (NON_LOCAL, f"{LOCAL} {NON_LOCAL}", "300.1.2.3"):
        assert set_(server, "bind", addresses) == (
            b"-ERR CONFIG SET failed (possibly related to argument 'bind') - "
            b"Failed to bind to specified addresses.\r\n"
        )
        assert answers(LOCAL, port)


def test_only_the_last_of_several_port_changes_stays_open(tmp_path: Path) -> None:
    """Several port changes in one pipeline: the intermediate listeners are closed again."""
    ports = [listening_port() for _ in range(5)]
    server = Served(tmp_path)
    try:
        connection = server.connect()
        for port in ports:
            connection.send([b"CONFIG", b"SET", b"port", b"%d" % port])
        assert [connection.reply() for _ in ports] == [b"+OK\r\n"] * 5
        assert [answers(LOCAL, port) for port in ports] == [False] * 4 + [True]
        connection.close()
    finally:
        server.close()


def test_client_listeners_follow_bind_and_config_set(tmp_path: Path) -> None:
    """Ports may be swapped; a refused change leaves all listeners unchanged."""
    one, two, three = (listening_port() for _ in range(3))
    server = Served(tmp_path, "--client-listener", f"{one} a:1", "--client-listener", f"{two} b:2")

    def answering() -> set[tuple[str, int]]:
        places = [(host, port) for host in (LOCAL, OTHER_LOCAL) for port in (one, two, three)]
        return {place for place in places if answers(*place)}

    try:
        assert answering() == {(LOCAL, one), (LOCAL, two)}
        assert set_(server, "bind", OTHER_LOCAL) == b"+OK\r\n"
        assert answering() == {(OTHER_LOCAL, one), (OTHER_LOCAL, two)}
        assert set_(server, "port", one, "client-listener", f"{three} c:3") == b"+OK\r\n"
        assert answering() == {(OTHER_LOCAL, one), (OTHER_LOCAL, three)}
        assert set_(server, "port", three, "client-listener", f"{one} c:3") == b"+OK\r\n"
        with socket.create_server((OTHER_LOCAL, 0)) as taken:
            port = taken.getsockname()[1]
            refusal = b"Unable to listen on one of these ports. Check server logs.\r\n"
            assert set_(server, "client-listener", f"{two} b:2 {port} c:3").endswith(refusal)
        assert answering() == {(OTHER_LOCAL, one), (OTHER_LOCAL, three)}
        assert set_(server, "port", 0) == b"+OK\r\n"
        assert answering() == {(OTHER_LOCAL, one)}
    finally:
        server.close()


@pytest.mark.parametrize("places", [["--port", "0"], ["--bind", ""]], ids=str)
def test_server_without_any_listener_does_not_start(tmp_path: Path, places: list[str]) -> None:
    server = ServerProcess(tmp_path / "data", *places)
    server.launch()
    assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 1
    assert "no listener is configured: set --bind with --port" in server.log.read_text()


@pytest.mark.parametrize(("option", "mode"), [("0", 0o755), ("770", 0o770)])
def test_a_unix_socket_has_the_permissions_of_its_option(
    tmp_path: Path, option: str, mode: int
) -> None:
    """With `0`, the umask determines the permissions."""
    path = tmp_path / "socket"
    options = ("--port", "0", "--unixsocket", str(path), "--unixsocketperm", option)
    server = ServerProcess(tmp_path / "data", *options)
    before = os.umask(0o022)
    try:
        server.launch()
        wait_until(lambda: "ready on" in server.log.read_text(), server.log.read_text)
        assert f"ready on {path}, data in" in server.log.read_text()
        assert stat.S_IMODE(path.stat().st_mode) == mode
        with redis.Redis(unix_socket_path=str(path)) as client:
            assert client.ping()
        server.kill()
        server.launch()  # the socket file still exists
        wait_until(lambda: server.log.read_text().count("ready on") == 2, server.log.read_text)
        assert server.stop() == 0
        assert not path.exists()
    finally:
        os.umask(before)
        server.kill()


@pytest.mark.parametrize(
    ("name", "why"),
    [("file", "Address already in use"), ("no/socket", "No such file"), ("s" * 200, "")],
)
def test_unusable_unix_socket_path_is_reported(tmp_path: Path, name: str, why: str) -> None:
    (tmp_path / "file").write_text("of somebody")
    server = ServerProcess(tmp_path / "data", "--unixsocket", str(tmp_path / name))
    server.launch()
    assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 1
    assert f"cannot listen on {tmp_path / name}: {why}" in server.log.read_text()
    assert "choose another --unixsocket" in server.log.read_text()
    assert (tmp_path / "file").read_text() == "of somebody"
