"""Tells a service manager when the server is ready, and writes the file with the process id."""

import asyncio
import contextlib
import logging
import os
import socket
from typing import Final

from respkv.config import Config

logger = logging.getLogger("respkv")

_PATIENCE_SECONDS: Final = 30  # that systemd is asked for, again and again while loading
_TOLD_EACH_SECONDS: Final = 10


class Supervision:
    """systemd's side of `supervised`: https://www.freedesktop.org/software/systemd/man/sd_notify."""

    def __init__(self, config: Config) -> None:
        self._pid_path = ""  # once it is written
        self._wanted_path = config["pidfile"]
        self._is_ready = False
        self._address = ""
        if config["supervised"] in ("systemd", "auto"):
            self._address = os.environ.get("NOTIFY_SOCKET", "")
        if not self._address and config["supervised"] not in ("no", "auto"):
            logger.warning("supervised %s: there is no systemd to tell", config["supervised"])

    def begin(self) -> None:
        """Write the file: this server has the port and the directory, and no other."""
        if self._wanted_path:
            path = os.path.abspath(self._wanted_path)
            try:
                with open(path, "w", encoding="ascii") as file:
                    file.write(f"{os.getpid()}\n")
                self._pid_path = path
            except OSError as error:
                logger.warning("pidfile %s: %s", path, error.strerror)

    async def ask_for_patience(self) -> None:
        """Keep systemd from giving up while the server loads, however long that takes."""
        while self._address and not self._is_ready:
            self._tell(f"EXTEND_TIMEOUT_USEC={_PATIENCE_SECONDS * 1_000_000}")
            await asyncio.sleep(_TOLD_EACH_SECONDS)

    def ready(self) -> None:
        """Tell systemd that the server is ready, so that units that wait for it can start."""
        if not self._is_ready:
            self._is_ready = True
            self._tell("READY=1")

    def end(self) -> None:
        """Remove the file."""
        if self._pid_path:
            with contextlib.suppress(OSError):
                os.remove(self._pid_path)

    def _tell(self, state: str) -> None:
        address = self._address
        if not address:
            return
        if address.startswith("@"):  # how an abstract socket is written
            address = "\0" + address[1:]
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            try:
                manager.sendto(state.encode(), address)
            except OSError as error:
                logger.warning("systemd cannot be told %s: %s", state, error)
