"""`respkv.Server`: an embedded standalone server."""

import os
from typing import TYPE_CHECKING, Any, cast

from respkv.embedded.child import Child
from respkv.embedded.group import Group
from respkv.embedded.service import Service

if TYPE_CHECKING:
    import redis.asyncio


class Server(Service):
    """A durable standalone server in a child process that exits with this process.

        with respkv.Server(dir="data", maxmemory="1gb") as server:
            server.client().set("key", "value")

    `options` are those of `respkv server`, with `_` for `-`. Without `dir` the data is temporary,
    and without `port` a free port is chosen.
    """

    def __init__(self, *, dir: str | os.PathLike[str] | None = None, **options: Any) -> None:  # noqa: A002
        super().__init__(dir, options)

    def _children(self, group: Group) -> list[Child]:
        resources = group.resources
        place = {
            "port": self._options.get("port") or resources.free_port(),
            "dir": self._directory or resources.directory / "data",
        }
        return [Child({**self._options, **place}, resources.directory / "log")]

    def client(self, **settings: Any) -> "redis.Redis":
        """Return a new client, which is closed with the server. `settings` go to redis-py."""
        return cast("redis.Redis", self._client(self._address, False, settings))

    def async_client(self, **settings: Any) -> "redis.asyncio.Redis":
        """Return a new asyncio client. The caller must close it."""
        client = self._client(self._address, True, settings)
        return cast("redis.asyncio.Redis", client)

    def kill(self) -> None:
        """Kill the process as `kill -9` does. `start` restarts it with the same data and port."""
        self._group.end(self._group.children, gracefully=False)
