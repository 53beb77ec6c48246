"""The tools with servers that have TLS: they ask them, and say what is wrong with a certificate."""

import os
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from tests.conftest import ServerProcess
from tests.harness.certificates import Authority
from tests.harness.dev_cluster import DevCluster, free_ports
from tests.node.tls import TlsServer

pytestmark = pytest.mark.system


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TlsServer]:
    directory = tmp_path_factory.mktemp("tls")
    authority = Authority(directory)
    with TlsServer(directory / "data", authority=authority, own=authority.issue("own")) as running:
        yield running


def run(*arguments: str, **environment: str) -> tuple[int, str]:
    """Return the exit status of a verb, and what it prints."""
    kept = {name: text for name, text in os.environ.items() if not name.startswith("RESPKV_")}
    done = subprocess.run(
        [sys.executable, "-m", "respkv", *arguments],
        capture_output=True,
        text=True,
        env={**kept, **environment},
        timeout=60,
    )
    return done.returncode, (done.stdout + done.stderr).strip()


def files(server: TlsServer) -> tuple[str, ...]:
    client = server.client
    return ("--tls", "--cacert", server.authority.cert, "--cert", client.cert, "--key", client.key)


@pytest.mark.parametrize(
    ("verb", "says"), [("ping", "PONG"), ("wait-ready", "ready"), ("healthcheck", "ready")]
)
def test_small_verbs(server: TlsServer, verb: str, says: str) -> None:
    assert run(verb, "--port", str(server.tls_port), *files(server)) == (0, says)


def test_the_environment_of_the_server_is_enough(server: TlsServer) -> None:
    """As in a container, where the health check gets no options."""
    environment = {
        "RESPKV_PORT": "0",
        "RESPKV_TLS_PORT": str(server.tls_port),
        "RESPKV_TLS_CA_CERT_FILE": server.authority.cert,
        "RESPKV_TLS_CERT_FILE": server.client.cert,
        "RESPKV_TLS_KEY_FILE": server.client.key,
    }
    assert run("healthcheck", **environment) == (0, "ready")


def test_what_is_wrong_is_said(server: TlsServer, tmp_path: Path) -> None:
    port = ("ping", "--port", str(server.tls_port))
    stranger = Authority(tmp_path, "stranger")
    theirs, old = stranger.issue("client"), server.authority.issue("old", days=-1)
    ca = ("--cacert", server.authority.cert)
    cases = [
        ((), "if it wants TLS, add --tls"),
        (("--tls",), "name its authority with --cacert"),
        (("--tls", "--cacert", stranger.cert), "name its authority with --cacert"),
        (("--tls", *ca), "name yours with --cert and --key"),
        (("--tls", *ca, "--cert", theirs.cert, "--key", theirs.key), "the authority of --cert"),
        (("--tls", *ca, "--cert", old.cert, "--key", old.key), "--cert has expired"),
        (("--tls", *ca, "--cert", theirs.cert, "--key", old.key), f"not the key of --cert {theirs.cert}"),
        (("--tls", *ca, "--cert", theirs.cert), "--key is missing"),
        (("--tls", "--cacert", "/nowhere"), "--cacert /nowhere: No such file"),
        (ca, "are for --tls"),
    ]  # fmt: skip
    for options, why in cases:
        status, said = run(*port, *options)
        assert status
        assert why in said


def test_a_server_whose_certificate_has_expired(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    own = authority.issue("own", days=-1)
    options = ("--tls-auth-clients", "no")
    with TlsServer(tmp_path / "data", *options, authority=authority, own=own) as server:
        said = run("ping", "--port", str(server.tls_port), *files(server))[1]
    assert "certificate has expired: have a new one made for the server" in said


@pytest.mark.usefixtures("redis_programs")  # it runs the redis-cli line that is printed
def test_a_dev_cluster_makes_its_certificates_and_says_how_to_connect(tmp_path: Path) -> None:
    directory, port = tmp_path / "with a blank", free_ports(3)
    options = ("--tls", "--dir", str(directory))
    for start in (1, 2):
        with DevCluster(*options, port=port, with_http=True) as cluster:
            process = cluster.process
            assert process.stdout is not None
            command = shlex.split(process.stdout.readline().removeprefix("connect: "))
            done = subprocess.run(
                [*command, "INCR", "starts"], capture_output=True, text=True, timeout=60
            )
            assert done.stdout.strip() == str(start), done.stderr
            assert "every slot is served" in cluster.order("status")
            dashboard = process.stdout.readline().split()[-1]
            assert httpx.get(f"{dashboard}/health/ready", timeout=60).status_code == 200
            assert "leads it now" in cluster.order("kill-leader", "starts")
            kept = (directory / "tls" / "ca.crt").read_text()
            if start == 1:
                first = kept
            assert kept == first


def test_a_dev_cluster_without_openssl_says_what_is_missing(tmp_path: Path) -> None:
    status, said = run("dev-cluster", "--tls", "--dir", str(tmp_path / "data"), PATH="")
    assert status == 1
    assert "needs the program openssl" in said


def test_a_server_without_tls(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server:
        said = run("ping", "--port", str(server.port), "--tls")[1]
    assert "speaks without TLS" in said
