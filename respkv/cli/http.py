"""`respkv http`: the keys of a node, or of its cluster, over HTTP."""

import argparse
import contextlib
import os
import signal
import sys
import threading

from respkv.cli.access import add_tls_options, password_of_server
from respkv.cli.http_certificates import HttpCertificates
from respkv.system import system

FILES_WANTED = 1 << 20  # one is open for each connection
KEEP_ALIVE_SECONDS = 75  # longer than load balancers keep an idle connection, so they end it first
NOT_STARTED = 3  # as uvicorn's own command returns
HINT = "respkv http needs more packages: pip install 'respkv[http]'"


def http(arguments: list[str]) -> int:
    """Serve until SIGTERM."""
    parser = argparse.ArgumentParser(prog="respkv http", description=__doc__)
    parser.add_argument("--port", type=int, default=8080, help="to listen on (default: 8080)")
    parser.add_argument("--bind", default="127.0.0.1", help="address to listen on")
    parser.add_argument("--node", default="127.0.0.1:6379", help="HOST:PORT of a node")
    parser.add_argument(
        "--password",
        default=password_of_server(),
        help="of the node, and of those who ask here (default: RESPKV_REQUIREPASS)",
    )
    parser.add_argument(
        "--protected-mode", choices=("yes", "no"), default="yes", help="as for the server"
    )
    add_tls_options(parser)
    parser.add_argument("--https-cert", default="", metavar="FILE", help="serve HTTPS with it, PEM")
    parser.add_argument("--https-key", default="", metavar="FILE", help="its private key, PEM")
    parser.add_argument("--dev-control", default="", metavar="PATH", help=argparse.SUPPRESS)
    parser.add_argument("--ends-with-input", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args(arguments)
    if options.ends_with_input:
        threading.Thread(target=_end_with_input, daemon=True).start()
    host, colon, port = options.node.rpartition(":")
    if not colon or not port.isdigit():
        parser.error(f"--node {options.node}: write it as HOST:PORT")
    try:
        certificates = HttpCertificates(options)
    except (ValueError, OSError) as error:
        parser.error(str(error))
    try:
        import uvicorn

        from respkv.http.app import create_app
    except ImportError as error:
        print(f"{HINT} ({error})", file=sys.stderr)
        return 1
    system.allow_files(FILES_WANTED)
    is_protected = options.protected_mode == "yes"
    app = create_app(
        host,
        int(port),
        options.password,
        is_protected,
        options.dev_control,
        certificates.to_node,
    )
    scheme = "https" if certificates.https else "http"
    print(f"{scheme}://{options.bind}:{options.port} serves {options.node}", flush=True)
    config = uvicorn.Config(
        app,
        host=options.bind,
        port=options.port,
        log_level="warning",
        access_log=False,
        server_header=False,
        timeout_keep_alive=KEEP_ALIVE_SECONDS,
        timeout_graceful_shutdown=1,  # dashboards listen for ever
    )
    config.load()
    config.ssl = certificates.https
    server = uvicorn.Server(config)
    with contextlib.suppress(KeyboardInterrupt):
        server.run()
    return 0 if server.started else NOT_STARTED


def _end_with_input() -> None:
    """End once the server that holds the other end is gone, however it ended."""
    while os.read(0, 4096):
        pass
    os.kill(os.getpid(), signal.SIGTERM)
