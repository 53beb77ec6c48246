"""The TCP ports at which clients come in: `port`, `tls-port`, and those of `client-listener`."""

import asyncio
from collections.abc import Callable

from respkv.cluster.view import bus_port
from respkv.config import Config
from respkv.network.listener import ListeningPorts
from respkv.network.tls.server import TlsDoor


class ClientPorts:
    """All of them listen at the addresses of `bind`; `door` is for those who come in by TLS."""

    def __init__(
        self, factory: Callable[[], asyncio.BaseProtocol], config: Config, door: TlsDoor
    ) -> None:
        self._factory = factory
        self._config = config
        self._door = door
        self._ports: dict[tuple[int, bool], ListeningPorts] = {}  # by number, and if it has TLS

    @property
    def numbers(self) -> list[int]:
        """The ports that are open."""
        return [number for (number, _), listening in self._ports.items() if listening.port]

    def listen(self) -> None:
        """Listen where the options say, and nowhere else any more; established connections stay.

        Raises:
            OSError: it cannot listen there; the text says which options choose another place. Some
            ports may have changed already, so this has to be called again with the old options.
        """
        config = self._config
        wanted = {(config["port"], False): "--port or --bind"} if config["port"] else {}
        if config["tls-port"]:
            if config["tls-port"] == config["port"]:
                raise OSError(
                    f"tls-port {config['port']}: that is the port without TLS; give it a port of its "
                    "own, or set port to 0"
                )
            wanted[config["tls-port"], True] = "--tls-port or --bind"
        for number in config["client-listener"].ports:
            taken_by = self._other_use(number)
            if taken_by:
                raise OSError(f"client-listener {number}: {taken_by}; give it a port of its own")
            wanted[number, False] = "--client-listener"
        for number, has_tls in wanted:
            if (number, not has_tls) in self._ports.keys() - wanted.keys():
                self._ports.pop((number, not has_tls)).close()  # before it can be of the other kind
        for place, options in wanted.items():
            if place not in self._ports:
                factory = self._door.leading_to(self._factory) if place[1] else self._factory
                self._ports[place] = ListeningPorts(factory, options, config["tcp-backlog"])
            self._ports[place].listen(config["bind"].split(), place[0])
        for place in self._ports.keys() - wanted.keys():
            self._ports.pop(place).close()

    def _other_use(self, port: int) -> str:
        """Return what else the options need a port for; empty for nothing."""
        config = self._config
        if port == config["port"]:
            return "that is the ordinary port already"
        if port == config["tls-port"]:
            return "that is tls-port already"
        if port == config["http-port"]:
            return "that is http-port already"
        if config["cluster-enabled"] and port == bus_port(config):
            return "other nodes come in there, at cluster-port or port + 10000"
        return ""

    def close(self) -> None:
        """Listen no more."""
        for listening in self._ports.values():
            listening.close()
