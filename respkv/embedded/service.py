"""The base class of `Server` and `Cluster`: life cycle, addresses and clients."""

import os
import threading
from abc import ABC, abstractmethod
from collections.abc import Sequence
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol, Self, cast
from weakref import WeakSet

from respkv.embedded.child import Address, Child
from respkv.embedded.group import LOG_LINES, Error, NodeProcesses
from respkv.embedded.time_shift import TimeShift, duration_ms

if TYPE_CHECKING:
    import redis.asyncio

    from respkv.client import typed


class Nodes(Protocol):
    """The nodes of a started service: a `NodeProcesses`, which documents the methods, or a shared server."""

    def addresses(self) -> list[Address]: ...
    def log(self, lines: int) -> str: ...
    def start_stopped(self) -> None: ...
    def kill(self) -> None: ...
    def heal(self) -> None: ...
    def advance_time(self, ms: int) -> None: ...
    def restore_time(self) -> None: ...
    def close(self) -> None: ...


class Service(ABC):
    """The nodes are child processes that exit with this process, even if it is killed.

    `with` and `async with` start and stop them. If they were already running, leaving the block
    calls `heal` instead.
    """

    def __init__(self, directory: str | os.PathLike[str] | None, options: dict[str, Any]) -> None:
        self._directory = None if directory is None else Path(directory).absolute()
        self._options = {
            name.replace("-", "_"): value for name, value in options.items() if value is not None
        }
        if "daemonize" in self._options:
            raise ValueError("daemonize is not supported for an embedded server; leave it out")
        self._running: Nodes | None = None
        self._previous: NodeProcesses | None = None  # the next start reuses its ports and its time
        self._ran_before: list[bool] = []  # one item per open `with` block
        self._clients: WeakSet[Any] = WeakSet()
        self._locks: dict[int, threading.RLock] = {}

    def _lock(self) -> "threading.RLock":
        """Return the lock for starts and stops: one per process, as a fork may inherit it held."""
        return self._locks.setdefault(os.getpid(), threading.RLock())

    @abstractmethod
    def _children(self, group: NodeProcesses) -> list[Child]:
        """Create the nodes, without starting them."""

    @property
    def _group(self) -> NodeProcesses:
        """The nodes of a service that is not shared."""
        return cast(NodeProcesses, self._nodes)

    @property
    def _nodes(self) -> Nodes:
        if self._running is None:
            raise Error(f"this {type(self).__name__} is not running: use `with`, or call start()")
        return self._running

    @property
    def is_started(self) -> bool:
        """Whether `start` has been called without a later `stop`."""
        return self._running is not None

    @property
    def _address(self) -> Address:
        """The address in `url`."""
        return self._nodes.addresses()[0]

    @property
    def _host_and_port(self) -> Address:
        # These options describe the nodes' listeners, which the balancer does not stand in for.
        is_chosen = self._options.get("port") or self._options.get("bind")
        return self._nodes.addresses()[0] if is_chosen else self._address

    @property
    def host(self) -> str:
        """The host that clients connect to."""
        return self._host_and_port.host

    @property
    def port(self) -> int:
        """The port in `url`; the first node's if the option `port` or `bind` was given."""
        return self._host_and_port.port

    @property
    def url(self) -> str:
        """`redis://host:port`, including any password.

        It leads to the load balancer in replicated mode, and to the first node in cluster mode.
        """
        return self._address.url

    def connect(self, **settings: Any) -> "typed.Redis | typed.RedisCluster":
        """Return a `respkv.connect` client of all nodes, which is closed when they stop."""
        from respkv.client.synchronous import connect

        client = connect(self._url_of_all, **settings)
        self._clients.add(client)
        return cast("typed.Redis | typed.RedisCluster", client)

    async def connect_async(
        self, **settings: Any
    ) -> "redis.asyncio.Redis | redis.asyncio.RedisCluster":
        """Return a `respkv.connect_async` client of all nodes. The caller must close it."""
        from respkv.client.asynchronous import connect_async

        client = await connect_async(self._url_of_all, **settings)
        return cast("redis.asyncio.Redis | redis.asyncio.RedisCluster", client)

    @property
    def _url_of_all(self) -> str:
        first, *others = self._nodes.addresses()
        return ",".join([first.url, *[address.location for address in others]])

    def log(self, lines: int = LOG_LINES) -> str:
        """Return the last lines of each node's log."""
        return self._nodes.log(lines)

    def start(self) -> Self:
        """Start the nodes that are not running, and wait until they are ready.

        They have the same addresses as before a `stop`.

        Raises:
            Error: an option is invalid, or the port or the directory is in use.
        """
        with self._lock():
            if self._running is None:
                self._running = self._start_nodes()
            else:
                self._running.start_stopped()
        return self

    def _start_nodes(self) -> Nodes:
        previous, is_temporary = self._previous, self._directory is None
        shift = TimeShift() if previous is None or is_temporary else previous.shift
        group = NodeProcesses(is_temporary, shift, previous.resources.ports if previous else ())
        try:
            group.children = self._children(group)
            group.start(group.children)
            group.wait_until_healthy()
        except BaseException:
            group.close()
            raise
        self._previous = group
        return group

    def stop(self) -> None:
        """Stop the nodes and close the clients. The data is deleted unless `dir` was given."""
        with self._lock():
            group, self._running = self._running, None
            if group is not None:
                try:
                    self._close_clients()
                finally:
                    group.close()

    def heal(self) -> None:
        """Undo all faults and wait until the nodes are healthy. The data and the time stay."""
        self._nodes.heal()

    def advance_time(self, seconds: float | timedelta) -> None:
        """Let time pass at once on all nodes, for TIME, TTLs, idle times and blocked calls.

        On return, expired keys are removed, their events are sent, and overdue calls have ended.

        Raises:
            ValueError: the duration is negative, or the total would exceed 100 years.
        """
        ms = duration_ms(seconds)
        self._nodes.advance_time(ms)

    def restore_time(self) -> None:
        """Return to the real time after `advance_time`. Keys keep their remaining TTL."""
        self._nodes.restore_time()

    def reset(self) -> None:
        """Remove all keys, indexes, scripts, functions, users and faults.

        The nodes keep their addresses, and have the real time again.

        Raises:
            Error: `dir` was given, so the data is not temporary.
        """
        if self._directory is not None:
            raise Error(
                f"reset() would destroy {self._directory}: leave `dir` out, or use FLUSHALL, "
                "which empties the whole cluster or server"
            )
        self._close_clients()
        self._group.reset()

    def _client(
        self, target: Address | Sequence[Child], is_async: bool, settings: dict[str, Any]
    ) -> Any:
        """Return a plain client of an address, or a cluster client of some nodes."""
        from respkv.embedded.clients import cluster_client, plain_client

        if isinstance(target, Address):
            client = plain_client(target, is_async, settings)
        else:
            client = cluster_client(target, is_async, settings)
        if not is_async:  # an asyncio client can only be closed on its own event loop
            self._clients.add(client)
        return client

    def _close_clients(self) -> None:
        while self._clients:
            self._clients.pop().close()

    def __getstate__(self) -> dict[str, Any]:
        """Leave out what belongs to this process. The nodes decide whether they can be pickled."""
        return dict(vars(self), _previous=None, _ran_before=[], _clients=None, _locks={})

    def __setstate__(self, state: dict[str, Any]) -> None:
        vars(self).update(state, _clients=WeakSet())

    def __enter__(self) -> Self:
        with self._lock():
            runs = self.is_started
            if not runs:
                self.start()
            self._ran_before.append(runs)
        return self

    def __exit__(self, *_: object) -> None:
        with self._lock():
            if self._ran_before.pop() and self.is_started:
                self.heal()
            else:
                self.stop()

    async def __aenter__(self) -> Self:
        import asyncio

        entering = asyncio.get_running_loop().run_in_executor(None, self.__enter__)
        try:
            return await asyncio.shield(entering)
        except asyncio.CancelledError:  # a thread cannot be cancelled
            await entering
            await self.__aexit__()
            raise

    async def __aexit__(self, *_: object) -> None:
        import asyncio

        await asyncio.to_thread(self.__exit__)
