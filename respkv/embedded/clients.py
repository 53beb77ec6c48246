"""redis-py clients for embedded nodes. Imported on first use, because redis-py loads slowly."""

from collections.abc import Sequence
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
