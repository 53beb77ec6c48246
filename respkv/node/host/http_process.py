"""Supervises the HTTP child process: starts it, restarts it, and stops it with the server."""

import asyncio
import contextlib
import logging
import os
import subprocess
import time
from typing import Final

from respkv.cluster.view import has_tls_links
from respkv.config import Config
from respkv.network.listener import WILDCARD_HOSTS
from respkv.network.tls.contexts import has_client_files
from respkv.own_modules import run_module
from respkv.system import system

logger = logging.getLogger("respkv")

RESTART_SECONDS: Final = 1.0  # initial backoff, doubled after each early exit
RESTART_SECONDS_MAX: Final = 60.0
STABLE_SECONDS: Final = 10.0  # uptime after which the backoff is reset
TERMINATE_SECONDS: Final = 5.0


class HttpProcess:
    """Runs `respkv http` with arguments derived from this server's configuration."""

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
        """Send SIGHUP to the process, so that it reloads its certificates, if it uses any."""
        if self._process is not None and {"--tls", "--https-cert"} & set(self._started_with[0]):
            self._process.send_signal(system.sighup)

    async def run(self) -> None:
        """Supervise the process while `http-port` is set. Cancelling this task stops it."""
        pause = RESTART_SECONDS
        while True:
            self._changed.clear()
            arguments, _ = self._started_with = self._wanted()
            if not arguments:
                await self._changed.wait()
                continue
            began = time.monotonic()
            outcome = await self._run_once()
            if self._changed.is_set():
                continue
            if time.monotonic() - began > STABLE_SECONDS:
                pause = RESTART_SECONDS
            logger.warning("the HTTP process %s; it is started again in %.0f s", outcome, pause)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._changed.wait(), pause)
            pause = min(2 * pause, RESTART_SECONDS_MAX)

    def _start(self) -> "subprocess.Popen[bytes]":
        arguments, password = self._started_with
        return subprocess.Popen(
            [*run_module("respkv"), "http", *arguments],
            stdin=subprocess.PIPE,
            env={  # not as arguments, which every local user can read
                **os.environ,
                "RESPKV_REQUIREPASS": password,
                "RESPKV_TLS_KEY_FILE_PASS": self._config[
                    f"{self._client_cert_prefix()}-key-file-pass"
                ],
                "RESPKV_HTTPS_KEY_PASS": self._config["tls-key-file-pass"],
            },
        )

    async def _run_once(self) -> str:
        """Run the process until it exits or its options change. Return the outcome for the log."""
        try:
            process = self._process = self._start()
        except (OSError, ValueError) as error:  # ValueError: a NUL byte in a password
            return f"cannot be started: {error}"
        ended = asyncio.create_task(asyncio.to_thread(process.wait))
        changed = asyncio.create_task(self._changed.wait())
        try:
            await asyncio.wait((ended, changed), return_when=asyncio.FIRST_COMPLETED)
        finally:
            self._process = None
            changed.cancel()
            if not ended.done():
                process.terminate()
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(asyncio.shield(ended), TERMINATE_SECONDS)
            if not ended.done():
                process.kill()
                await ended
        return "has exited"

    def _wanted(self) -> tuple[list[str], str]:
        """Return the process's arguments (empty if it should not run) and the password."""
        config = self._config
        port, password = config["http-port"], config["requirepass"]
        by_tls = not config["port"] or has_tls_links(config)
        node_port = config["tls-port"] if by_tls else config["port"]
        if not port or not node_port or not config["bind"]:
            return [], password
        bind = config["bind"].split()[0].removeprefix("-")
        host = WILDCARD_HOSTS.get(bind, bind)
        node = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(host, host)
        return [
            *("--bind", host, "--port", f"{port}", "--node", f"{node}:{node_port}"),
            *("--protected-mode", "yes" if config["protected-mode"] else "no"),
            *(self._tls_arguments() if by_tls else []),
            *(self._https_arguments() if config["http-tls"] else []),
            "--ends-with-input",
        ], password

    def _client_cert_prefix(self) -> str:
        """Return the prefix of the directives for the certificate that is presented to nodes."""
        return "tls-client" if has_client_files(self._config) else "tls"

    def _tls_arguments(self) -> list[str]:
        config = self._config
        # Without a CA certificate, trust the node's own certificate.
        ca_file = config["tls-ca-cert-file"] or config["tls-cert-file"]
        files = {"--cacert": ca_file, "--cacertdir": config["tls-ca-cert-dir"]}
        own = self._client_cert_prefix()
        files.update({"--cert": config[f"{own}-cert-file"], "--key": config[f"{own}-key-file"]})
        return ["--tls", *[word for pair in files.items() if pair[1] for word in pair]]

    def _https_arguments(self) -> list[str]:
        config = self._config
        return ["--https-cert", config["tls-cert-file"], "--https-key", config["tls-key-file"]]
