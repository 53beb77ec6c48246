"""URLs that name several nodes: redis://user:password@one:6379,two:6379/0."""

import re
from typing import Any, Final
from urllib.parse import urlsplit

from respkv.client.connections import Address

DEFAULT_PORT: Final = 6379
CONNECT_SECONDS: Final = 2.0  # for each node
_PARTS: Final = re.compile(r"(rediss?://(?:[^/?#]*@)?)([^/?#]*)(.*)", re.DOTALL)


def split_url(url: str) -> tuple[str, list[Address]]:
    """Return the URL of the first node, and the addresses of all; none for a Unix socket."""
    parts = _PARTS.fullmatch(url)
    if parts is None:
        return url, []  # redis-py rejects any scheme but unix://
    hosts = parts[2].split(",")
    nodes = [urlsplit("//" + host.strip()) for host in hosts]
    if not all(node.hostname for node in nodes):
        raise ValueError("the URL lacks a host; write redis://HOST:PORT,HOST:PORT")
    addresses = [(str(node.hostname), node.port or DEFAULT_PORT) for node in nodes]
    return parts[1] + hosts[0] + parts[3], addresses


def probe_settings(settings: dict[str, Any]) -> dict[str, Any]:
    """Return the settings that it takes to reach a node and log in, which suit either mode."""
    names = ("username", "password", "credential_provider", "connection_class", "ssl_", "socket_")
    needed = {name: value for name, value in settings.items() if name.startswith(names)}
    return {"socket_timeout": CONNECT_SECONDS, **needed}


def shows_cluster_mode(hello: Any) -> bool:
    """Return whether the reply to HELLO, which needs no permission, comes from a cluster node."""
    words = list(hello.values()) if isinstance(hello, dict) else hello
    return "cluster" in words or b"cluster" in words
