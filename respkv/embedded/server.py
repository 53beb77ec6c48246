"""`respkv.Server`: one node."""

import os
from typing import TYPE_CHECKING, Any, cast

from respkv.embedded.child import Child
from respkv.embedded.group import Group
from respkv.embedded.service import Service

if TYPE_CHECKING:
    import redis.asyncio


class Server(Service):
    """One durable server in a process of its own, which ends with this one.

        with respkv.Server(dir="data", maxmemory="1gb") as server:
            server.client().set("key", "value")

    `options` are those of `respkv server`, with `_` for `-`. Without `dir` the data is temporary,
    and without `port` a free one is chosen.
    """

    def __init__(self, *, dir: str | os.PathLike[str] | None = None, **options: Any) -> None:  # noqa: A002
        super().__init__(dir, options)

    def _children(self, group: Group) -> list[Child]:
        belongings = group.belongings
        place = {
            "port": self._options.get("port") or belongings.free_port(),
            "dir": self._directory or belongings.directory / "data",
        }
        return [Child({**self._options, **place}, belongings.directory / "log")]

    def client(self, **settings: Any) -> "redis.Redis":
        """Return a new client; `settings` are redis-py's. It is closed with the server."""
        return cast("redis.Redis", self._client(self._group.children, False, False, settings))

    def async_client(self, **settings: Any) -> "redis.asyncio.Redis":
        """Return a new client for asyncio, which the caller closes."""
        client = self._client(self._group.children, False, True, settings)
        return cast("redis.asyncio.Redis", client)

    def kill(self) -> None:
        """End the process as kill -9 does; `start` brings it back with its data, at its port."""
        self._group.end(self._group.children, gently=False)
