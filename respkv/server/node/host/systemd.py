"""Service manager integration: systemd readiness notification, and the pidfile."""

import asyncio
import contextlib
import logging
import os
import socket
from typing import Final

from respkv.base.config import Config

logger = logging.getLogger("respkv")

# In NOTIFY_SOCKET, before the number of an inherited socket: a node of `respkv server --processes`
# notifies its supervisor.
DESCRIPTOR_PREFIX: Final = "fd:"
READY: Final = "READY=1"
_EXTEND: Final = "EXTEND_TIMEOUT_USEC=30000000"  # sent repeatedly while loading, or saving to stop
_EXTEND_INTERVAL_SECONDS: Final = 10


def notify_address(config: Config) -> str:
    """Return the service manager's notification socket, or "" if the node is not supervised."""
    is_supervised = config["supervised"] in ("systemd", "auto")
    return os.environ.get("NOTIFY_SOCKET", "") if is_supervised else ""


def notify(address: str, state: str) -> None:
    """Send a state to the service manager, if there is one."""
    if not address:
        return
    if address.startswith(DESCRIPTOR_PREFIX):
        with contextlib.suppress(OSError):  # the supervisor has exited, and this node follows
            os.write(int(address.removeprefix(DESCRIPTOR_PREFIX)), state.encode())
        return
    if address.startswith("@"):  # systemd's notation for an abstract socket
        address = "\0" + address[1:]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        try:
            manager.sendto(state.encode(), address)
        except OSError as error:
            logger.warning("cannot send %s to systemd: %s", state, error)


class ServiceManager:
    """Implements `supervised` and `pidfile`.

    The protocol is at https://www.freedesktop.org/software/systemd/man/sd_notify.
    """

    def __init__(self, config: Config) -> None:
        self._pid_path = ""  # set once the pidfile is written
        self._wanted_path = config["pidfile"]
        self._is_ready = False
        self._address = notify_address(config)
        if not self._address and config["supervised"] not in ("no", "auto"):
            logger.warning(
                "supervised %s: no systemd notification socket was found", config["supervised"]
            )

    def begin(self) -> None:
        """Write the pidfile. Call this only once the server holds its ports and its directory."""
        if self._wanted_path:
            path = os.path.abspath(self._wanted_path)
            try:
                with open(path, "w", encoding="ascii") as file:
                    file.write(f"{os.getpid()}\n")
                self._pid_path = path
            except OSError as error:
                logger.warning("pidfile %s: %s", path, error.strerror)

    async def extend_startup_timeout(self) -> None:
        """Extend systemd's startup timeout repeatedly, for as long as loading takes."""
        while self._address and not self._is_ready:
            self.still_starting()
            await asyncio.sleep(_EXTEND_INTERVAL_SECONDS)

    def still_starting(self) -> None:
        """Extend systemd's startup timeout once, unless the server is ready."""
        if not self._is_ready:
            notify(self._address, _EXTEND)

    async def extend_stop_timeout(self, work: asyncio.Task[None]) -> None:
        """Extend systemd's stop timeout repeatedly, until `work` is done."""
        while not work.done():
            notify(self._address, _EXTEND)
            await asyncio.sleep(_EXTEND_INTERVAL_SECONDS)

    def ready(self) -> None:
        """Notify systemd that the server is ready, so that dependent units can start."""
        if not self._is_ready:
            self._is_ready = True
            notify(self._address, READY)

    def end(self) -> None:
        """Remove the pidfile."""
        if self._pid_path:
            with contextlib.suppress(OSError):
                os.remove(self._pid_path)
