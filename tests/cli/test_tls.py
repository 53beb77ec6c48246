"""The tools connect to TLS servers, and explain certificate errors."""

import os
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from tests.harness.certificates import Authority
from tests.harness.dev_cluster import DevCluster, free_ports
from tests.harness.process import ServerProcess
from tests.server.node.tls import TlsServer

pytestmark = pytest.mark.system


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TlsServer]:
    directory = tmp_path_factory.mktemp("tls")
    authority = Authority(directory)
    with TlsServer(directory / "data", authority=authority, own=authority.issue("own")) as running:
        yield running


def run(*arguments: str, **environment: str) -> tuple[int, str]:
    """Return a command's exit status and its combined output."""
    inherited = {name: text for name, text in os.environ.items() if not name.startswith("RESPKV_")}
    result = subprocess.run(
        [sys.executable, "-m", "respkv", *arguments],
        capture_output=True,
        text=True,
        env={**inherited, **environment},
        timeout=60,
    )
    return result.returncode, (result.stdout + result.stderr).strip()


def tls_options(server: TlsServer) -> tuple[str, ...]:
    client = server.client
    return ("--tls", "--cacert", server.authority.cert, "--cert", client.cert, "--key", client.key)


@pytest.mark.parametrize(
    ("command", "expected"), [("ping", "PONG"), ("wait-ready", "ready"), ("healthcheck", "ready")]
)
def test_probes_connect_over_tls(server: TlsServer, command: str, expected: str) -> None:
    assert run(command, "--port", str(server.tls_port), *tls_options(server)) == (0, expected)


def test_probes_use_the_servers_environment(server: TlsServer) -> None:
    """As in a container, where the health check gets no options."""
    environment = {
        "RESPKV_PORT": "0",
        "RESPKV_TLS_PORT": str(server.tls_port),
        "RESPKV_TLS_CA_CERT_FILE": server.authority.cert,
        "RESPKV_TLS_CERT_FILE": server.client.cert,
        "RESPKV_TLS_KEY_FILE": server.client.key,
    }
    assert run("healthcheck", **environment) == (0, "ready")


def test_only_the_liveness_probe_passes_with_an_unknown_ca(
    server: TlsServer, tmp_path: Path
) -> None:
    options = "--port", str(server.tls_port), "--tls", "--cacert", Authority(tmp_path, "new").cert
    checks = ["--live"], [], ["--ready"]
    assert [run("healthcheck", *check, *options)[0] for check in checks] == [0, 1, 1]


def test_a_probe_takes_its_host_as_redis_cli_does(server: TlsServer) -> None:
    port = str(server.tls_port)
    assert run("wait-ready", "-h", "127.0.0.1", "-p", port, *tls_options(server)) == (0, "ready")
    assert run("wait-ready", "-h", "127.0.0.1", "-p", port, "--timeout", "0.1")[0] == 1
    assert "liveness probes" in run("wait-ready", "-h")[1]


def test_a_pipe_works_over_tls(server: TlsServer) -> None:
    command = [sys.executable, "-m", "respkv", "cli", "--pipe", "-p", str(server.tls_port)]
    text = b"ECHO %s\n" % (b"x" * 20_000) * 1_000
    output = subprocess.check_output([*command, *tls_options(server)], input=text, timeout=120)
    assert output.endswith(b"errors: 0, replies: 1000\n")


def test_tls_errors_give_the_next_step(server: TlsServer, tmp_path: Path) -> None:
    port = ("ping", "--port", str(server.tls_port))
    untrusted_ca = Authority(tmp_path, "stranger")
    untrusted, expired = untrusted_ca.issue("client"), server.authority.issue("old", days=-1)
    ca = ("--cacert", server.authority.cert)
    cases = [
        ((), "if the server requires TLS, add --tls"),
        (("--tls",), "specify its CA with --cacert"),
        (("--tls", "--cacert", untrusted_ca.cert), "specify its CA with --cacert"),
        (("--tls", *ca), "requires a client certificate: use --cert and --key"),
        (("--tls", *ca, "--cert", untrusted.cert, "--key", untrusted.key), "the CA of --cert"),
        (("--tls", *ca, "--cert", expired.cert, "--key", expired.key), "--cert has expired"),
        (("--tls", *ca, "--cert", untrusted.cert, "--key", expired.key), f"does not match --cert {untrusted.cert}"),
        (("--tls", *ca, "--cert", untrusted.cert), "--key is missing"),
        (("--tls", "--cacert", "/nowhere"), "--cacert /nowhere: No such file"),
        (ca, "require --tls"),
    ]  # fmt: skip
    for options, message in cases:
        status, output = run(*port, *options)
        assert status
        assert message in output
    status, output = run("cluster", "status", *port[-2:], "--tls", *ca)
    assert (status, "TLS" in output, "--host and --port" in output) == (1, True, False)


def test_a_server_whose_certificate_has_expired(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    own = authority.issue("own", days=-1)
    options = ("--tls-auth-clients", "no")
    with TlsServer(tmp_path / "data", *options, authority=authority, own=own) as server:
        output = run("ping", "--port", str(server.tls_port), *tls_options(server))[1]
    assert "certificate has expired: renew the server's certificate" in output


def test_a_dev_cluster_generates_certificates_and_prints_how_to_connect(tmp_path: Path) -> None:
    directory, port = tmp_path / "with a space", free_ports(3)
    options = ("--tls", "--dir", str(directory))
    for start in (1, 2):
        with DevCluster(*options, port=port, with_http=True) as cluster:
            process = cluster.process
            assert process.stdout is not None
            command = shlex.split(process.stdout.readline().removeprefix("connect: "))
            result = run(*command[1:], "INCR", "starts")
            assert (result[0], result[1].strip()) == (0, str(start))
            assert "every slot is served" in cluster.control("status")
            dashboard = process.stdout.readline().split()[-1]
            assert httpx.get(f"{dashboard}/health/ready", timeout=60).status_code == 200
            assert "is the new leader" in cluster.control("kill-leader", "starts")
            ca_certificate = (directory / "tls" / "ca.crt").read_text()
            if start == 1:
                first = ca_certificate
            assert ca_certificate == first


def test_a_dev_cluster_reports_missing_openssl(tmp_path: Path) -> None:
    status, output = run("dev-cluster", "--tls", "--dir", str(tmp_path / "data"), PATH="")
    assert status == 1
    assert "requires the openssl program" in output


def test_a_server_without_tls(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server:
        output = run("ping", "--port", str(server.port), "--tls")[1]
    assert "that port does not use TLS" in output
