"""`respkv.Server`: an embedded standalone server."""

import os
from typing import TYPE_CHECKING, Any, Final, cast

from respkv.embedded.child import Child
from respkv.embedded.group import Error, NodeProcesses
from respkv.embedded.service import Nodes, Service

if TYPE_CHECKING:
    import redis.asyncio

    from respkv.client import typed

_LOCKED: Final = "is in use by another server"  # in the log, from `DirectoryLocked`


class Server(Service):
    """A durable standalone server in a child process that exits with this process.

        with respkv.Server(dir="data", maxmemory="1gb") as server:
            server.client().set("key", "value")

    Args:
        dir: the data directory. By default the data is temporary.
        shared: whether all processes that name the same `dir` use one server.
        options: those of `respkv server`, with `_` for `-`. By default a free port is chosen.
    """

    def __init__(
        self,
        *,
        dir: str | os.PathLike[str] | None = None,  # noqa: A002
        shared: bool = False,
        **options: Any,
    ) -> None:
        super().__init__(dir, options)
        if shared and dir is None:
            raise ValueError("shared=True needs `dir`, by which the processes find the server")
        self._is_shared = shared

    def _start_nodes(self) -> Nodes:
        try:
            if self._is_shared and self._directory is not None:
                from respkv.embedded.shared.user import SharedServer

                return SharedServer(self._directory, self._options)
            return super()._start_nodes()
        except Error as error:
            if _LOCKED not in str(error):
                raise
            raise Error(
                f"{error}\nTo use one server from several processes, pass shared=True to every "
                "respkv.Server with this dir. If the running server is not shared, stop it first: "
                "call its stop(), or end its program, such as the notebook's kernel."
            ) from None

    def _children(self, group: NodeProcesses) -> list[Child]:
        resources = group.resources
        place = {
            "port": self._options.get("port") or resources.free_port(),
            "dir": self._directory or resources.directory / "data",
        }
        return [Child({**self._options, **place}, resources.directory / "log")]

    def client(self, **settings: Any) -> "typed.Redis":
        """Return a new client, which is closed with the server. `settings` go to redis-py."""
        return cast("typed.Redis", self._client(self._address, False, settings))

    def async_client(self, **settings: Any) -> "redis.asyncio.Redis":
        """Return a new asyncio client. The caller must close it."""
        client = self._client(self._address, True, settings)
        return cast("redis.asyncio.Redis", client)

    def connect(self, **settings: Any) -> "typed.Redis":
        """Return a `respkv.connect` client, which is closed with the server."""
        return cast("typed.Redis", super().connect(**settings))

    async def connect_async(self, **settings: Any) -> "redis.asyncio.Redis":
        """Return a `respkv.connect_async` client. The caller must close it."""
        return cast("redis.asyncio.Redis", await super().connect_async(**settings))

    def kill(self) -> None:
        """Kill the process as `kill -9` does. `start` restarts it with the same data and port."""
        self._nodes.kill()
