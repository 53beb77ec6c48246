"""maxmemory-clients: one budget for the memory of all clients, kept by evicting the largest."""

import logging
from collections.abc import Callable
from typing import Final

from respkv.data.budget.shares import CLIENTS_SHARE
from respkv.server.node.clients.session import Session

logger = logging.getLogger("respkv")

CONNECTION_BYTES: Final = 6 << 10  # measured, of an idle connection
TLS_BYTES: Final = 40 << 10  # in addition: OpenSSL's state and buffers
LIMIT_BYTES_MIN: Final = 128 << 10  # as in Valkey, so that an operator can still connect
REQUEST_COPIES: Final = 2  # that are made while a command or a transaction is logged
RECOUNT_SHARE: Final = 32  # of the budget: the least growth between two counts of all clients


def idle_bytes(client: Session) -> int:
    """Return the memory of a client without its buffers."""
    return CONNECTION_BYTES + TLS_BYTES * client.socket.is_tls


def total_bytes(client: Session) -> int:
    """Return a client's `tot-mem`."""
    return idle_bytes(client) + client.buffer_bytes()


class ClientMemory:
    """Clients report when they grow, but not when they shrink: an eviction first counts again."""

    def __init__(
        self,
        clients: dict[int, Session],
        has_free: Callable[[int], bool],
        on_evicted: Callable[[], None],
    ) -> None:
        self.limit_bytes = 0  # 0: none
        self._clients = clients
        self._has_free = has_free
        self._on_evicted = on_evicted
        self._is_default = False  # only buffers count, so that idle connections cause no eviction
        self._sizes: dict[int, int] = {}  # by client id
        self._used_bytes = 0  # their sum
        self._recount_above = 0
        self._has_logged = False  # since the last tick

    @property
    def is_tight(self) -> bool:
        """Whether more than half of the budget is in use."""
        return 0 < self.limit_bytes < 2 * self._used_bytes

    @property
    def avoids_evictions(self) -> bool:
        """Whether slow readers should wait sooner: nobody has asked for them to be evicted."""
        return self._is_default and self.is_tight

    def configure(self, option: str | None, maxmemory: int, node_limit_bytes: int) -> None:
        """Set the budget. `option` is `maxmemory-clients`, or None if nobody has set it."""
        self._is_default = option is None or (option.endswith("%") and not maxmemory)
        if option is None or self._is_default:
            limit = node_limit_bytes // CLIENTS_SHARE
        else:
            limit = maxmemory * int(option[:-1]) // 100 if option.endswith("%") else int(option)
        self.limit_bytes = self._recount_above = max(limit, LIMIT_BYTES_MIN) if limit else 0

    def update(self, client: Session) -> None:
        """Count a client that may have grown. That may evict any client, including this one."""
        if self.limit_bytes:
            size = self._size_of(client)
            self._used_bytes += size - self._sizes.get(client.id, 0)
            self._sizes[client.id] = size
            if self._used_bytes > self._recount_above:
                self.enforce()

    def tick(self) -> None:
        """Count the growth that was too small to be reported. Called once a second."""
        self._has_logged = False
        self.enforce()

    def enforce(self) -> None:
        """Count all clients, and evict the largest until the others fit."""
        limit = self.limit_bytes
        if not limit:
            return
        sizes = self._sizes = {n: self._size_of(client) for n, client in self._clients.items()}
        self._used_bytes = sum(sizes.values())
        evicted: list[tuple[Session, int]] = []
        if self._used_bytes > limit and (not self._is_default or self._exhaust_memory()):
            for number in sorted(sizes, key=sizes.__getitem__, reverse=True):
                if self._used_bytes <= limit or not sizes[number]:
                    break
                client = self._clients[number]
                is_sender = self._is_default and 2 * client.read_ahead_bytes() > sizes[number]
                is_reader = self._is_default and client.reads_write_replies()
                if not (client.no_evict or is_sender or is_reader):
                    evicted.append((client, sizes[number]))
                    self._used_bytes -= sizes.pop(number)
        self._recount_above = max(limit, self._used_bytes + limit // RECOUNT_SHARE)
        for client, size in evicted:
            self._log(client, size)
            self._on_evicted()
            client.mark_killed(b"all clients together are over maxmemory-clients")
            client.abort()

    def _exhaust_memory(self) -> bool:
        """Return whether the default budget must evict: the process would not survive otherwise.

        Input that the server chose to read is no reason, because TCP can slow its sender down.
        """
        clients = [
            client
            for client in self._clients.values()
            if not (client.closing and client.socket.is_lost)
        ]
        held_bytes = self._used_bytes - sum([client.read_ahead_bytes() for client in clients])
        request_bytes = max([client.unfinished_bytes() for client in clients], default=0)
        return held_bytes > self.limit_bytes and not self._has_free(REQUEST_COPIES * request_bytes)

    def _size_of(self, client: Session) -> int:
        if client.closing and client.socket.is_lost:
            return 0
        return client.buffer_bytes() if self._is_default else total_bytes(client)

    def _log(self, client: Session, size: int) -> None:
        if not self._has_logged:
            self._has_logged = True
            logger.warning(
                "evicted the client %s (name=%s cmd=%s), which held %d KiB, because all clients "
                "together exceeded maxmemory-clients (%d KiB). At most one a second is logged",
                client.peer,
                client.name.decode(),
                client.last_command,
                size >> 10,
                self.limit_bytes >> 10,
            )
