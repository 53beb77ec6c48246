"""redis-py clients for embedded nodes. Imported on first use, because redis-py loads slowly."""

import asyncio
import gc
import warnings
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

import redis
import redis.asyncio
import redis.asyncio.cluster
import redis.cluster

from respkv.embedded.child import Address, Child


def plain_client(address: Address, is_async: bool, settings: dict[str, Any]) -> Any:
    """Return a non-cluster client."""
    kind: Any = redis.asyncio.Redis if is_async else redis.Redis
    host, port, password = address
    return kind(**{"host": host, "port": port, "password": password or None, **settings})


def cluster_client(children: Sequence[Child], is_async: bool, settings: dict[str, Any]) -> Any:
    """Return a cluster client whose startup nodes are the running nodes."""
    module: Any = redis.asyncio.cluster if is_async else redis.cluster
    running = [child for child in children if child.is_responsive] or children
    nodes = [module.ClusterNode(child.host, child.port) for child in running]
    address = {"startup_nodes": nodes, "password": children[0].password or None}
    return module.RedisCluster(**{**address, **settings})


@asynccontextmanager
async def for_any_loop(client: Any) -> AsyncIterator[Any]:
    """Like `async with client`, but the block may use the client on another event loop."""
    await client.__aenter__()
    if isinstance(client, redis.asyncio.RedisCluster):  # it has connected, to read the slots
        for node in _nodes_of(client):
            await node.disconnect()
    try:
        yield client
    finally:
        with warnings.catch_warnings(action="ignore", category=ResourceWarning):
            if not await _closes(client):
                _forget_connections(client)
                await asyncio.sleep(0)  # the loop still refers to the failed tasks
                gc.collect()  # nothing else can close the sockets of a closed loop


def _nodes_of(client: Any) -> list[Any]:
    return [*client.get_nodes(), *client.nodes_manager.startup_nodes.values()]


def _forget_connections(client: Any) -> None:
    """Their parsers still refer to the sockets."""
    if not isinstance(client, redis.asyncio.RedisCluster):
        client.connection_pool.reset()
        return
    for node in _nodes_of(client):
        node._connections.clear()
        node._free.clear()


async def _closes(client: Any) -> bool:
    try:
        await client.aclose()
    except RuntimeError:  # it has dropped the connections of another loop, but cannot await them
        return False
    return True
