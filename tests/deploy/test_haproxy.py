"""What applications see through the HAProxy of `respkv init`, with each supported version.

`pytest -s` prints how long a crowd takes to return; the variable CROWD gives its size.
"""

import asyncio
import os
import resource
import select
import signal
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from respkv.cli.probe import probe
from tests.deploy.haproxy import VERSIONS, HAProxy
from tests.harness.client import Client, InlineClient
from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, TimedOut, wait_until

pytestmark = [pytest.mark.system, pytest.mark.parametrize("version", VERSIONS)]

RELOAD_SECONDS = 10  # as the manual says
CROWD = int(os.environ.get("CROWD", "300"))
CHECK_TIMEOUT = "timeout check 600ms"
LONG_CHECK_TIMEOUT = "timeout check 2s"  # so that a busy machine takes no healthy node out
TWO_CHECKS_SECONDS = 6


class Site:
    """A proxy and its nodes, which are standalone unless a test needs shared data."""

    def __init__(self, folder: Path, version: str, nodes: list[ServerProcess]) -> None:
        self.nodes = nodes
        self.proxy = HAProxy(folder, nodes, version)
        self.proxy.edit(CHECK_TIMEOUT, LONG_CHECK_TIMEOUT)

    def start_proxy(self) -> None:
        for node in self.nodes:  # which includes its HTTP process
            assert probe("wait-ready", ["--port", str(node.port)]) == 0
        self.proxy.start()

    def node_of(self, client: Client) -> ServerProcess:
        _, port = client.call("CONFIG", "GET", "port")
        return next(node for node in self.nodes if node.port == int(port))

    def used_node(self) -> ServerProcess:
        """Return the node of new connections, after checking that they all get the same."""
        with ExitStack() as stack:
            clients = [stack.enter_context(Client(self.proxy.port)) for _ in range(6)]
            (node,) = set(map(self.node_of, clients))
        return node

    @contextmanager
    def frozen(self, node: ServerProcess) -> Iterator[None]:
        node.process.send_signal(signal.SIGSTOP)
        yield
        self.proxy.wait(lambda: not self.proxy.uses(node))
        node.process.send_signal(signal.SIGCONT)
        self.proxy.wait(lambda: self.proxy.uses(node))


@contextmanager
def standalone(folder: Path, version: str, count: int) -> Iterator[Site]:
    site = Site(folder, version, [ServerProcess(folder / f"node{n}") for n in range(count)])
    with ExitStack() as stack:
        for process in (*site.nodes, site.proxy):
            stack.callback(process.close)
        for node in site.nodes:
            node.start()
        yield site


@contextmanager
def replicated(folder: Path, version: str) -> Iterator[tuple[Site, LocalReplicated]]:
    group = LocalReplicated(folder)
    site = Site(folder, version, list(group.nodes))
    with group, ExitStack() as stack:
        stack.callback(site.proxy.close)
        yield site, group


def assert_closed_within(seconds: float, began: float, client: Client) -> None:
    with suppress(ConnectionResetError):
        assert client.reply() == "closed"
    if (waited := time.monotonic() - began) > seconds:
        raise TimedOut(f"the client waited for {waited:.1f} s")


def test_a_host_stays_with_one_node_until_that_fails(tmp_path: Path, version: str) -> None:
    with standalone(tmp_path, version, 3) as site:
        site.start_proxy()
        first = site.used_node()
        with site.frozen(first):
            site.proxy.wait(lambda: not site.proxy.uses(first))
            second = site.used_node()
        assert site.used_node() is second is not first
        site.proxy.wait_until_synced()
        for _ in range(2):
            site.proxy.reload()
            assert site.used_node() is second
        second.kill()
        began = time.monotonic()
        with Client(site.proxy.port) as early:  # the checks may not have noticed yet
            with suppress(ConnectionResetError):
                assert early.call("PING") in (b"PONG", "closed")
            assert time.monotonic() - began < TWO_CHECKS_SECONDS
        assert site.used_node() is not second


def test_hosts_start_on_different_nodes(tmp_path: Path, version: str) -> None:
    with standalone(tmp_path, version, 3) as site:
        used, name = set(), "hostname"
        for number in range(1, 10):
            site.proxy.edit(f"balance hash {name}", f"balance hash {(name := f'str(app{number})')}")
            site.start_proxy()
            used.add(site.used_node())
            site.proxy.close()
        assert used == set(site.nodes)


def test_a_frozen_node_frees_its_clients_also_in_a_handshake(tmp_path: Path, version: str) -> None:
    with standalone(tmp_path, version, 1) as site:
        site.start_proxy()
        with Client(site.proxy.port) as old, site.frozen(site.node_of(old)):
            began = time.monotonic()
            with Client(site.proxy.port) as silent, Client(site.proxy.port) as new:
                old.send("PING")
                new.send("PING")
                for client in old, silent, new:
                    assert_closed_within(TWO_CHECKS_SECONDS, began, client)


def test_the_clients_from_before_a_reload_do_not_hang(tmp_path: Path, version: str) -> None:
    with standalone(tmp_path, version, 1) as site:
        site.start_proxy()
        with Client(site.proxy.port) as client:
            node = site.node_of(client)
            site.proxy.reload()
            began = time.monotonic()
            assert client.call("PING") == b"PONG"
            with site.frozen(node):
                client.send("PING")
                assert_closed_within(RELOAD_SECONDS + 1, began, client)
        assert site.used_node() is node


def relay(listener: socket.socket, port: int) -> None:
    """Pass on the next connection in both directions, until it ends."""
    with listener.accept()[0] as first, socket.create_connection(("127.0.0.1", port)) as second:
        other = {first: second, second: first}
        with suppress(OSError):
            while other:
                (ready, *_), _, _ = select.select(other, [], [], WAIT_TIMEOUT_SECONDS)
                if data := ready.recv(65536):
                    other[ready].sendall(data)
                else:
                    other.pop(ready).shutdown(socket.SHUT_WR)


def test_a_write_that_is_abandoned_in_a_handshake_never_runs(tmp_path: Path, version: str) -> None:
    with standalone(tmp_path, version, 1) as site, socket.create_server(("127.0.0.1", 0)) as queue:
        (tls_port,) = site.proxy.tls_ports
        site.proxy.edit(f":{tls_port}\n", f":{queue.getsockname()[1]}\n")
        site.start_proxy()
        with Client(site.proxy.port, seconds=2) as impatient:  # it is not turned away either
            impatient.send("SET", "key", "old")
            with pytest.raises(TimeoutError):
                impatient.reply()
        with InlineClient(site.nodes[0]) as direct:
            assert direct("SET key new") == b"OK"
            relay(queue, tls_port)
            assert direct("GET key") == b"new"


def test_a_failed_handshake_does_not_move_the_host(tmp_path: Path, version: str) -> None:
    with standalone(tmp_path, version, 2) as site, ExitStack() as stack:
        queues = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in site.nodes]
        for queue, port in zip(queues, site.proxy.tls_ports, strict=True):
            site.proxy.edit(f":{port}\n", f":{queue.getsockname()[1]}\n")
        site.start_proxy()
        stack.enter_context(Client(site.proxy.port))
        tried = set()
        for _ in range(3):
            (queue,), _, _ = select.select(queues, [], [], WAIT_TIMEOUT_SECONDS)
            queue.accept()[0].close()
            tried.add(queue)
        assert len(tried) == 1


def test_a_long_pipeline_gets_all_its_replies_after_a_half_close(
    tmp_path: Path, version: str
) -> None:
    with standalone(tmp_path, version, 1) as site:
        site.start_proxy()
        with Client(site.proxy.port) as client:
            value = b"x" * 1_000_000
            assert client.call("SET", "key", value) == b"OK"
            client.send_all(*["GET key"] * 5, *["INCR n"] * 1_000)
            client.socket.shutdown(socket.SHUT_WR)
            assert client.replies(1_006) == [*[value] * 5, *range(1, 1_001), "closed"]


def test_a_frozen_follower_loses_no_job(tmp_path: Path, version: str) -> None:
    """A Celery worker pops on one connection, copies on another, and closes both if that fails."""
    with replicated(tmp_path, version) as (site, group):
        site.start_proxy()
        node = group.nodes[site.nodes.index(site.used_node())]
        if node.leads():
            node.call("SENTINEL", "FAILOVER", "mymaster")
            wait_until(lambda: not node.leads())
        leader = group.leader()
        with Client(site.proxy.port) as popping, Client(site.proxy.port) as copying:
            assert site.node_of(copying) is node
            popping.send("BRPOP", "celery", "0")
            wait_until(node.blocked_clients)
            with site.frozen(node):
                assert leader.call("LPUSH", "celery", "job") == 1
                assert_closed_within(WAIT_TIMEOUT_SECONDS, time.monotonic(), popping)
        wait_until(lambda: leader.call("LLEN", "celery"))


async def _enter(port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Connect as a pool does: write, wait for the reply, and try again after an error."""
    while True:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"SET key 1\r\n")
        with suppress(ConnectionError):
            if await reader.readline() == b"+OK\r\n":
                return reader, writer
        writer.close()
        await asyncio.sleep(0.05)


async def _seconds_to_return(site: Site) -> float:
    port = site.proxy.port

    async def follow(reader: asyncio.StreamReader, old: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError):
            await reader.read()
        old.close()
        _, new = await _enter(port)
        stack.callback(new.close)

    with ExitStack() as stack:
        async with asyncio.timeout(2 * WAIT_TIMEOUT_SECONDS):
            pool = await asyncio.gather(*[_enter(port) for _ in range(CROWD)])
            site.used_node().kill_group()
            began = time.monotonic()
            await asyncio.gather(*[follow(*connection) for connection in pool])
        return time.monotonic() - began


@pytest.mark.timeout(300)
def test_a_crowd_returns_after_a_failover(tmp_path: Path, version: str) -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with replicated(tmp_path, version) as (site, group):
        site.start_proxy()
        leader = group.leader()
        seconds = asyncio.run(_seconds_to_return(site))
        role = "follower" if leader.is_running else "leader"
        print(f"\nHAProxy {version}, {role} killed: {CROWD} clients wrote within {seconds:.1f} s")
