"""The process that serves HTTP beside this server: started, restarted and ended with it."""

import asyncio
import contextlib
import logging
import os
import subprocess
import time
from typing import Final

from respkv.cluster.view import has_tls_links
from respkv.config import Config
from respkv.network.listener import EVERYWHERE
from respkv.network.tls.contexts import has_client_files
from respkv.own_modules import run_module
from respkv.system import system

logger = logging.getLogger("respkv")

RESTART_SECONDS: Final = 1.0  # and longer each time, while it ends at once
RESTART_SECONDS_MAX: Final = 60.0
LONG_ENOUGH_SECONDS: Final = 10.0  # a process that ran for so long has run well
END_SECONDS: Final = 5.0


class HttpProcess:
    """`respkv http` with this server's options."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self._started_with: tuple[list[str], str] = [], ""
        self._changed = asyncio.Event()
        self._process: subprocess.Popen[bytes] | None = None

    def changed(self) -> None:
        """Restart the process if CONFIG SET has changed its options."""
        if self._started_with != self._wanted():
            self._changed.set()

    def read_certificates(self) -> None:
        """Have the process read its files again, if it has some."""
        if self._process is not None and {"--tls", "--https-cert"} & set(self._started_with[0]):
            self._process.send_signal(system.hang_up)

    async def run(self) -> None:
        """Keep one running while `http-port` names a port; cancelled, it ends the process."""
        pause = RESTART_SECONDS
        while True:
            self._changed.clear()
            arguments, _ = self._started_with = self._wanted()
            if not arguments:
                await self._changed.wait()
                continue
            began = time.monotonic()
            what = await self._run_once()
            if self._changed.is_set():
                continue
            if time.monotonic() - began > LONG_ENOUGH_SECONDS:
                pause = RESTART_SECONDS
            logger.warning("the HTTP process %s; it is started again in %.0f s", what, pause)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._changed.wait(), pause)
            pause = min(2 * pause, RESTART_SECONDS_MAX)

    def _start(self) -> "subprocess.Popen[bytes]":
        arguments, password = self._started_with
        return subprocess.Popen(
            [*run_module("respkv"), "http", *arguments],
            stdin=subprocess.PIPE,
            env={  # every user can read arguments
                **os.environ,
                "RESPKV_REQUIREPASS": password,
                "RESPKV_TLS_KEY_FILE_PASS": self._config[f"{self._shown()}-key-file-pass"],
                "RESPKV_HTTPS_KEY_PASS": self._config["tls-key-file-pass"],
            },
        )

    async def _run_once(self) -> str:
        """Run a process until it ends or the options change; return what has become of it."""
        try:
            process = self._process = self._start()
        except (OSError, ValueError) as error:  # the second: a zero byte in a password
            return f"cannot be started: {error}"
        ended = asyncio.create_task(asyncio.to_thread(process.wait))
        told = asyncio.create_task(self._changed.wait())
        try:
            await asyncio.wait((ended, told), return_when=asyncio.FIRST_COMPLETED)
        finally:
            self._process = None
            told.cancel()
            if not ended.done():
                process.terminate()
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(asyncio.shield(ended), END_SECONDS)
            if not ended.done():
                process.kill()
                await ended
        return "has ended"

    def _wanted(self) -> tuple[list[str], str]:
        """Return the process's arguments, or none if it should not run, and the password."""
        config = self._config
        port, password = config["http-port"], config["requirepass"]
        by_tls = not config["port"] or has_tls_links(config)
        node_port = config["tls-port"] if by_tls else config["port"]
        if not port or not node_port or not config["bind"]:
            return [], password
        bind = config["bind"].split()[0].removeprefix("-")
        host = EVERYWHERE.get(bind, bind)
        node = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(host, host)
        return [
            *("--bind", host, "--port", f"{port}", "--node", f"{node}:{node_port}"),
            *("--protected-mode", "yes" if config["protected-mode"] else "no"),
            *(self._files_of_tls() if by_tls else []),
            *(self._files_of_https() if config["http-tls"] else []),
            "--ends-with-input",
        ], password

    def _shown(self) -> str:
        """Return how the options begin whose certificate is shown to nodes."""
        return "tls-client" if has_client_files(self._config) else "tls"

    def _files_of_tls(self) -> list[str]:
        config = self._config
        # Without an authority, the node's own certificate is the one to believe.
        ca_file = config["tls-ca-cert-file"] or config["tls-cert-file"]
        files = {"--cacert": ca_file, "--cacertdir": config["tls-ca-cert-dir"]}
        own = self._shown()
        files.update({"--cert": config[f"{own}-cert-file"], "--key": config[f"{own}-key-file"]})
        return ["--tls", *[word for pair in files.items() if pair[1] for word in pair]]

    def _files_of_https(self) -> list[str]:
        config = self._config
        return ["--https-cert", config["tls-cert-file"], "--https-key", config["tls-key-file"]]
