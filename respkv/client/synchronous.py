"""`respkv.connect`."""

# mypy: allow-untyped-calls

import time
from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import Any, Literal, cast, overload

import redis
import redis.cluster
from redis.connection import parse_url

from respkv.client import typed
from respkv.client.connections import Rotation, connection_class, retries_of
from respkv.client.namespaces import with_retried_pipelines
from respkv.client.pools import ConnectionPool
from respkv.client.queued import Queued, grouped, is_part_of_request, ungrouped
from respkv.client.request import (
    RETRY_SECONDS,
    Name,
    Request,
    Retries,
    adopt,
    current_request,
    with_own_names,
)
from respkv.client.transactions import Strategy, corrected
from respkv.client.url import CONNECT_SECONDS, probe_settings, shows_cluster_mode, split_url
from respkv.client.versions import VERSION, check_redis_py


@overload
def connect(
    url: str, *, cluster: Literal[False], retry_seconds: float = ..., **settings: Any
) -> typed.Redis: ...
@overload
def connect(
    url: str, *, cluster: Literal[True], retry_seconds: float = ..., **settings: Any
) -> typed.RedisCluster: ...
@overload
def connect(
    url: str, *, cluster: bool | None = None, retry_seconds: float = ..., **settings: Any
) -> typed.Redis | typed.RedisCluster: ...
def connect(
    url: str, *, cluster: bool | None = None, retry_seconds: float = RETRY_SECONDS, **settings: Any
) -> typed.Redis | typed.RedisCluster:
    """Return a `redis.Redis` or `redis.RedisCluster` that applies each write once, despite retries.

    Args:
        url: as for `redis.from_url`, but it may name several nodes: `redis://one:6379,two:6379`.
        cluster: whether to return a cluster client. By default, a node is asked for its mode.
        retry_seconds: how long a call is retried after its first failure, or waits for a connection.
        settings: passed to redis-py.

    Raises:
        redis.RedisError: no node answers within `retry_seconds`, or the login is rejected.
        RuntimeError: the installed version of redis-py is not supported.
    """
    check_redis_py()
    if cluster is None:
        probing = probe_settings(settings)
        with connect(url, cluster=False, retry_seconds=retry_seconds, **probing) as probe:
            cluster = shows_cluster_mode(probe.execute_command("HELLO"))
    url, addresses = split_url(url)
    settings = {"socket_connect_timeout": CONNECT_SECONDS, **parse_url(url), **settings}
    retries = Retries(cluster, retry_seconds, settings)
    base = settings.get("connection_class", redis.Connection)
    settings["connection_class"] = connection_class(
        base, retries, Rotation([] if cluster else addresses)
    )
    if not cluster:
        is_single = settings.pop("single_connection_client", False)
        pool = ConnectionPool.from_url(url, **settings)
        plain = Redis(connection_pool=pool, single_connection_client=is_single)
        plain.auto_close_connection_pool = True
        return cast(typed.Redis, plain)
    # redis-py 5 honours `connection_class` only with a URL, and only if that does not ask for TLS.
    url = url.replace("rediss://", "redis://", 1)
    for name in ("host", "port", *([] if settings.get("db") else ["db"])):
        settings.pop(name, None)
    nodes = [redis.cluster.ClusterNode(*address) for address in addresses[1:]]
    settings.setdefault("dynamic_startup_nodes", False)
    settings.setdefault("connection_pool_class", ConnectionPool)
    client: RedisCluster = _run(
        Request(retries), partial(RedisCluster, url=url, startup_nodes=nodes, **settings)
    )
    client.retries = retries
    if VERSION < (8, 0):
        manager = client.nodes_manager
        manager.startup_nodes = _StartupNodes(manager, manager.startup_nodes)
    return cast(typed.RedisCluster, client)


class _StartupNodes(dict[str, Any]):
    """redis-py removes each node that fails, and would have none left after a rolling restart."""

    def __init__(self, manager: Any, nodes: dict[str, Any]) -> None:
        super().__init__(nodes)
        self._manager = manager

    def pop(self, name: str, default: Any = None) -> Any:
        """Move a node to the end instead. That takes a copy, as other threads may be iterating."""
        in_order = sorted(self.items(), key=lambda item: item[0] == name)
        self._manager.startup_nodes = _StartupNodes(self._manager, dict(in_order))
        return self.get(name, default)


def _run(request: Request, attempt: Callable[[], Any]) -> Any:
    with request:
        while True:
            try:
                return attempt()
            except Exception as error:
                if (seconds := request.pause_after(error)) is None:
                    raise
            time.sleep(seconds)


def _call(client: Any, execute: Any, args: tuple[Any, ...], options: dict[str, Any]) -> Any:
    # With a `Name`, redis-py repeats a part of the current request.
    if client.retries is None or (isinstance(args[0], Name) and current_request()):
        return execute(*args, **options)
    request = Request(client.retries)
    return _run(request, partial(execute, *request.named(args), **options))


def _execute(
    pipeline: Any, execute: Any, raise_on_error: bool = True, *args: Any, **options: Any
) -> Any:
    if is_part_of_request(pipeline):
        return execute(raise_on_error, *args, **options)
    request = Request(pipeline.retries)
    queued = Queued(pipeline, request)

    def attempt() -> None:
        while True:
            queued.begin_attempt()
            if queued.end_attempt(execute(False, *args, **options)):
                return

    with closing(queued):
        _run(request, attempt)
    return queued.replies(raise_on_error)


class Pipeline(redis.client.Pipeline):
    """A pipeline or transaction that is one request."""

    group: Name | None = None  # set while all commands are sent as one

    def execute(self, *args: Any, **options: Any) -> Any:
        """Run the queued commands."""
        return _execute(self, super().execute, *args, **options)

    def _execute_pipeline(self, connection: Any, commands: Any, *args: Any, **options: Any) -> Any:
        replies = super()._execute_pipeline(connection, grouped(self, commands), *args, **options)
        return ungrouped(self, commands, replies)


class _Routing(redis.cluster.RedisCluster):
    def get_default_node(self) -> Any:
        """Before 8.0, redis-py drops a failed node's client, and then asks it for a command's keys."""
        if (node := super().get_default_node()) is not None:
            self.get_redis_connection(node)
        return node

    def _split_multi_shard_command(self, *args: Any) -> Any:
        return with_own_names(args[0], super()._split_multi_shard_command(*args))


class ClusterPipeline(_Routing, redis.cluster.ClusterPipeline):
    """A cluster pipeline or transaction that is one request."""

    def execute(self, *args: Any, **options: Any) -> Any:
        """Run the queued commands."""
        return _execute(self, super().execute, *args, **options)


class Redis(redis.Redis):
    """The client for standalone and replicated mode."""

    @property
    def retries(self) -> Retries | None:
        """The pool's, so a library can rebuild the client from its class and a pool."""
        return retries_of(self.connection_pool)

    def execute_command(self, *args: Any, **options: Any) -> Any:
        """Run a command."""
        return _call(self, super().execute_command, args, options)

    def pipeline(self, *args: Any, **options: Any) -> Any:
        """Return a pipeline."""
        return adopt(super().pipeline(*args, **options), Pipeline, self.retries)

    def json(self, *args: Any, **options: Any) -> Any:
        """Return the JSON commands."""
        return with_retried_pipelines(super().json(*args, **options), Pipeline)

    def ft(self, *args: Any, **options: Any) -> Any:
        """Return the search commands."""
        return with_retried_pipelines(super().ft(*args, **options), Pipeline)


class RedisCluster(_Routing):
    """The client for cluster mode."""

    retries: Retries | None = None  # unless `connect` has made it

    def scan_iter(self, *args: Any, **options: Any) -> Any:
        """Reload the slot map first: after a MOVED, redis-py may take a master for a replica."""
        if self.retries is not None:
            _run(Request(self.retries), self.nodes_manager.initialize)
        yield from super().scan_iter(*args, **options)

    def execute_command(self, *args: Any, **options: Any) -> Any:
        """Run a command."""
        return _call(self, super().execute_command, args, options)

    def pipeline(self, *args: Any, **options: Any) -> Any:
        """Return a pipeline."""
        pipeline = corrected(super().pipeline(*args, **options), Strategy)
        return adopt(pipeline, ClusterPipeline, self.retries)

    def json(self, *args: Any, **options: Any) -> Any:
        """Return the JSON commands."""
        return with_retried_pipelines(super().json(*args, **options), ClusterPipeline)
