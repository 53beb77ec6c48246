"""Peer addresses: names are resolved on every dial, and an announced host is also tried."""

import socket
import threading
from typing import Any

import pytest

from respkv.server.network.peer.transport import PeerNetwork
from tests.harness.wait import until
from tests.server.network.peers import peer_network

pytestmark = pytest.mark.system

HOST = "127.0.0.1"


def closed_address() -> str:
    """Return a loopback address without a listener."""
    return "127.0.0.9"


class FakeResolver:
    """A fake resolver whose answers the test can change."""

    def __init__(self) -> None:
        self.addresses: dict[str, str] = {}
        self.asked = 0
        self.responds = threading.Event()
        self.responds.set()

    def __call__(self, host: str, port: int, *_: Any) -> list[Any]:
        self.asked += 1
        self.responds.wait()
        if host not in self.addresses:
            raise socket.gaierror(socket.EAI_NONAME, "not known")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (self.addresses[host], port))]


def network(number: int, names: FakeResolver, states: list[tuple[int, bool]]) -> PeerNetwork:
    return peer_network(
        number, f"node-{number}", "cluster", b"secret", lambda *_: None,
        lambda peer, up: states.append((peer, up)), 1 << 20, lambda: 0.1, resolve=names,
    )  # fmt: skip


async def test_peer_is_found_again_after_its_name_resolves_to_a_new_address() -> None:
    names, states = FakeResolver(), [(0, False)]
    a, b = network(1, names, states), network(2, names, [])
    try:
        port = b.listen(HOST, 0)
        a_port = a.listen(HOST, 0)
        b.set_peer(1, "node-1", HOST, a_port)
        names.addresses["b.example"] = closed_address()
        a.set_peer(2, "node-2", "b.example", port)
        await until(lambda: names.asked > 2)
        assert (2, True) not in states
        names.addresses["b.example"] = HOST
        await until(lambda: states[-1] == (2, True))
        names.addresses["b.example"] = closed_address()
        await b.close()
        await until(lambda: states[-1] == (2, False))
        b = network(2, names, [])
        b.listen(HOST, port)
        b.set_peer(1, "node-1", HOST, a_port)
        names.addresses["b.example"] = HOST
        await until(lambda: states[-1] == (2, True))
    finally:
        await a.close()
        await b.close()


async def test_peer_is_found_after_its_name_did_not_resolve_for_a_while() -> None:
    names, states = FakeResolver(), [(0, False)]
    a, b = network(1, names, states), network(2, names, [])
    try:
        b.set_peer(1, "node-1", HOST, a.listen(HOST, 0))
        a.set_peer(2, "node-2", "b.example", b.listen("127.0.0.2", 0))
        await until(lambda: names.asked > 2 and states[-1] == (2, False))
        names.addresses["b.example"] = "127.0.0.2"
        await until(lambda: states[-1] == (2, True))
    finally:
        await a.close()
        await b.close()


async def test_hung_name_server_does_not_hide_the_address_that_a_peer_connected_from() -> None:
    names, states = FakeResolver(), [(0, False)]
    names.responds.clear()
    a, b = network(1, names, states), network(2, names, [])
    try:
        b.set_peer(1, "node-1", HOST, a.listen(HOST, 0))
        a.set_peer(2, "node-2", "b.example", b.listen("127.0.0.2", 0), "127.0.0.2")
        await until(lambda: states[-1] == (2, True))
        assert names.asked == 1
    finally:
        names.responds.set()
        await a.close()
        await b.close()


async def test_announced_host_is_tried_if_the_name_does_not_lead_to_the_peer() -> None:
    names, states = FakeResolver(), [(0, False)]
    a, b, other_node = network(1, names, states), network(2, names, []), network(3, names, [])
    try:
        port = b.listen("127.0.0.2", 0)
        other_node.listen("127.0.0.3", port)  # another node now has the old address
        b.set_peer(1, "node-1", HOST, a.listen(HOST, 0))
        names.addresses["gone.example"] = "127.0.0.3"
        a.set_peer(2, "node-2", "gone.example", port, "127.0.0.2")
        await until(lambda: states[-1] == (2, True))
        assert other_node.counters.refused >= 1
    finally:
        for node in (a, b, other_node):
            await node.close()


async def test_peers_receive_an_announcement_at_once_or_when_their_link_opens() -> None:
    received: list[bytes] = []
    names, states = FakeResolver(), [(0, False)]
    a, b = network(1, names, states), network(2, names, [])
    b.on_announcement = received.append
    try:
        port = b.listen(HOST, 0)
        b.set_peer(1, "node-1", HOST, a.listen(HOST, 0))
        a.announce(b"before")
        a.set_peer(2, "node-2", HOST, port)
        await until(lambda: received == [b"before"])
        a.announce(b"now")
        await until(lambda: received == [b"before", b"now"])
    finally:
        await a.close()
        await b.close()
