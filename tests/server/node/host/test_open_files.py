"""File descriptors are reserved for the log and snapshots (`node/host/open_files.py`)."""

import contextlib
import os
import resource
import socket
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from respkv.data.log.spares import SPARES_TARGET
from respkv.server.node.host.open_files import RECORD_FILES_MIN
from tests.harness.certificates import Authority
from tests.harness.client import Client
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

pytestmark = pytest.mark.system

REFUSAL = b"-ERR max number of clients reached\r\n"


def server_with(directory: Path, soft: int, hard: int, *options: str) -> ServerProcess:
    """Return a server with the given soft and hard limits of open files."""
    program = ("tests.processes.injection.few_files", str(soft), str(hard), sys.executable, "-m")
    return ServerProcess(directory / "data", *options, program=(*program, "respkv", "server"))


@contextlib.contextmanager
def connections(address: tuple[str, int] | str, count: int) -> Iterator[list[socket.socket]]:
    with contextlib.ExitStack() as stack:
        opened = []
        for _ in range(count):
            family = socket.AF_UNIX if isinstance(address, str) else socket.AF_INET
            opened.append(stack.enter_context(socket.socket(family)))
            opened[-1].settimeout(WAIT_TIMEOUT_SECONDS)
            opened[-1].connect(address)
        yield opened


@pytest.mark.parametrize("by_path", [False, True], ids=["port", "unix socket"])
def test_connections_cannot_use_the_descriptors_that_the_log_needs(
    tmp_path: Path, by_path: bool
) -> None:
    path = str(tmp_path / "s")
    with (
        server_with(tmp_path, 64, 64, "--unixsocket", path) as server,
        redis.Redis(
            port=server.port,
            single_connection_client=True,
            retry=None,
            socket_timeout=WAIT_TIMEOUT_SECONDS,
        ) as client,
    ):
        clients_max = int(client.config_get("maxclients")["maxclients"])
        assert 8 <= clients_max < 64
        assert f"maxclients is lowered from 10000 to {clients_max}" in server.log.read_text()
        with connections(path if by_path else ("127.0.0.1", server.port), 200) as idle:
            for refused in idle[clients_max:]:
                assert refused.recv(100) == REFUSAL
            for number in range(40):  # more than a segment of the log
                assert client.set(f"k{number}", b"x" * 1_000_000)
            client.save()
            idle[0].sendall(b"PING\r\n")
            assert idle[0].recv(100) == b"+PONG\r\n"
        wait_until(lambda: client.info("clients")["connected_clients"] == 1)
        assert server.ask(b"PING") == b"+PONG\r\n"


@pytest.mark.parametrize("kind", ["sentinel", "tls", "migrate"])
def test_all_ports_share_one_budget(tmp_path: Path, kind: str) -> None:
    own = Authority(tmp_path).issue("node")
    ports = {"sentinel": listening_port(), "tls": listening_port()}
    options = ["--tls-cert-file", own.cert, "--tls-key-file", own.key, "--tls-auth-clients", "no"]
    options += ["--sentinel-port", str(ports["sentinel"]), "--tls-port", str(ports["tls"])]
    with server_with(tmp_path, 128, 128, *options) as server, Client(server.port) as client:
        assert client.call("SET", "moved", "1") == b"OK"
        with (
            socket.create_server(("127.0.0.1", 0)) as silent,
            connections(("127.0.0.1", server.port), 70) as ordinary,
            connections(("127.0.0.1", ports.get(kind, server.port)), 90) as others,
        ):
            assert others[-1].recv(100) == REFUSAL
            for each in ordinary if kind == "migrate" else ():
                with contextlib.suppress(OSError):
                    each.sendall(
                        b"MIGRATE 127.0.0.1 %d moved 0 60000\r\n" % silent.getsockname()[1]
                    )
            for number in range(40):  # more than a segment of the log
                assert client.call("SET", f"k{number}", bytes(1_000_000)) == b"OK"
            assert client.call("SAVE") == b"OK"
        wait_until(lambda: server.ask(b"PING") == b"+PONG\r\n")


@pytest.mark.parametrize("hard", [250, 1_000])
def test_sentinel_clients_take_nothing_from_maxclients_if_files_suffice(tmp_path, hard):
    port = listening_port()
    options = "--maxclients", "100", "--sentinel-port", str(port)
    with (
        server_with(tmp_path, 64, hard, *options) as server,
        connections(("127.0.0.1", port), 100) as sentinel,
        connections(("127.0.0.1", server.port), 99) as ordinary,
    ):
        assert {Client(each).call("PING") for each in sentinel + ordinary} == {b"PONG"}


def test_record_files_give_their_descriptors_to_clients(tmp_path):
    port = listening_port()
    options = "--maxclients", "50", "--sentinel-port", str(port), "--cache-memory", "1mb"
    with server_with(tmp_path, 140, 140, *options) as server, Client(server.port) as client:
        descriptors = Path(f"/proc/{server.process.pid}/fd")

        def record_files():
            return sum("/records-" in os.path.realpath(each) for each in descriptors.iterdir())

        values = {f"k{number}": os.urandom(50_000) for number in range(2_000)}
        for key, value in values.items():
            client.call("SET", key, value)
        assert client.call("SAVE") == b"OK"
        assert record_files() > RECORD_FILES_MIN
        with (
            connections(("127.0.0.1", port), 50) as sentinel,
            connections(("127.0.0.1", server.port), 41) as ordinary,
        ):
            assert {Client(each).call("PING") for each in sentinel + ordinary} == {b"PONG"}
            assert record_files() <= RECORD_FILES_MIN
            assert all(client.call("GET", key) == value for key, value in values.items())


def test_a_lack_of_descriptors_is_not_taken_for_damage(tmp_path: Path) -> None:
    values = {f"k{number}": os.urandom(50_000) for number in range(250)}  # three record files
    with ServerProcess(tmp_path / "data") as server:
        with redis.Redis(port=server.port) as client:
            assert client.mset(values)
            assert client.save()
        server.stop()
        server.start()
        with redis.Redis(port=server.port) as client:
            wait_until(lambda: len(list(server.directory.glob("spare-*"))) >= SPARES_TARGET)
            assert client.get("k0") == values["k0"]
            pid = server.process.pid
            used = set(map(int, os.listdir(f"/proc/{pid}/fd")))
            limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)
            one_free = min(set(range(len(used) + 1)) - used) + 1
            resource.prlimit(pid, resource.RLIMIT_NOFILE, (one_free, limits[1]))
            assert client.mget(values) == list(values.values())
            resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)
            assert client.info("persistence")["respkv_damage_found"] == 0


def test_a_low_soft_limit_is_raised(tmp_path: Path) -> None:
    with (
        server_with(tmp_path, 64, 1_000, "--maxclients", "200") as server,
        connections(("127.0.0.1", server.port), 200) as clients,
    ):
        clients[-1].sendall(b"CONFIG GET maxclients\r\n")
        assert clients[-1].recv(100).endswith(b"\r\n200\r\n")


def test_config_set_refuses_more_clients_than_files(tmp_path: Path) -> None:
    with server_with(tmp_path, 100, 200, "--maxclients", "20") as server:
        assert server.ask(b"CONFIG SET maxclients 100") == b"+OK\r\n"
        refusal = server.ask(b"CONFIG SET timeout 7 maxclients 1000")
        begins, _, possible = refusal.rpartition(b" ")
        assert begins == (
            b"-ERR CONFIG SET failed (possibly related to argument 'maxclients') - The operating "
            b"system is not able to handle the specified number of clients, try with"
        )
        assert server.ask(b"CONFIG GET maxclients").endswith(b"\r\n100\r\n")
        assert server.ask(b"CONFIG GET timeout").endswith(b"\r\n0\r\n")
        assert server.ask(b"CONFIG SET maxclients " + possible.strip()) == b"+OK\r\n"


def test_a_limit_too_low_for_any_client_is_reported(tmp_path: Path) -> None:
    server = server_with(tmp_path, 40, 40)
    server.launch()
    assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 1
    assert "this process may open 40 files" in server.log.read_text()
