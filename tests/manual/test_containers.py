"""Runs the commands of the Dockerfile and docker-compose.yml, without a container engine."""

import asyncio
import contextlib
import json
import re
import socket
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import httpx
import pytest
import redis
import yaml
from redis.asyncio import Redis
from redis.asyncio.cluster import RedisCluster

from respkv.cli.server import parse_arguments
from tests.harness.dev_cluster import environment, free_ports, respkv
from tests.harness.ports import listening_port
from tests.harness.process import Process, ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, until, wait_until
from tests.manual.image import Image
from tests.processes.injection.full_disk import full_flag, make_full
from tests.server.node.tls import AT_ONCE

pytestmark = pytest.mark.system

ROOT = Path(__file__).resolve().parents[2]
WRITES_MAX = 200  # of 1 MiB each, which spans several WAL segments


def entry_point(directory: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Give this process the image's programs and defaults; return its entry point without tini."""
    image = Image(directory / "data")
    (programs := directory / "bin").mkdir()
    scripts = image.scripts() | {"respkv": f'exec {sys.executable} -m respkv "$@"'}
    for name, line in scripts.items():
        (programs / name).write_text(f"#!/bin/sh\n{line}\n")
        (programs / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{programs}:/usr/bin:/bin")
    monkeypatch.setenv("RESPKV_DEFAULTS", image.defaults())
    return image.command("ENTRYPOINT")[2:]


@pytest.mark.parametrize(
    "arguments",
    [
        [],
        ["server", "--requirepass", ""],
        ["redis-server", "--save", "60", "1"],
        ["valkey-server", "--appendonly", "yes"],
        ["respkv", "server"],
        ["--appendonly", "yes"],
        ["sh", "-c", 'redis-server --requirepass "$UNSET"'],
        ["sh", "-c", "exec valkey-server"],
        ["/bin/bash", "-c", "sh -c 'redis-server; true' & wait"],
    ],
    ids=str,
)
def test_the_image_serves_remote_clients_and_stops_cleanly_with_any_command(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, arguments: list[str]
) -> None:
    """`docker run -p 6379:6379 respkv ARGUMENTS`; the client's address is not 127.0.0.1."""
    line = [*entry_point(tmp_path, monkeypatch), *(arguments or Image(tmp_path).command("CMD"))]
    port = listening_port()
    monkeypatch.setenv("RESPKV_PORT", str(port))
    monkeypatch.setenv("REDIS_PASSWORD", "hidden")
    with (tmp_path / "log").open("wb") as log:
        server = subprocess.Popen(line, cwd=tmp_path, env=environment(), stdout=log, stderr=log)
    try:
        assert respkv("wait-ready").returncode == 0, (tmp_path / "log").read_text()
        assert respkv("healthcheck").returncode == 0
        other_machine = ("127.0.0.5", 0)
        with socket.create_connection(("127.0.0.1", port), 10, other_machine) as client:
            client.sendall(b"SET a 1\r\n")
            assert client.recv(100) == b"+OK\r\n"
        assert list((tmp_path / "data").glob("wal-*"))
    finally:
        server.terminate()
        assert server.wait(WAIT_TIMEOUT_SECONDS) == 0
    log = (tmp_path / "log").read_text()
    assert "stopped: everything is synced" in log
    assert re.search("is open .* does not read REDIS_PASSWORD.* RESPKV_REQUIREPASS", log)
    assert "hidden" not in log
    assert not [path for path in (tmp_path / "data").iterdir() if path.stat().st_mode & 0o077]


@pytest.mark.parametrize(
    ("variable", "arguments"),
    [
        ("VALKEY_EXTRA_FLAGS", ["server"]),
        ("REDIS_ARGS", ["redis-server", "--requirepass", "earlier"]),
        ("REDIS_EXTRA_FLAGS", ["--appendonly", "yes"]),
    ],
)
def test_the_image_reads_the_options_in_the_variables_of_other_images(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, variable: str, arguments: list[str]
) -> None:
    entry, port = entry_point(tmp_path, monkeypatch), listening_port()
    monkeypatch.setenv("RESPKV_PORT", str(port))
    monkeypatch.setenv(variable, '--bind 127.0.0.1\n --save "" --requirepass secret')
    for other in ["--version"], ["ping", "--help"]:
        subprocess.run([*entry, *other], env=environment(), check=True, capture_output=True)
    with Process(tmp_path / "log").spawn([*entry, *arguments], env=environment()) as server:
        server.wait(lambda: "ready on" in server.log_text())
        assert respkv("healthcheck").returncode == 0
        with pytest.raises(redis.AuthenticationError):
            redis.Redis(port=port, retry=AT_ONCE).ping()
        assert redis.Redis(port=port, password="secret").ping()


@pytest.mark.parametrize(
    ("arguments", "status", "output"),
    [
        (["sh", "-c", "echo other; exit 7"], 7, "other"),
        (["sh", "-c", "kill -9 $$"], 137, ""),
        (["ping", "--help"], 0, "respkv ping"),
        (["sever"], 2, "did you mean"),
    ],
    ids=str,
)
def test_the_image_runs_other_programs_and_prefers_its_own_commands(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, arguments: list[str], status: int, output: str
) -> None:
    line = [*entry_point(tmp_path, monkeypatch), *arguments]
    (tmp_path / "bin/ping").symlink_to("/bin/false")
    done = subprocess.run(line, env=environment(), capture_output=True, text=True)
    assert done.returncode == status
    assert output in done.stdout + done.stderr


def test_a_directory_of_another_user_gets_the_command_that_helps(tmp_path: Path) -> None:
    (directory := tmp_path / "my data").mkdir(0o500)
    as_user = ["unshare", "--map-user=999", "--map-group=998", sys.executable, "-m", "respkv"]
    done = subprocess.run([*as_user, "server", "--dir", directory], capture_output=True, text=True)
    assert done.returncode == 1
    assert f"chown -R 999:998 '{directory}'" in done.stderr


def test_a_config_file_overrides_the_image_defaults(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "respkv.conf"
    file.write_text("bind 127.0.0.1\nprotected-mode yes\n")
    monkeypatch.setenv("RESPKV_DEFAULTS", Image(tmp_path).defaults())
    config = parse_arguments([str(file)])
    assert (config["bind"], config["protected-mode"]) == ("127.0.0.1", True)
    assert config["dir"] == str(tmp_path)


def test_the_health_check_passes_without_the_password(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data", "--requirepass", "secret") as server:
        assert respkv("healthcheck", "--port", str(server.port)).returncode == 0
        assert respkv("ping", "--port", str(server.port)).returncode == 1


def test_the_health_check_reports_a_full_disk(tmp_path: Path) -> None:
    program = ("tests.processes.injection.faulty_server",)
    with ServerProcess(tmp_path / "data", program=program) as server:
        check = ("healthcheck", "--port", str(server.port))
        assert respkv(*check).stdout == "ready\n"
        make_full(server.directory)
        with redis.Redis(port=server.port, retry=None) as client:
            with contextlib.suppress(redis.ResponseError):
                for _ in range(WRITES_MAX):
                    client.set("a", bytes(1 << 20))
            assert client.info("persistence")["aof_last_write_status"] == "err"
            done = respkv(*check)
            assert "refusing writes because the WAL cannot be written" in done.stdout
            assert done.returncode == 0  # a restart would not help
            full_flag(server.directory).unlink()
            wait_until(lambda: client.info("persistence")["aof_last_write_status"] == "ok")
        assert respkv(*check).stdout == "ready\n"


def test_compose_builds_the_image_once_whichever_services_start() -> None:
    services = yaml.safe_load((ROOT / "docker-compose.yml").read_text())["services"]
    (builder,) = [name for name, service in services.items() if "build" in service]

    def needs_builder(name: str) -> bool:
        return name == builder or any(map(needs_builder, services[name].get("depends_on", ())))

    assert all(map(needs_builder, services))
    assert {(each["image"], each["pull_policy"]) for each in services.values()} == {
        ("respkv", "never")
    }


class Composed:
    """Runs the services of docker-compose.yml as processes.

    Each service gets its own loopback address, and each volume becomes a directory. Container ports
    and host ports are replaced with free ports.
    """

    def __init__(self, directory: Path, profiles: list[str] | None = None) -> None:
        """Select the services with exactly these profiles, or by default those without a profile."""
        described = yaml.safe_load((ROOT / "docker-compose.yml").read_text())["services"]
        self.services: dict[str, Any] = {
            name: service
            for name, service in described.items()
            if service.get("profiles") == profiles and "build" not in service
        }
        self._directory = directory
        self._running: dict[str, subprocess.Popen[bytes]] = {}
        self._addresses = {name: f"127.0.1.{n}" for n, name in enumerate(self.services, 1)}
        first = free_ports(3)
        self._inner_ports = {6379: first, 7000: first + 1, 8080: first + 2}
        self._published = {  # host port → service and container port, as written in the file
            int(port): (name, int(inner))
            for name, service in self.services.items()
            for _, port, inner in [mapping.split(":") for mapping in service["ports"]]
        }
        self._outer_ports = {port: listening_port() for port in self._published}

    def inside(self, name: str, port: int) -> tuple[str, int]:
        """Return a service's address as seen from another container."""
        return self._addresses[name], self._inner_ports[port]

    def outside(self, host: str, port: int) -> tuple[str, int]:
        """Return the address that replaces a published host port."""
        return host, self._outer_ports[port]

    def _localize(self, name: str, text: str) -> str:
        """Replace the addresses, ports and volume in a service's setting with local ones."""
        known = {
            **self._addresses,
            **{str(port): str(local) for port, local in self._inner_ports.items()},
            "0.0.0.0": self._addresses[name],
            "/data": str(self._directory / name),
        }
        words = []
        for word in re.split("([ ,])", text):
            host, colon, port = word.partition(":")
            if colon and port.isdigit():
                locate = self.inside if host in self._addresses else self.outside
                words.append("{}:{}".format(*locate(host, int(port))))
            else:
                words.append(known.get(word, word))
        return "".join(words)

    def environment(self, name: str) -> dict[str, str]:
        given = self.services[name].get("environment", {})
        return {
            **environment(),
            "RESPKV_PORT": str(self._inner_ports[6379]),
            **{variable: self._localize(name, text) for variable, text in given.items()},
            "RESPKV_CLUSTER_SECRET": "respkv",
        }

    def start(self) -> None:
        for name in self.services:
            self._start(name)

    def _start(self, name: str) -> None:
        subcommand, *words = self.services[name]["command"]
        words = [self._localize(name, word) for word in words]
        with (self._directory / f"{name}.log").open("ab") as log:
            self._running[name] = subprocess.Popen(
                [sys.executable, "-m", "respkv", subcommand, *words],
                stdout=log, stderr=log, env=self.environment(name),
            )  # fmt: skip

    @contextlib.asynccontextmanager
    async def published(self) -> AsyncIterator[None]:
        """Forward each published host port to its container port."""
        async with contextlib.AsyncExitStack() as stack:
            for port, service in self._published.items():
                forward = forward_to(*self.inside(*service))
                server = await asyncio.start_server(forward, *self.outside("127.0.0.1", port))
                stack.callback(server.close)
            yield

    def is_healthy(self) -> bool:
        """Return whether every service passes its health check."""
        return all([self._passes_check(name) for name in self.services])

    def _passes_check(self, name: str) -> bool:
        """Run the service's health check, or else the image's, as compose does in the container."""
        if "healthcheck" in self.services[name]:
            _, program, *arguments = self.services[name]["healthcheck"]["test"]
            assert program == "python"
            own = "{}:{}".format(*self.inside(name, 8080))
            check = [argument.replace("127.0.0.1:8080", own) for argument in arguments]
        else:
            line = re.search(r"HEALTHCHECK .* CMD (\[.*\])", (ROOT / "Dockerfile").read_text())
            assert line is not None
            subcommand = json.loads(line[1])[1:]
            check = ["-m", "respkv", *subcommand, "--host", self._addresses[name]]
        command = [sys.executable, *check]
        done = subprocess.run(command, env=self.environment(name), check=False, capture_output=True)
        return done.returncode == 0

    def restart(self, name: str) -> None:
        """Kill a service, and start it as its restart policy does."""
        self._running[name].kill()
        self._running[name].wait()
        self._start(name)

    def logs(self) -> str:
        return "\n".join([path.read_text() for path in sorted(self._directory.glob("*.log"))])

    def stop(self) -> list[int]:
        for process in self._running.values():
            process.terminate()
        try:
            return [process.wait(WAIT_TIMEOUT_SECONDS) for process in self._running.values()]
        finally:
            for process in self._running.values():
                process.kill()
                process.wait()


def forward_to(host: str, port: int):  # type: ignore[no-untyped-def]
    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            while data := await reader.read(1 << 16):
                writer.write(data)

    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            try:
                inner_reader, inner_writer = await asyncio.open_connection(host, port)
            except OSError:
                return
            await asyncio.gather(copy(reader, inner_writer), copy(inner_reader, writer))

    return forward


async def test_compose_cluster_serves_other_containers_and_the_host(
    tmp_path: Path,
) -> None:
    """The host can reach only published ports, so each network gets its own advertised addresses."""
    composed = Composed(tmp_path)
    composed.start()
    inside = {composed.inside(f"node-{number}", 6379) for number in (1, 2, 3)}
    outside = {composed.outside("127.0.0.1", port) for port in (6379, 6380, 6381)}
    try:
        await until(composed.is_healthy, composed.logs)
        async with composed.published():
            for addresses in (inside, outside):
                for host, port in addresses:
                    async with RedisCluster(host=host, port=port) as client:
                        for number in range(30):
                            assert await client.set(f"k{number}", str(number))
                        values = [int(await client.get(f"k{number}")) for number in range(30)]
                        assert values == [*range(30)]
                        assert {(node.host, node.port) for node in client.get_nodes()} == addresses
            page = "http://{}:{}/status".format(*composed.outside("127.0.0.1", 8080))

            def counted() -> tuple[int, int]:
                status = httpx.get(page, timeout=WAIT_TIMEOUT_SECONDS).json()
                return status.get("nodes_up"), status.get("keys")

            # Leaders may still move. Poll in a thread, because this event loop forwards the port.
            await asyncio.to_thread(
                wait_until, lambda: counted() == (3, 30), lambda: f"{counted()}"
            )
    finally:
        assert composed.stop()[:3] == [0, 0, 0]  # the HTTP process is terminated by the signal


async def test_compose_replicated_nodes_share_all_keys(tmp_path: Path) -> None:
    composed = Composed(tmp_path, ["one-server"])
    composed.start()
    try:
        await until(composed.is_healthy, composed.logs)
        async with composed.published():
            clients = [Redis(port=composed.outside("", port)[1]) for port in range(6388, 6392)]
            for number, client in enumerate(clients):
                assert await client.mset({"one": number, "other": number})
                values = [await each.mget("one", "other") for each in clients]
                assert values == [[b"%d" % number] * 2] * 4
                assert await client.config_get("report-cluster") == {"report-cluster": "no"}
                assert (await client.info("replication"))["role"] == "master"
            for client in clients:
                await client.aclose()
    finally:
        assert composed.stop() == [0, 0, 0, 0]


@pytest.mark.parametrize("password", ["", "secret"])
def test_compose_keeps_another_containers_connection_while_each_node_dies(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, password: str
) -> None:
    if password:
        monkeypatch.setenv("RESPKV_REQUIREPASS", password)
    composed = Composed(tmp_path, ["one-server"])
    composed.start()
    try:
        wait_until(composed.is_healthy, composed.logs)
        other_container = ("127.0.0.5", 0)
        client = socket.create_connection(composed.inside("one", 6379), 60, other_container)
        with client, client.makefile("rb") as replies:
            if password:
                client.sendall(b"INCR count\r\nAUTH secret\r\n")
                assert replies.readline().startswith(b"-NOAUTH ")
                assert replies.readline() == b"+OK\r\n"
            for number in (1, 2, 3):
                composed.restart(f"one-{number}")
                client.sendall(b"INCR count\r\n")
                assert replies.readline() == b":%d\r\n" % number
                wait_until(composed.is_healthy, composed.logs)
    finally:
        assert composed.stop() == [0, 0, 0, 0]
