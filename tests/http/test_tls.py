"""`respkv http` with nodes that have TLS, and over HTTPS."""

import signal
import ssl
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from tests.cli.test_tls import run
from tests.cluster.tls import TlsTrio
from tests.harness.certificates import Authority, Issued
from tests.harness.ports import listening_port
from tests.harness.wait import wait_until
from tests.node.tls import TlsServer

pytestmark = pytest.mark.system


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("authority"))


@pytest.fixture
def asked(authority: Authority) -> Iterator[httpx.Client]:
    """A client that believes the authority."""
    with httpx.Client(verify=ssl.create_default_context(cafile=authority.cert)) as client:
        yield client


def answers(client: httpx.Client, address: str) -> bool:
    try:
        return client.get(f"{address}/health/ready").status_code == 200
    except httpx.TransportError:
        return False


@pytest.mark.reference
def test_a_server_with_tls_alone_serves_https_beside_it(
    authority: Authority, asked: httpx.Client, tmp_path: Path
) -> None:
    own = authority.issue("own", password="secret", use="serverAuth")
    shown = authority.issue("shown", password="other", use="clientAuth")
    port = listening_port()
    address = f"https://localhost:{port}"
    options = (
        *("--tls-key-file-pass", "secret", "--http-port", str(port), "--http-tls", "yes"),
        *("--tls-client-cert-file", shown.cert, "--tls-client-key-file", shown.key),
        *("--tls-client-key-file-pass", "other"),
    )
    with TlsServer(tmp_path / "data", *options, authority=authority, own=own) as server:
        wait_until(lambda: answers(asked, address), server.log.read_text)
        assert asked.put(f"{address}/kv/greeting", json={"value": "hello"}).is_success
        assert server.cli("GET", "greeting") == "hello"
        assert "respkv_tls_server_certificate_seconds" in asked.get(f"{address}/metrics").text
        _replace(own, Authority(tmp_path, "new").issue("own", password="secret"))
        server.process.send_signal(signal.SIGHUP)

        def is_replaced() -> bool:
            with httpx.Client(verify=ssl.create_default_context(cafile=authority.cert)) as later:
                return not answers(later, address)

        wait_until(is_replaced, server.log.read_text)
        assert answers(asked, address)  # its connection stays
        assert "secret" not in server.log.read_text().replace(str(tmp_path), "")


def _replace(old: Issued, new: Issued) -> None:
    for there, here in zip(old, new, strict=True):
        Path(there).write_text(Path(here).read_text())


def test_a_cluster_is_reached_by_tls(authority: Authority, tmp_path: Path) -> None:
    with TlsTrio(tmp_path / "trio", authority) as trio:
        port = listening_port()
        address = f"http://127.0.0.1:{port}"
        assert trio.nodes[0].call("CONFIG", "SET", "http-port", str(port)) == b"OK"
        with httpx.Client() as client:
            wait_until(lambda: answers(client, address), trio.nodes[0].log_text)
            for number in range(20):
                assert client.put(f"{address}/kv/key:{number}", json={"value": "x"}).is_success
            told = client.get(f"{address}/cluster").json()
        assert {node["port"] for node in told["nodes"]} == set(trio.tls_ports.values())


def test_wrong_files_are_named(authority: Authority) -> None:
    own = authority.issue("own")
    for options, why in (
        (("--https-cert", own.cert), "--https-key is missing"),
        (("--https-cert", "/nowhere", "--https-key", own.key), "--https-cert /nowhere: No such"),
        (("--cacert", authority.cert), "are for --tls"),
    ):
        status, said = run("http", *options)
        assert status == 2
        assert why in said
