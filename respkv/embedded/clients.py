"""redis-py clients for embedded nodes. Imported on first use, because redis-py loads slowly."""

from collections.abc import Sequence
from typing import Any

import redis
import redis.asyncio
import redis.asyncio.cluster
import redis.cluster

from respkv.embedded.child import Child


def plain_client(children: Sequence[Child], is_async: bool, settings: dict[str, Any]) -> Any:
    """Return a non-cluster client. With several nodes, each new connection picks a live one."""
    first = children[0]
    address = {"host": first.host, "port": first.port, "password": first.password or None}
    kind: Any = redis.asyncio.Redis if is_async else redis.Redis
    client = kind(**{**address, **settings})
    if len(children) > 1 and "port" not in settings:

        def best_port(_: object) -> int:
            return max(children, key=lambda child: (child.is_responsive, -len(child.cut))).port

        pool = client.connection_pool
        port = property(best_port, lambda *_: None)
        pool.connection_class = type("Connection", (pool.connection_class,), {"port": port})
    return client


def cluster_client(children: Sequence[Child], is_async: bool, settings: dict[str, Any]) -> Any:
    """Return a cluster client whose startup nodes are the running nodes."""
    module: Any = redis.asyncio.cluster if is_async else redis.cluster
    running = [child for child in children if child.is_responsive] or children
    nodes = [module.ClusterNode(child.host, child.port) for child in running]
    address = {"startup_nodes": nodes, "password": children[0].password or None}
    return module.RedisCluster(**{**address, **settings})
