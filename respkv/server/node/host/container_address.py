"""Tells the probes in a container where its server listens.

The image's health check gets the server's environment, but neither its flags nor its file. So the
server records its address in the `--dir` of RESPKV_DEFAULTS, which is the image's volume.
"""

import contextlib
import json
import os
import socket
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:  # the probes start faster without it
    from respkv.base.config import Config

FILE: Final = "healthcheck.json"
_LOOPBACK: Final = {"*": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::*": "::1", "::": "::1"}


def image_volume() -> str:
    """Return the image's data directory; empty outside the image."""
    return dict(pairwise(os.environ.get("RESPKV_DEFAULTS", "").split())).get("--dir", "")


def _scope() -> list[str | None]:
    """Return what differs for a probe in another container, or one aimed at another server."""
    variables = ("RESPKV_HOST", "RESPKV_PORT", "RESPKV_TLS_PORT")
    return [socket.gethostname(), *map(os.environ.get, variables)]


def _options_for(config: Config) -> dict[str, Any]:
    hosts = [each.removeprefix("-") for each in config["bind"].split()] or ["*"]
    hosts = [_LOOPBACK.get(host, host) for host in hosts]
    has_tls = not config["port"] and bool(config["tls-port"])

    def path(name: str) -> str:
        found = config.tls_path(f"tls-{name}") if has_tls else ""
        return found and os.path.abspath(found)

    own = "client-" if path("client-cert-file") else ""
    needs_certificate = config["tls-auth-clients"] == "yes"
    return {
        "host": "127.0.0.1" if "127.0.0.1" in hosts else hosts[0],
        "port": config["port"] or config["tls-port"],
        "tls": has_tls,
        "tls_cacert": path("ca-cert-file") or path("cert-file"),
        "tls_cacertdir": path("ca-cert-dir"),
        "tls_cert": path(f"{own}cert-file") if needs_certificate else "",
        "tls_key": path(f"{own}key-file") if needs_certificate else "",
    }


def record_address(config: Config) -> None:
    """Record the connection options for this server, without secrets, if it runs in the image."""
    if volume := image_volume():
        with contextlib.suppress(OSError):  # the probes then use the environment
            os.makedirs(volume, 0o700, exist_ok=True)
            if _is_foreign(os.path.join(volume, FILE)):
                return
            # Overwritten in place, which also works on a full disk.
            descriptor = os.open(os.path.join(volume, FILE), os.O_WRONLY | os.O_CREAT, 0o600)
            with open(descriptor, "w", encoding="ascii") as file:
                json.dump([_scope(), _options_for(config)], file)
                file.truncate()


def _is_foreign(path: str) -> bool:
    """Return whether the name is taken by anything but a record, which a crash may have emptied."""
    if not os.path.isfile(path):
        return os.path.lexists(path)
    with open(path, "rb") as file:
        content = file.read(4096)
    return any(content) and not (content.startswith(b'[["') and b'"tls_cacert": ' in content)


def recorded_options() -> dict[str, Any]:
    """Return the connection options that this container's server has recorded, if any."""
    if volume := image_volume():
        with (
            contextlib.suppress(OSError, ValueError, TypeError),
            open(os.path.join(volume, FILE), "rb") as file,
        ):
            scope, options = json.load(file)
            if scope == _scope():
                return dict(options)
    return {}
