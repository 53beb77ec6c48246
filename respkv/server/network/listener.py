"""Listening sockets: TCP, at addresses in the syntax of `bind`, and Unix sockets."""

import asyncio
import contextlib
import errno
import os
import shutil
import socket
import stat
from collections.abc import Callable
from typing import Any, Final

from respkv.base.system import system
from respkv.server.network.acceptor import AcceptLimit, SocketAcceptor
from respkv.server.network.descriptors import DescriptorBudget

WILDCARD_HOSTS: Final = {"*": "0.0.0.0", "::*": "::"}
KEEPALIVE_SECONDS_MAX: Final = 32_767  # Linux rejects larger values, which Redis then ignores
_ADDRESS_UNAVAILABLE: Final = {errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT}


class _Socket(socket.socket):
    """Has its family and type as integers: each connection would convert them five times."""

    __slots__ = ()
    family: Any = socket.SocketType.family
    type: Any = socket.SocketType.type

    def accept(self) -> tuple[socket.socket, Any]:
        fd, address = self._accept()  # type: ignore[attr-defined]
        return _Socket(self.family, self.type, self.proto, fd), address


class ListeningPorts:
    """The listening sockets for one kind of connection; they can be rebound at run time."""

    def __init__(
        self,
        factory: Callable[[], asyncio.BaseProtocol],
        options: str,
        backlog: int = 100,
        limit: AcceptLimit | None = None,
        budget: DescriptorBudget | None = None,
    ) -> None:
        self._budget = budget
        self._limit = limit
        self._factory = factory
        self._options = options  # the options that set the address, for error messages
        self._backlog = backlog
        self._addresses: list[str] = []
        self._port = 0
        self._sockets: list[socket.socket] = []
        self._servers: list[SocketAcceptor] = []

    @property
    def port(self) -> int:
        """The bound port, also if port 0 was requested; 0 if not listening."""
        return int(self._sockets[0].getsockname()[1]) if self._sockets else 0

    def listen(self, addresses: list[str], port: int) -> None:
        """Rebind to exactly these addresses; established connections stay open.

        An address with a leading `-` is skipped if this machine does not have it.

        Raises:
            OSError: binding failed, and the previous addresses remain in use. The message names the
                options to change.
        """
        if (addresses, port) == (self._addresses, self._port):
            return
        if port != self._port:
            sockets = self._open(addresses, port)
            self.close()
        else:  # a specific address and * cannot be bound on one port at the same time
            self.close()
            try:
                sockets = self._open(addresses, port)
            except OSError:
                self._serve(self._open(self._addresses, port))
                raise
        self._addresses, self._port = addresses, port
        self._serve(sockets)

    def keep_alive(self, idle_seconds: int) -> None:
        """Have new connections send TCP keepalives when idle; 0: never. Call it after `listen`.

        They inherit the options, which saves a twentieth of a connection's CPU time.
        """
        for listener in self._sockets:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, idle_seconds > 0)
            if idle_seconds and hasattr(socket, "TCP_KEEPIDLE"):  # macOS uses its own default
                idle = min(idle_seconds, KEEPALIVE_SECONDS_MAX)
                listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, idle)

    def close(self) -> None:
        """Close all listening sockets."""
        for server in self._servers:
            server.close()
        self._sockets, self._servers = [], []

    def _open(self, addresses: list[str], port: int) -> list[socket.socket]:
        with contextlib.ExitStack() as opened:
            sockets: list[socket.socket] = []
            for address in addresses:
                name = address.removeprefix("-")
                host = WILDCARD_HOSTS.get(name, name)
                family = socket.AF_INET6 if ":" in host else socket.AF_INET
                try:
                    bound = socket.create_server((host, port), family=family, backlog=self._backlog)
                except (OSError, ValueError, TypeError) as error:  # the last two: invalid host name
                    number = getattr(error, "errno", 0) or 0  # negative: name resolution failed
                    if name != address and number in _ADDRESS_UNAVAILABLE:
                        continue
                    why = os.strerror(number) if number > 0 else str(error)
                    failure = OSError(
                        f"cannot listen on {name} port {port}: {why}; free it, or choose another "
                        f"with {self._options}"
                    )
                    failure.errno = number
                    raise failure from None
                sockets.append(opened.enter_context(_Socket(fileno=bound.detach())))
            opened.pop_all()
            return sockets

    def _serve(self, sockets: list[socket.socket]) -> None:
        self._sockets = sockets
        self._servers = [
            SocketAcceptor(opened, self._factory, self._backlog, self._limit, self._budget)
            for opened in sockets
        ]


def check_can_listen(address: str, port: int, options: str) -> None:
    """Check that this process can listen on an address.

    Raises:
        OSError: as `ListeningPorts.listen`.
    """
    for opened in ListeningPorts(asyncio.Protocol, options)._open([address], port):
        opened.close()


def listen_at_path(
    factory: Callable[[], asyncio.BaseProtocol],
    path: str,
    permissions: int,
    group: str,
    backlog: int,
    budget: DescriptorBudget,
) -> SocketAcceptor:
    """Listen on a Unix socket, removing a stale socket file first.

    With permissions of 0 the umask applies, as in Redis. An empty `group` keeps the process's own.

    Raises:
        OSError: binding failed; the message names the option to change.
    """
    if not system.has_unix_sockets:
        raise OSError("this system has no Unix sockets: remove --unixsocket, and set --port")
    listener, option = socket.socket(socket.AF_UNIX), "--unixsocket"
    try:
        with contextlib.suppress(FileNotFoundError):
            if stat.S_ISSOCK(os.lstat(path).st_mode):
                os.remove(path)
        listener.bind(path)
        if group:
            option = "--unixsocketgroup"
            shutil.chown(path, group=group)
            option = "--unixsocket"
        if permissions:
            os.chmod(path, permissions)
        listener.listen(backlog)
    except (OSError, LookupError) as error:  # LookupError: there is no such group
        listener.close()
        number = getattr(error, "errno", None)
        why = os.strerror(number) if number else str(error)
        failure = OSError(f"cannot listen on {path}: {why}; choose another {option}")
        failure.errno = number
        raise failure from None
    return SocketAcceptor(listener, factory, backlog, budget=budget)
