"""`respkv http`: serves the HTTP API, metrics and dashboard for a node or its cluster."""

import argparse
import contextlib
import gc
import json
import os
import signal
import socket
import sys
import threading
import time

from respkv.base.config import ConfigError
from respkv.base.config.extras import install_command
from respkv.base.config.secrets import read_secret
from respkv.base.config.tokenizer import to_bytes
from respkv.base.system import system
from respkv.cli.connection_options import (
    add_tls_options,
    password_file,
    password_from_environment,
    warn_of_whitespace,
)
from respkv.cli.http_certificates import HttpCertificates
from respkv.cli.suggestions import parse_options
from respkv.tools.http.credentials import Credentials

OPEN_FILES_LIMIT = 1 << 20  # each connection uses a file descriptor
KEEP_ALIVE_SECONDS = 75  # above load balancers' idle timeouts, so that they close first
PASSWORD_FILE_SECONDS = 1.0  # between two reads of the password file
NOT_STARTED = 3  # uvicorn's exit status for a failed start


def http(arguments: list[str]) -> int:
    """Serve until SIGTERM."""
    parser = argparse.ArgumentParser(
        prog="respkv http", description="Serve the HTTP API, metrics and dashboard for a node."
    )
    parser.add_argument("--port", type=int, default=8080, help="port to listen on (default: 8080)")
    parser.add_argument("--bind", default="127.0.0.1", help="address to listen on")
    parser.add_argument(
        "--node", default="127.0.0.1:6379", help="HOST:PORT of a node, or several with commas"
    )
    parser.add_argument(
        "--password",
        default=password_from_environment(),
        help="password of the user default; requests then need a login (default: RESPKV_REQUIREPASS)",
    )
    parser.add_argument(
        "--protected-mode",
        choices=("yes", "no"),
        default="yes",
        help="without a password, accept only local clients (default: yes)",
    )
    add_tls_options(parser)
    parser.add_argument("--https-cert", default="", metavar="FILE", help="HTTPS certificate (PEM)")
    parser.add_argument("--https-key", default="", metavar="FILE", help="HTTPS private key (PEM)")
    parser.add_argument("--dev-control", default="", metavar="PATH", help=argparse.SUPPRESS)
    parser.add_argument("--ends-with-input", action="store_true", help=argparse.SUPPRESS)
    options = parse_options(parser, arguments)
    hashes = os.environ.get("RESPKV_HTTP_PASSWORD_HASHES", "")  # set by a node for its process
    credentials = Credentials(options.password, hashes.split())
    if options.ends_with_input:
        threading.Thread(target=_follow_input, args=(credentials,), daemon=True).start()
    elif (path := password_file()) and options.password == parser.get_default("password"):
        threading.Thread(target=_follow_file, args=(credentials, path), daemon=True).start()
    nodes = []
    for address in options.node.split(","):
        host, colon, port = address.strip().rpartition(":")
        if not colon or not port.isdecimal() or int(port) > 65535:
            parser.error(f"invalid --node '{options.node}'; expected HOST:PORT")
        nodes.append((host, int(port)))
    try:
        certificates = HttpCertificates(options)
    except (ValueError, OSError) as error:
        parser.error(str(error))
    try:
        import uvicorn

        from respkv.tools.http.app import create_app
        from respkv.tools.http.middleware.protocol import BoundedProtocol
    except ImportError as error:
        print(
            f"respkv http requires extra packages ({error}): {install_command('http')}",
            file=sys.stderr,
        )
        return 1
    system.allow_files(OPEN_FILES_LIMIT)
    is_protected = options.protected_mode == "yes"
    app = create_app(
        *nodes[0],
        credentials,
        is_protected,
        options.dev_control,
        certificates.node_context,
        nodes[1:],
    )
    scheme = "https" if certificates.https else "http"

    class AnnouncingServer(uvicorn.Server):
        """Prints its address only once it is listening."""

        async def startup(self, sockets: list[socket.socket] | None = None) -> None:
            await super().startup(sockets)
            if self.started:
                print(f"{scheme}://{options.bind}:{options.port} serves {options.node}", flush=True)
                if options.ends_with_input:  # the node reads only that line from its pipe
                    sys.stdout = sys.stderr

    config = uvicorn.Config(
        app,
        host=options.bind,
        port=options.port,
        http=BoundedProtocol,
        ws="none",
        log_level="warning",
        access_log=False,
        server_header=False,
        timeout_keep_alive=KEEP_ALIVE_SECONDS,
        timeout_graceful_shutdown=1,  # dashboard event streams never finish
    )
    config.load()
    config.ssl = certificates.https
    server = AnnouncingServer(config)
    gc.freeze()
    gc.set_threshold(10_000)  # the requests of one turn alone exceed the default of 700 objects
    gc.enable()
    try:
        with contextlib.suppress(KeyboardInterrupt):
            server.run()
    except SystemExit:  # uvicorn has logged the cause
        if not server.started:
            print(
                f"respkv http: cannot listen on {options.bind} port {options.port}; free it, or "
                "choose another with --port or --bind",
                file=sys.stderr,
            )
        raise
    return 0 if server.started else NOT_STARTED


def _follow_input(credentials: Credentials) -> None:
    """Take new credentials from each line of input; shut down when the parent process has exited."""
    rest = b""
    while data := os.read(0, 4096):
        *lines, rest = (rest + data).split(b"\n")
        for line in lines:
            credentials.replace(*json.loads(line))
    os.kill(os.getpid(), signal.SIGTERM)


def _follow_file(credentials: Credentials, path: str) -> None:
    """Take a rotated password from the file. An empty or unreadable file changes nothing."""
    while True:
        time.sleep(PASSWORD_FILE_SECONDS)
        with contextlib.suppress(ConfigError):
            password = read_secret(path)
            if to_bytes(password) != credentials.login:
                credentials.replace(password)
                print(f"using the new password in {path}", flush=True)
                warn_of_whitespace(path, password)
