"""Turns the test's requests into calls of a library for Python."""

import socketserver
import sys
from collections.abc import Callable


def serve(**operations: Callable[[str, str], object]) -> None:
    """Serve requests until the process is killed."""

    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            for line in self.rfile:
                operation, key, value = line.decode().split()
                try:
                    reply = f"ok {operations[operation](key, value)}"
                except Exception as error:
                    reply = f"error {f'{type(error).__name__}: {error}'!r}"
                self.wfile.write(f"{reply}\n".encode())

    with socketserver.ThreadingTCPServer(("127.0.0.1", int(sys.argv[1])), Handler) as server:
        print("driver ready", flush=True)
        server.serve_forever()
