"""`respkv.connect_async`: the asyncio twin of `synchronous.py`."""

# mypy: allow-untyped-calls

import asyncio
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from typing import Any, Literal, overload

import redis.asyncio
import redis.asyncio.cluster
from redis.asyncio.connection import parse_url

from respkv.client.connections import Address, Rotation, connection_class, retries_of
from respkv.client.namespaces import with_retried_pipelines
from respkv.client.pools import AsyncConnectionPool, Permits
from respkv.client.queued import Queued, grouped, is_part_of_request, is_watching, ungrouped
from respkv.client.request import (
    RETRY_SECONDS,
    Name,
    Request,
    Retries,
    adopt,
    current_request,
    with_own_names,
)
from respkv.client.transactions import AsyncStrategy, corrected
from respkv.client.url import CONNECT_SECONDS, probe_settings, shows_cluster_mode, split_url
from respkv.client.versions import VERSION, check_redis_py


@overload
async def connect_async(
    url: str, *, cluster: Literal[False], retry_seconds: float = ..., **settings: Any
) -> redis.asyncio.Redis: ...
@overload
async def connect_async(
    url: str, *, cluster: Literal[True], retry_seconds: float = ..., **settings: Any
) -> redis.asyncio.RedisCluster: ...
@overload
async def connect_async(
    url: str, *, cluster: bool | None = None, retry_seconds: float = ..., **settings: Any
) -> redis.asyncio.Redis | redis.asyncio.RedisCluster: ...
async def connect_async(
    url: str, *, cluster: bool | None = None, retry_seconds: float = RETRY_SECONDS, **settings: Any
) -> redis.asyncio.Redis | redis.asyncio.RedisCluster:
    """Like `respkv.connect`, for `redis.asyncio`. Close the client with `await client.aclose()`."""
    check_redis_py()
    if cluster is None:
        async with _plain(url, Retries(False, retry_seconds), probe_settings(settings)) as probe:
            cluster = shows_cluster_mode(await probe.execute_command("HELLO"))
    retries = Retries(cluster, retry_seconds, [*parse_url(split_url(url)[0]), *settings])
    settings = {"socket_connect_timeout": CONNECT_SECONDS, **settings}
    if not cluster:
        return _plain(url, retries, settings)
    url, addresses = split_url(url)
    client: Any = RedisCluster.from_url(url, **settings)
    client.retries, client.addresses = retries, addresses
    # The constructor takes no connection class.
    manager = client.nodes_manager
    kind = connection_class(manager.connection_kwargs["connection_class"], retries, Rotation([]))
    manager.connection_kwargs["connection_class"] = kind
    count = manager.connection_kwargs["max_connections"]
    client.permits = defaultdict(partial(Permits, count, retry_seconds))
    manager.startup_nodes = _StartupNodes()
    initialized: RedisCluster = await _run(Request(retries), client.initialize)
    return initialized


class _StartupNodes(dict[str, Any]):
    """An older redis-py awaits while it iterates over them, and other tasks remove those that fail."""

    def values(self) -> Any:
        return list(super().values())


def _plain(url: str, retries: Retries, settings: dict[str, Any]) -> redis.asyncio.Redis:
    url, addresses = split_url(url)
    settings = {**parse_url(url), **settings}
    base = settings.get("connection_class", redis.asyncio.Connection)
    settings["connection_class"] = connection_class(base, retries, Rotation(addresses))
    is_single = settings.pop("single_connection_client", False)
    pool = AsyncConnectionPool(**settings)
    client = Redis(connection_pool=pool, single_connection_client=is_single)
    client.auto_close_connection_pool = True
    return client


async def _run(request: Request, attempt: Callable[[], Any]) -> Any:
    with request:
        while True:
            try:
                return await attempt()
            except Exception as error:
                if (seconds := request.pause_after(error)) is None:
                    raise
            await asyncio.sleep(seconds)


async def _call(client: Any, execute: Any, args: tuple[Any, ...], options: dict[str, Any]) -> Any:
    # With a `Name`, redis-py repeats a part of the current request.
    if client.retries is None or (isinstance(args[0], Name) and current_request()):
        return await execute(*args, **options)
    request = Request(client.retries)
    return await _run(request, partial(execute, *request.named(args), **options))


async def _execute(
    pipeline: Any, execute: Any, raise_on_error: bool = True, *args: Any, **options: Any
) -> Any:
    if is_part_of_request(pipeline):
        return await execute(raise_on_error, *args, **options)
    request = Request(pipeline.retries)
    queued = Queued(pipeline, request)

    async def attempt() -> None:
        while True:
            queued.begin_attempt()
            if queued.end_attempt(await execute(False, *args, **options)):
                return

    with closing(queued):
        await _run(request, attempt)
    return queued.replies(raise_on_error)


class Pipeline(redis.asyncio.client.Pipeline):
    """A pipeline or transaction that is one request."""

    group: Name | None = None  # set while all commands are sent as one

    async def execute(self, *args: Any, **options: Any) -> Any:
        """Run the queued commands."""
        return await _execute(self, super().execute, *args, **options)

    async def _execute_pipeline(
        self, connection: Any, commands: Any, *args: Any, **options: Any
    ) -> Any:
        replies = await super()._execute_pipeline(
            connection, grouped(self, commands), *args, **options
        )
        return ungrouped(self, commands, replies)


class ClusterPipeline(redis.asyncio.cluster.ClusterPipeline):
    """A cluster pipeline or transaction that is one request."""

    retries: Retries
    permits: Permits

    async def execute(self, *args: Any, **options: Any) -> Any:
        """Run the queued commands."""
        # A watching transaction has its connection, and the part of a command is awaited by others.
        if is_watching(self) or is_part_of_request(self):
            return await _execute(self, super().execute, *args, **options)
        async with self.permits:
            return await _execute(self, super().execute, *args, **options)

    async def watch(self, *names: Any) -> Any:  # type: ignore[override]
        """Watch keys, once their node has a free connection."""
        waiting = Request(self.retries)
        while True:
            try:
                return await super().watch(*names)
            except redis.exceptions.MaxConnectionsError as error:
                if (seconds := waiting.pause_after(error)) is None:
                    raise
            await asyncio.sleep(seconds)


class Redis(redis.asyncio.Redis):
    """The client for standalone and replicated mode."""

    @property
    def retries(self) -> Retries | None:
        """The pool's, so a library can rebuild the client from its class and a pool."""
        return retries_of(self.connection_pool)

    async def execute_command(self, *args: Any, **options: Any) -> Any:
        """Run a command."""
        return await _call(self, super().execute_command, args, options)

    def pipeline(self, *args: Any, **options: Any) -> Any:
        """Return a pipeline."""
        return adopt(super().pipeline(*args, **options), Pipeline, self.retries)

    def json(self, *args: Any, **options: Any) -> Any:
        """Return the JSON commands."""
        return with_retried_pipelines(super().json(*args, **options), Pipeline)

    def ft(self, *args: Any, **options: Any) -> Any:
        """Return the search commands."""
        return with_retried_pipelines(super().ft(*args, **options), Pipeline)


class RedisCluster(redis.asyncio.cluster.RedisCluster):
    """The client for cluster mode."""

    retries: Retries | None = None  # unless `connect_async` has made it
    addresses: Sequence[Address] = ()
    # Its nodes have no pool that could wait. So commands wait here, by node, and pipelines under
    # None. Whatever still finds a node's connections in use is retried like any transient error.
    permits: dict[str | None, Permits]

    async def _execute_command(self, target_node: Any, *args: Any, **options: Any) -> Any:
        if self.retries is None:
            return await super()._execute_command(target_node, *args, **options)
        async with self.permits[target_node.name]:
            return await super()._execute_command(target_node, *args, **options)

    def get_default_node(self) -> Any:
        """Before 8.0, redis-py drops it after an error, while other tasks' pipelines need one."""
        node = super().get_default_node()
        return next(iter(self.get_nodes()), None) if node is None and VERSION < (8, 0) else node

    async def scan_iter(self, *args: Any, **options: Any) -> Any:
        """Reload the slot map first: after a MOVED, redis-py may take a master for a replica."""

        async def reload() -> None:
            await self.initialize()
            await self.nodes_manager.initialize()

        if self.retries is not None:
            await _run(Request(self.retries), reload)
        async for key in super().scan_iter(*args, **options):
            yield key

    async def initialize(self, *args: Any, **options: Any) -> Any:
        """Load the slot map. The URL's nodes are always asked: redis-py forgets those that fail."""
        manager = self.nodes_manager
        for host, port in self.addresses:
            node = redis.asyncio.cluster.ClusterNode(host, port, **manager.connection_kwargs)
            manager.startup_nodes.setdefault(node.name, node)
        return await super().initialize(*args, **options)

    async def execute_command(self, *args: Any, **options: Any) -> Any:
        """Run a command."""
        return await _call(self, super().execute_command, args, options)

    def pipeline(self, *args: Any, **options: Any) -> Any:
        """Return a pipeline."""
        pipeline = corrected(super().pipeline(*args, **options), AsyncStrategy)
        if self.retries is not None:
            pipeline.permits = self.permits[None]
        return adopt(pipeline, ClusterPipeline, self.retries)

    def _split_multi_shard_command(self, *args: Any) -> Any:
        return with_own_names(args[0], super()._split_multi_shard_command(*args))
