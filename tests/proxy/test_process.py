"""`respkv proxy` as a process, with real sockets, TLS and signals."""

import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
import redis

from tests.harness.certificates import Authority
from tests.harness.client import Client
from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.proxy_process import ProxyProcess
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system
COMMAND = (sys.executable, "-m", "respkv", "proxy")


def tls_options(directory: Path) -> tuple[list[str], list[str]]:
    """Return those of a node, and those of a proxy whose certificate names the user `admin`."""
    authority = Authority(directory)
    node, proxy = authority.issue("node"), authority.issue("admin")
    return (
        ["--tls-cert-file", node.cert, "--tls-key-file", node.key, "--tls-ca-cert-file", authority.cert],
        ["--tls", "--cacert", authority.cert, "--cert", proxy.cert, "--key", proxy.key],
    )  # fmt: skip


@pytest.mark.parametrize("has_tls", [False, True])
def test_default_redis_py_does_not_notice_a_killed_leader(tmp_path, has_tls) -> None:
    of_nodes, of_proxy = tls_options(tmp_path) if has_tls else ([], [])
    cluster = LocalReplicated(tmp_path, *of_nodes)
    ports = {node: listening_port() if has_tls else node.port for node in cluster.nodes}
    for node in cluster.nodes if has_tls else ():
        node.options += ("--tls-port", str(ports[node]))
    with ExitStack() as stack:
        leader = stack.enter_context(cluster).leader()
        proxy = stack.enter_context(ProxyProcess(tmp_path, [ports[leader]], *of_proxy))
        writer, worker = [stack.enter_context(redis.Redis("127.0.0.1", proxy.port)) for _ in "ab"]
        pool = stack.enter_context(ThreadPoolExecutor())

        def write() -> None:
            for number in range(1, 301):
                assert writer.pipeline().incr("n").lpush("celery", number).execute()[0] == number

        writing = pool.submit(write)
        jobs = []
        while len(jobs) < 300:
            jobs.append(int(worker.brpop("celery", 4)[1]))
            if len(jobs) == 50:
                leader.kill_nowait()
        writing.result()
        assert (jobs, worker.llen("celery")) == (list(range(1, 301)), 0)
        metrics = proxy.get("/metrics")
        assert "respkv_proxy_connections_total 2\n" in metrics
        assert "respkv_proxy_moves_total 0\n" not in metrics
        assert f"moved from 127.0.0.1:{ports[leader]} to" in proxy.log_text()
        assert proxy.stop() == 0
        assert "Traceback" not in proxy.log_text()


def test_tls_gives_no_login_and_survives_a_pinned_half_close(tmp_path) -> None:
    of_node, of_proxy = tls_options(tmp_path)
    port = listening_port()
    options = "--tls-port", str(port), "--tls-auth-clients-user", "CN", *of_node
    with ServerProcess(tmp_path / "data", *options) as server, Client(server.port) as direct:
        assert direct.pipeline("ACL SETUSER admin on ~* +@all") == [b"OK"]
        with ProxyProcess(tmp_path, [port], *of_proxy) as proxy:
            for count in range(1, 30):  # the last reply may arrive together with the node's EOF
                with Client(proxy.port) as client:
                    assert client.call("ACL", "WHOAMI") == b"default"
                    client.send_all("CLIENT REPLY ON", "INCR n")
                    client.socket.shutdown(socket.SHUT_WR)
                    assert client.replies(3) == [b"OK", count, "closed"]
            assert "Traceback" not in proxy.log_text()


def test_a_long_pipeline_is_written_before_it_is_read(tmp_path) -> None:
    value = b"x" * 10_000
    with (
        ServerProcess(tmp_path / "data") as server,
        ProxyProcess(tmp_path, [server.port]) as proxy,
        Client(proxy.port) as client,
    ):
        assert client.pipeline(*[["ECHO", value]] * 4000) == [value] * 4000
        assert client.call("SET", "k", value * 2000) == b"OK"
        assert client.pipeline("GET k", "DEL k") == [value * 2000, 1]


def test_sigterm_answers_a_blocked_call(tmp_path) -> None:
    with (
        ServerProcess(tmp_path / "data") as server,
        ProxyProcess(tmp_path, [server.port]) as proxy,
        Client(proxy.port) as client,
    ):
        client.send("BLPOP", "l", "0")
        wait_until(lambda: b"blocked_clients:1" in server.ask(b"INFO clients"))
        assert proxy.stop() == 0
        assert "was not run" in str(client.reply())


def test_cluster_mode_ends_the_start(tmp_path) -> None:
    with LocalCluster(tmp_path, count=1) as cluster:
        options = "--nodes", f"127.0.0.1:{cluster.nodes[0].port}", "--port", str(listening_port())
        done = subprocess.run([*COMMAND, *options], capture_output=True, text=True, timeout=60)
    assert done.returncode == 1
    assert "respkv proxy: cannot use" in done.stderr
    assert "cluster mode" in done.stderr


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ("--nodes localhost", "expected HOST:PORT"),
        ("--nodes 127.0.0.1:6379", "the proxy's own port"),
        ("--nodes 127.0.0.1:1 --give-up-after 0", "must be above 0"),
    ],
)
def test_a_wrong_option_is_named(options, error) -> None:
    done = subprocess.run([*COMMAND, *options.split()], capture_output=True, text=True, timeout=60)
    assert (done.returncode, error in done.stderr) == (2, True)


def test_the_log_suggests_tls_for_a_tls_port(tmp_path) -> None:
    port = listening_port()
    with ServerProcess(tmp_path, *tls_options(tmp_path)[0], "--tls-port", str(port)):
        proxy = ProxyProcess(tmp_path, [port])
        proxy.start = lambda: proxy.spawn([*COMMAND, "--port", str(proxy.port), *proxy.options])
        with proxy:
            wait_until(lambda: "if that is a TLS port, use --tls" in proxy.log_text())
