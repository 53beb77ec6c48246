"""The proxy's own logic beside simulated nodes, with links that a test can break at any byte."""

import errno
from collections.abc import Callable
from typing import Any

import redis

from respkv.proxy.host import TICK_SECONDS, Address, Receiver
from respkv.proxy.proxy import Proxy
from respkv.proxy.session import Session
from respkv.proxy.shared import Options
from respkv.testing.simulation.wire import End, Wire
from respkv.testing.simulation.world import MILLISECOND, SECOND
from tests.harness.client import Client
from tests.harness.simulated import SimulatedCluster, SimulatedNode
from tests.harness.sockets import VirtualSocket, connection_class
from tests.harness.wait import WAIT_TIMEOUT_SECONDS

PORT = 6379
UNLIMITED = 1 << 62


class TappedLink:
    """The proxy's end of a connection to a node. It breaks when one of its budgets is used up."""

    def __init__(self, host: SimulatedProxy, node: SimulatedNode, receiver: Any) -> None:
        self.node = node
        self.is_probe = not isinstance(receiver.owner, Session)
        self.requests_left = self.replies_left = UNLIMITED  # bytes
        self.sent, self.received = bytearray(), bytearray()
        self.is_dropping = False  # all its packets
        self.is_muted = False  # only the replies, and the kernel does not notice
        self._host = host
        self._receiver = receiver
        self.wire = Wire(self, self, 30_000 + len(host.links), node.machine)
        receiver.connection_made(self)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.wire.near, name)

    def call_soon(self, call: Callable[[], object]) -> None:
        self._host.later(0, call)

    def write(self, data: bytes) -> None:
        if not self.is_dropping:
            self.sent += data[: self.requests_left]
            self.wire.near.write(data[: self.requests_left])
            self.requests_left -= len(data)
            if self.requests_left <= 0:
                self.sever()

    def abort(self) -> None:
        if not self.is_dropping:
            self.wire.near.abort()

    def reset(self) -> None:
        self.wire.reset()

    def sever(self) -> None:
        """Fail for the proxy. The node still gets what was sent, and never learns of the end."""
        self.is_dropping = True
        self.call_soon(lambda: self._receiver.connection_lost(ConnectionResetError("reset")))

    def connection_made(self, _: object) -> None:
        pass

    def data_received(self, data: bytes) -> None:
        if not (self.is_dropping or self.is_muted):
            passed = data[: self.replies_left]
            self.received += passed
            self.replies_left -= len(data)
            if self.replies_left <= 0:
                self.sever()
            if passed:
                self._receiver.data_received(passed)

    def eof_received(self) -> bool:
        return self.is_dropping or self._receiver.eof_received()

    def connection_lost(self, error: Exception | None) -> None:
        if not self.is_dropping:
            self._receiver.connection_lost(error)


class ProxySocket(VirtualSocket):
    """A client's socket to the proxy."""

    def __init__(self, host: SimulatedProxy, seconds: float | None, address: str) -> None:
        self._world, self._seconds = host.world, seconds
        self._received, self._has_ended, self._reader = bytearray(), False, None
        self.session = host.proxy.accept()
        self.wire: Any = self
        self.near = End(host.world, self, self.call_soon, (20_000, PORT))
        self.far = End(host.world, self.session, lambda call: host.later(0, call), (PORT, 20_000))
        self.near.other, self.far.other = self.far, self.near
        self.far._extra["peername"] = (address, 20_000)
        self.session.connection_made(self.far)
        self.sent_at = host.world.now

    def sendall(self, data: bytes) -> None:
        self.sent_at = self._world.now
        super().sendall(data)


class SimulatedProxy:
    """A `Host` on the virtual time of a cluster, and the proxy that runs on it."""

    def __init__(
        self, cluster: SimulatedCluster, first: SimulatedNode | None = None, **options: Any
    ) -> None:
        """Start at the node `first`, and wait until it has answered, if it does."""
        self.cluster, self.world = cluster, cluster.world
        self.links: list[TappedLink] = []
        self.clock_offset_us = options.pop("clock_offset_us", 0)
        self.is_alive = True
        self.on_link: Callable[[TappedLink], object] = id
        self._sockets: list[ProxySocket] = []
        nodes = options.pop("nodes", cluster.nodes)
        self._first: int | None = nodes.index(first or nodes[0])
        addresses = [("127.0.0.1", node.port) for node in nodes]
        self.proxy = Proxy(self, Options(addresses, **options))
        self.report = self.proxy.shared.report
        self._tick()
        cluster.advance(0.02)

    @property
    def node(self) -> SimulatedNode:
        """The node that the proxy uses."""
        return self._node_at(self.proxy.shared.nodes.current.address)

    @property
    def link(self) -> TappedLink:
        """The newest link of a session."""
        return [link for link in self.links if not link.is_probe][-1]

    def socket(self, seconds: float | None = 60, address: str = "127.0.0.1") -> ProxySocket:
        if not self.is_alive:
            raise ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
        self._sockets.append(ProxySocket(self, seconds, address))
        return self._sockets[-1]

    def client(self, *commands: str, **options: Any) -> Client:
        """Return a client that never retries, after these commands have succeeded."""
        client = Client(self.socket(**options))
        for command in commands:
            assert not isinstance(reply := client.pipeline(command)[0], Exception), reply
        return client

    def redis(self, **options: Any) -> redis.Redis:
        kind = connection_class(lambda _, seconds: self.socket(seconds))
        options = {"socket_timeout": WAIT_TIMEOUT_SECONDS, **options}
        return redis.Redis(connection_pool=redis.ConnectionPool(connection_class=kind, **options))

    def die(self, with_host: bool = False) -> None:
        """End as a killed process does, or without a word to the nodes."""
        self.is_alive = False
        for link in self.links:
            if with_host:
                link.wire.near.lose(None)
            else:
                link.abort()
        for socket in self._sockets:
            socket.far.close()

    def later(self, delay: int, call: Callable[[], object]) -> None:
        self.world.after(delay, lambda: self._run(call))

    def _run(self, call: Callable[[], object]) -> None:
        try:
            if self.is_alive:
                call()
        except Exception as error:  # a client library could swallow it
            self.cluster._network.failure = error
            raise

    def _tick(self) -> None:
        self.proxy.tick()
        self.later(round(TICK_SECONDS * SECOND), self._tick)

    def _node_at(self, address: Address) -> SimulatedNode:
        return next(node for node in self.cluster.nodes if node.port == address[1])

    # --- Host ------------------------------------------------------------------------------------

    def now(self) -> float:
        return 1 + self.world.now / SECOND

    def unix_us(self) -> int:
        return self.cluster.nodes[0].machine.now_us() + self.clock_offset_us

    def random_bytes(self, count: int) -> bytes:
        first, self._first = self._first, None
        if first is not None:
            return first.to_bytes(count)
        return bytes([self.world.rng.below(256) for _ in range(count)])

    def connect(self, address: Address, receiver: Receiver) -> Callable[[], object]:
        def connected() -> None:
            node = self._node_at(address)
            if not node.machine.booted:
                receiver.connection_lost(ConnectionRefusedError("Connection refused"))
            elif receiver.owner is not None:
                self.links.append(link := TappedLink(self, node, receiver))
                self.cluster._network._sockets.append(link)  # so a crash resets it
                self.on_link(link)

        self.later(MILLISECOND, connected)
        return lambda: None

    def has_waited(self, transport: Any) -> bool:
        socket = next(each for each in self._sockets if each.far is transport)
        return self.world.now - socket.sent_at > 10 * MILLISECOND

    def is_dropping(self, transport: Any) -> bool:
        return transport.is_dropping


def lose_replies(proxy: SimulatedProxy, client: Client, *commands: Any) -> None:
    """Let a client's commands run, and break its link, the newest, before the first reply."""
    proxy.link.replies_left = 0
    client.send_all(*commands)


def drop_link(proxy: SimulatedProxy) -> None:
    """Reset the newest link, and let the proxy notice."""
    proxy.link.reset()
    proxy.cluster.advance(0.01)


def texts(replies: list[Any]) -> list[Any]:
    """Return the replies with errors as strings."""
    return [str(each) if isinstance(each, Exception) else each for each in replies]
