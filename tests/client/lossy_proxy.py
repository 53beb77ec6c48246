"""A TCP proxy that loses a chosen request or its reply, and then closes the connection."""

import select
import socket
import socketserver
import threading
from contextlib import suppress


class LossyProxy(socketserver.ThreadingTCPServer):
    """A context manager. Set `target` to the server's port."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Relay)
        self.port = self.server_address[1]
        self.target = 0
        self.marker = b""  # empty once the loss has happened
        self.reaches_server = True
        self.lost = b""
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def lose(self, marker: bytes, reaches_server: bool = True) -> None:
        """Lose the reply to the next request that contains `marker`, or else that request."""
        assert not self.marker, f"no request contained {self.marker!r}"
        self.marker, self.reaches_server = marker, reaches_server

    def deliver(self) -> bytes:
        """Send the lost request after all, and return the first line of its reply."""
        with socket.create_connection(("127.0.0.1", self.target)) as node:
            node.sendall(self.lost)
            return node.makefile("rb").readline()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


class _Relay(socketserver.BaseRequestHandler):
    server: LossyProxy

    def handle(self) -> None:
        proxy, client = self.server, self.request
        with suppress(OSError), socket.create_connection(("127.0.0.1", proxy.target)) as node:
            while True:
                source = select.select([client, node], [], [])[0][0]
                if not (data := source.recv(1 << 20)):
                    return
                if source is client and proxy.marker and proxy.marker in data:
                    proxy.marker, proxy.lost = b"", data
                    if proxy.reaches_server:
                        node.sendall(data + b"QUIT\r\n")
                        node.makefile("rb").read()
                    return
                (node if source is client else client).sendall(data)
