"""Supervises the HTTP child process: starts it, restarts it, and stops it with the server."""

import asyncio
import contextlib
import json
import logging
import os
import subprocess
import time
from collections.abc import Callable
from typing import Final

from respkv.base.config import Config
from respkv.base.own_modules import run_module
from respkv.base.system import system
from respkv.replication.cluster.view import has_tls_links
from respkv.server.network.listener import WILDCARD_HOSTS
from respkv.server.network.tls.contexts import has_client_files
from respkv.server.node.acl.hash_logins import Credentials

logger = logging.getLogger("respkv")

RESTART_SECONDS: Final = 1.0  # initial backoff, doubled after each early exit
RESTART_SECONDS_MAX: Final = 60.0
STABLE_SECONDS: Final = 10.0  # uptime after which the backoff is reset
TERMINATE_SECONDS: Final = 5.0
INPUT_BYTES_MAX: Final = 16 << 10  # fits into a pipe, so that a frozen process blocks no write


class HttpProcess:
    """Runs `respkv http` with arguments derived from this server's configuration."""

    def __init__(self, config: Config, credentials: Callable[[], Credentials]) -> None:
        self._config = config
        self._credentials = credentials
        self._arguments: list[str] = []
        self._sent = Credentials("", [])
        self._input_bytes = 0
        self._changed = asyncio.Event()
        self._process: subprocess.Popen[bytes] | None = None
        self._is_listening = False
        self._has_old_certificates = False  # they were reloaded while the process started

    def is_starting(self) -> bool:
        """Return whether the port is about to open; False while a failed process awaits a retry."""
        return self._changed.is_set() or (self._process is not None and not self._is_listening)

    def changed(self) -> None:
        """Restart the process if its options have changed, and send it new passwords.

        A password changes on all nodes at once, so a restart would fail all readiness checks.
        """
        if self._arguments != self._wanted() or (self._arguments and not self._send_credentials()):
            self._changed.set()

    def _send_credentials(self) -> bool:
        """Return whether the process has the current credentials, after sending them if needed."""
        credentials = self._credentials()
        if credentials == self._sent:
            return True
        line = json.dumps(credentials).encode() + b"\n"
        self._input_bytes += len(line)
        pipe = self._process and self._process.stdin
        if not pipe or self._input_bytes > INPUT_BYTES_MAX:
            return False
        try:
            os.write(pipe.fileno(), line)
        except OSError:  # the process has just exited
            return False
        self._sent = credentials
        return True

    def read_certificates(self) -> None:
        """Send SIGHUP to the process, so that it reloads its certificates, if it uses any."""
        uses_them = not {"--tls", "--https-cert"}.isdisjoint(self._arguments)
        if self._process is not None and uses_them and self._arguments == self._wanted():
            self._has_old_certificates = True
            if self._is_listening:  # until then the signal could end the process
                self._process.send_signal(system.sighup)

    async def run(self) -> None:
        """Supervise the process while `http-port` is set. Cancelling this task stops it."""
        pause = RESTART_SECONDS
        while True:
            self._changed.clear()
            self._arguments = self._wanted()
            if not self._arguments:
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

    def _start(self) -> subprocess.Popen[bytes]:
        self._sent, self._input_bytes = self._credentials(), 0
        self._is_listening = self._has_old_certificates = False
        return system.start_child(
            [*run_module("respkv"), "http", *self._arguments],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env={  # not as arguments, which every local user can read
                **os.environ,
                "RESPKV_REQUIREPASS": self._sent.login,
                "RESPKV_HTTP_PASSWORD_HASHES": " ".join(self._sent.hashes),
                "RESPKV_TLS_KEY_FILE_PASS": self._config[
                    f"{self._client_cert_prefix()}-key-file-pass"
                ],
                "RESPKV_HTTPS_KEY_PASS": self._config["tls-key-file-pass"],
            },
        )

    def _watch(self, process: subprocess.Popen[bytes]) -> None:
        """In a thread, relay the line that the process prints once it listens; await its exit."""
        assert process.stdout is not None
        with process.stdout:
            line = process.stdout.readline()
            self._is_listening = bool(line)
            if line and self._has_old_certificates:
                process.send_signal(system.sighup)
            with contextlib.suppress(OSError, ValueError):
                print(line.decode(), end="", flush=True)
            process.wait()

    async def _run_once(self) -> str:
        """Run the process until it exits or its options change. Return the outcome for the log."""
        try:
            process = self._process = self._start()
        except (OSError, ValueError) as error:  # ValueError: a NUL byte in a password
            return f"cannot be started: {error}"
        ended = asyncio.create_task(asyncio.to_thread(self._watch, process))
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

    def _wanted(self) -> list[str]:
        """Return the process's arguments; empty if it should not run."""
        config = self._config
        port = config["http-port"]
        by_tls = not config["port"] or has_tls_links(config)
        node_port = config["tls-port"] if by_tls else config["port"]
        if not port or not node_port or not config["bind"]:
            return []
        bind = config["bind"].split()[0].removeprefix("-")
        host = WILDCARD_HOSTS.get(bind, bind)
        node = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(host, host)
        return [
            *("--bind", host, "--port", f"{port}", "--node", f"{node}:{node_port}"),
            *("--protected-mode", "yes" if config["protected-mode"] else "no"),
            *(self._tls_arguments() if by_tls else []),
            *(self._https_arguments() if config["http-tls"] else []),
            "--ends-with-input",
        ]

    def _client_cert_prefix(self) -> str:
        """Return the prefix of the directives for the certificate that is presented to nodes."""
        return "tls-client" if has_client_files(self._config) else "tls"

    def _tls_arguments(self) -> list[str]:
        config = self._config
        # Without a CA certificate, trust the node's own certificate.
        ca_file = config.tls_path("tls-ca-cert-file") or config.tls_path("tls-cert-file")
        files = {"--cacert": ca_file, "--cacertdir": config.tls_path("tls-ca-cert-dir")}
        own = self._client_cert_prefix()
        files.update(
            {
                "--cert": config.tls_path(f"{own}-cert-file"),
                "--key": config.tls_path(f"{own}-key-file"),
            }
        )
        return ["--tls", *[word for pair in files.items() if pair[1] for word in pair]]

    def _https_arguments(self) -> list[str]:
        config = self._config
        return [
            "--https-cert",
            config.tls_path("tls-cert-file"),
            "--https-key",
            config.tls_path("tls-key-file"),
        ]
