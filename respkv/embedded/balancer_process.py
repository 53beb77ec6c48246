"""A TCP load balancer for the nodes of an embedded cluster; `balancer.py` is the parent's side.

python balancer_process.py HOST PORT

Each line of standard input lists the addresses to use, best first, and is echoed once it is in
effect. The process exits at the end of its input. It uses only the standard library, and threads
rather than asyncio, which would take longer to import than everything else.
"""

import contextlib
import json
import os
import socket
import sys
import threading
import time

READ_BYTES = 32 << 10
BACKLOG = 511
RETRY_SECONDS = 0.01  # while the process is out of file descriptors

Address = tuple[str, int]


class Balancer:
    """Connects each client to the first node that accepts it, and copies bytes both ways."""

    def __init__(self, listener: socket.socket) -> None:
        self._listener = listener
        self._lock = threading.Lock()
        self._addresses: list[Address] = []
        self._connections: dict[socket.socket, tuple[socket.socket, Address]] = {}  # by client

    def route(self, addresses: list[Address]) -> None:
        """Use only these nodes from now on, and disconnect the clients of all others."""
        with self._lock:
            self._addresses = addresses
            for client, (node, address) in self._connections.items():
                if address not in addresses:
                    _shut_down(client, node)

    def accept_forever(self) -> None:
        """Serve each client on a thread of its own."""
        while True:
            try:
                client, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=(client,)).start()
            except OSError, RuntimeError:  # the latter: no more threads
                time.sleep(RETRY_SECONDS)

    def _serve(self, client: socket.socket) -> None:
        with client:
            for address in self._addresses:
                with contextlib.suppress(OSError), socket.create_connection(address) as node:
                    with self._lock:
                        if address not in self._addresses:
                            continue
                        self._connections[client] = node, address
                    self._relay(client, node)
                    return

    def _relay(self, client: socket.socket, node: socket.socket) -> None:
        """Copy until the node disconnects: it may still answer a client that has half-closed."""
        requests = threading.Thread(target=_copy, args=(client, node))
        try:
            requests.start()
            _copy(node, client)
        finally:
            with self._lock:
                del self._connections[client]
            _shut_down(client, node)
        requests.join()


def _copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        buffer = memoryview(bytearray(READ_BYTES))
        while size := source.recv_into(buffer):
            target.sendall(buffer[:size])
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)


def _shut_down(*ends: socket.socket) -> None:
    for end in ends:
        with contextlib.suppress(OSError):
            end.shutdown(socket.SHUT_RDWR)


def main() -> None:
    """Listen, print an empty line or the reason for a failure, and follow the parent's lists."""
    with contextlib.suppress(ImportError, ValueError, OSError):  # two descriptors for each client
        import resource

        _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    try:
        balancer = Balancer(socket.create_server((sys.argv[1], int(sys.argv[2])), backlog=BACKLOG))
    except OSError as error:
        print(error, flush=True)
        return
    try:
        print(flush=True)
        threading.Thread(target=balancer.accept_forever).start()
        for line in sys.stdin:
            balancer.route([(host, port) for host, port in json.loads(line)])
            print(line, end="", flush=True)
    finally:
        os._exit(0)


if __name__ == "__main__":
    main()
