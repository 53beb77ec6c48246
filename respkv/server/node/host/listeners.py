"""The TCP listeners for clients: `port`, `tls-port`, and the ports of `client-listener`."""

import asyncio
from collections.abc import Callable

from respkv.base.config import Config
from respkv.replication.cluster.view import bus_port
from respkv.server.network.acceptor import AcceptLimit
from respkv.server.network.descriptors import DescriptorBudget
from respkv.server.network.listener import ListeningPorts
from respkv.server.network.tls.server import TlsAcceptor


class ClientPorts:
    """The client listeners, all on the `bind` addresses. `tls_server` handles `tls-port`."""

    def __init__(
        self,
        factory: Callable[[], asyncio.BaseProtocol],
        config: Config,
        tls_server: TlsAcceptor,
        limit: AcceptLimit | None,
        budget: DescriptorBudget,
    ) -> None:
        self._budget = budget
        self._limit = limit
        self._factory = factory
        self._config = config
        self._tls_server = tls_server
        self._ports: dict[tuple[int, bool], ListeningPorts] = {}  # by (port, uses TLS)

    @property
    def numbers(self) -> list[int]:
        """The open port numbers."""
        return [number for (number, _), listening in self._ports.items() if listening.port]

    def listen(self) -> None:
        """Open the configured ports, and close all others. Established connections stay open.

        Raises:
            OSError: a port cannot be bound. The message names the options that change it.
                Some ports may have changed already, so call this again with the old configuration.
        """
        config = self._config
        wanted = {(config["port"], False): "--port or --bind"} if config["port"] else {}
        if config["tls-port"]:
            if config["tls-port"] == config["port"]:
                raise OSError(
                    f"tls-port {config['port']}: already used by port; choose another port, or set "
                    "port to 0"
                )
            wanted[config["tls-port"], True] = "--tls-port or --bind"
        for number in config["client-listener"].ports:
            conflict = self._other_use(number)
            if conflict:
                raise OSError(f"client-listener {number}: {conflict}; choose another port")
            wanted[number, False] = "--client-listener"
        for number, has_tls in wanted:
            if (number, not has_tls) in self._ports.keys() - wanted.keys():
                # Free the port to switch TLS on or off
                self._ports.pop((number, not has_tls)).close()
        for key, options in wanted.items():
            if key not in self._ports:
                factory = self._tls_server.wrap_factory(self._factory) if key[1] else self._factory
                self._ports[key] = ListeningPorts(
                    factory, options, config["tcp-backlog"], self._limit, self._budget
                )
            self._ports[key].listen(config["bind"].split(), key[0])
        for key in self._ports.keys() - wanted.keys():
            self._ports.pop(key).close()
        self.keep_alive()

    def keep_alive(self) -> None:
        """Apply `tcp-keepalive` to new connections."""
        for listening in self._ports.values():
            listening.keep_alive(self._config["tcp-keepalive"])

    def _other_use(self, port: int) -> str:
        """Return which other option already uses a port, or "" if none does."""
        config = self._config
        if port == config["port"]:
            return "already used by port"
        if port == config["tls-port"]:
            return "already used by tls-port"
        if port == config["http-port"]:
            return "already used by http-port"
        if config["cluster-enabled"] and port == bus_port(config):
            return "already used by the cluster bus (cluster-port, or port + 10000)"
        return ""

    def close(self) -> None:
        """Close all client listeners."""
        for listening in self._ports.values():
            listening.close()
