"""A TLS server for tests, with helpers that connect to it."""

import contextlib
import socket
import ssl
import subprocess
from pathlib import Path
from typing import Any

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.harness.certificates import Authority, Issued
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS

AT_ONCE = Retry(NoBackoff(), 0)  # redis-py's own retries would take seconds


class TlsServer(ServerProcess):
    """A server that accepts only TLS connections, and requires client certificates."""

    def __init__(self, directory: Path, *options: str, authority: Authority, own: Issued) -> None:
        self.tls_port = listening_port()
        self.authority = authority
        self.client = authority.issue("client")
        super().__init__(
            directory,
            *(
                "--port",
                "0",
                "--tls-port",
                f"{self.tls_port}",
                "--tls-ca-cert-file",
                authority.cert,
            ),
            *("--tls-cert-file", own.cert, "--tls-key-file", own.key),
            *options,
        )

    def ask(self, line: bytes, seconds: float = 2) -> bytes:
        """Send an inline command over TLS; return empty bytes if there is no reply."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.load_cert_chain(self.client.cert, self.client.key)
        with (
            contextlib.suppress(OSError),
            socket.create_connection(("127.0.0.1", self.tls_port), seconds) as plain,
            context.wrap_socket(plain) as connection,
        ):
            connection.sendall(line + b"\r\n")
            return connection.recv(65536)
        return b""

    def connect(self, **options: Any) -> redis.Redis[Any]:
        """Return a redis-py client that trusts the CA and has a client certificate."""
        return redis.Redis(
            **{
                "port": self.tls_port,
                "ssl": True,
                "ssl_ca_certs": self.authority.cert,
                "ssl_certfile": self.client.cert,
                "ssl_keyfile": self.client.key,
                "decode_responses": True,
                "retry": AT_ONCE,
                "socket_timeout": WAIT_TIMEOUT_SECONDS,
                **options,
            }
        )

    def cli(self, *arguments: str) -> str:
        """Run redis-cli and return its output, including errors."""
        files = ("--cacert", self.authority.cert, "--cert", self.client.cert)
        done = subprocess.run(
            [
                *("redis-cli", "-p", f"{self.tls_port}", "--tls", *files),
                *("--key", self.client.key, *arguments),
            ],
            capture_output=True,
            text=True,
            timeout=60,
        )
        return (done.stdout + done.stderr).strip()
