"""The listener on `sentinel-port`, which takes plaintext and TLS connections alike.

Some clients have one TLS setting for Sentinels and data, and others have two. A client's first
byte shows which protocol it speaks, so one port can serve both.
"""

import asyncio
from collections.abc import Callable
from itertools import count
from typing import Any, Final

from respkv.replication.cluster.redirect import ClientEndpoint
from respkv.server.member.replicated.sentinel.group import Instance, MonitoredGroup
from respkv.server.member.replicated.sentinel.session import SentinelSession
from respkv.server.network.listener import ListeningPorts
from respkv.server.network.tls.server import TlsAcceptor
from respkv.server.network.tls.transport import HANDSHAKE_SECONDS
from respkv.server.node.node import Node

TLS_HANDSHAKE: Final = 0x16  # the type of a TLS client's first record; no command begins with it


class SentinelPort:
    """Accepts Sentinel clients, and notifies those that have subscribed."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._sessions: dict[int, SentinelSession] = {}
        self._ids = count(1)
        self._instances: list[Instance | None] = []  # at the last tick, without and with TLS
        self._ports = ListeningPorts(
            self._accept, "--sentinel-port or --bind", budget=node.descriptors
        )
        node.descriptors.sessions.append(self._sessions)
        node.polling_hosts = self._polling_hosts

    def listen(self) -> None:
        """Listen on `sentinel-port`, if it is set.

        Raises:
            OSError: the address cannot be bound.
        """
        config = self._node.config
        port = config["sentinel-port"]
        self._ports.listen(config["bind"].split() if port else [], port)
        self.keep_alive()

    def keep_alive(self) -> None:
        """Apply `tcp-keepalive` to new connections."""
        self._ports.keep_alive(self._node.config["tcp-keepalive"])

    def close(self) -> None:
        """Stop listening."""
        self._ports.close()

    def tick(self) -> None:
        """Announce what no election has caused: a node is down, is back, or has a new address."""
        if self._node.config["sentinel-port"]:
            endpoints = ClientEndpoint(""), ClientEndpoint("", has_tls=True)
            groups = [MonitoredGroup(self._node, endpoint) for endpoint in endpoints]
            instances = [each for group in groups for each in (group.master, *group.replicas)]
            if instances != self._instances:
                self._instances = instances
                self.publish_events()

    def publish_events(self) -> None:
        """Send all subscribers the events that they are due."""
        for session in list(self._sessions.values()):
            session.publish_events()

    def close_subscribers(self) -> None:
        """Close subscribers so that they try another node: this one would miss a failover."""
        for session in list(self._sessions.values()):
            session.close_if_subscribed()

    def _polling_hosts(self) -> set[str]:
        """Return the hosts with a client that learns of a failover only when it next asks."""
        return {session.host for session in self._sessions.values() if session.may_poll}

    def _accept(self) -> Any:
        tls = self._node.certificates.tls_server
        return self._session() if tls.context is None else _ProtocolDetector(self._session, tls)

    def _session(self) -> SentinelSession:
        return SentinelSession(self._node, self._sessions, next(self._ids))


class _ProtocolDetector(asyncio.Protocol):
    """Waits for a connection's first bytes, and then replaces itself with a session."""

    def __init__(self, factory: Callable[[], Any], tls: TlsAcceptor) -> None:
        self._factory = factory
        self._tls = tls

    def connection_made(self, transport: Any) -> None:
        """Wait for data. A client that stays silent becomes a plaintext session, which counts."""
        self._transport = transport
        self._timer = asyncio.get_running_loop().call_later(HANDSHAKE_SECONDS, self._begin, False)

    def data_received(self, data: bytes) -> None:
        """Choose the protocol, and pass it the data."""
        has_tls = data[0] == TLS_HANDSHAKE and self._tls.context is not None
        self._begin(has_tls).data_received(data)

    def connection_lost(self, error: Exception | None) -> None:
        """Stop waiting."""
        self._timer.cancel()

    def _begin(self, has_tls: bool) -> Any:
        self._timer.cancel()
        protocol = (self._tls.wrap_factory(self._factory) if has_tls else self._factory)()
        self._transport.set_protocol(protocol)
        protocol.connection_made(self._transport)
        return protocol
