"""Cluster status, the hash ring and key ownership."""

import asyncio
from typing import Any, Final

from fastapi import APIRouter, Request

from respkv.data.keyspace.slots import slot_of
from respkv.replication.cluster.info_parser import parse_info
from respkv.replication.cluster.placement.ring import RingNode, point_of, tokens_of
from respkv.tools.http.backend.client import NODE_ERRORS
from respkv.tools.http.overview.collector import Collector
from respkv.tools.http.overview.model import NodeRow, Overview
from respkv.tools.http.problems import Problem
from respkv.tools.http.routes.common import nodes_of, option, options_of, problems, rest_of_path

router = APIRouter(tags=["cluster"])

REPLY_TIMEOUT_SECONDS: Final = 2.0
RING: Final = 1 << 64  # size of the token space


async def _latest(request: Request) -> Overview:
    collector: Collector = request.app.state.collector
    return await collector.latest()


def _brief(node: NodeRow) -> dict[str, Any]:
    return {name: node[name] for name in ("id", "host", "port", "up")}


@router.get("/status", tags=["monitoring"])
async def status(request: Request) -> dict[str, Any]:
    """Return a short health summary. `/overview` has the details."""
    latest = await _latest(request)
    return {
        "state": latest["state"],
        "reason": latest["reason"],
        "problems": latest["problems"],
        "advice": latest["advice"],
        "warnings": latest["warnings"],
        "operations": latest["operations"],
        "failures_tolerated": latest["failures_tolerated"],
        "backup": latest["backup"],
        "nodes": len(latest["nodes"]),
        "nodes_up": sum([node["up"] for node in latest["nodes"]]),
        "conditions": {node["id"]: node["condition"] for node in latest["nodes"]},
        "partitions": len(latest["partitions"]),
        "partitions_led": sum([row["leader"] is not None for row in latest["partitions"]]),
        "keys": latest["keys"],
    }


@router.get("/keys")
async def keys(request: Request) -> dict[str, Any]:
    """Return the number of keys, in total and by leader node. At most one second old."""
    latest = await _latest(request)
    nodes = [{**_brief(node), "keys": node["keys"]} for node in latest["nodes"]]
    return {"keys": latest["keys"], "nodes": nodes}


@router.get("/node-info", responses=problems(503))
async def node_info(request: Request) -> dict[str, Any]:
    """Return details of the node that this HTTP server is attached to."""
    nodes = nodes_of(request)
    try:
        async with asyncio.timeout(REPLY_TIMEOUT_SECONDS):
            reply = await nodes.ask_node(nodes.host, nodes.port, "INFO")
            fields = parse_info(reply.decode(errors="replace"))
            node_id = fields["run_id"]
            if fields["redis_mode"] == "cluster":
                own = await nodes.ask_node(nodes.host, nodes.port, "CLUSTER", "MYID")
                node_id = own.decode()
    except NODE_ERRORS:
        raise Problem(503, "The node is unreachable", {"Retry-After": "1"}) from None
    return {
        "id": node_id,
        "host": nodes.host,
        "port": nodes.port,
        "is_cluster": fields["redis_mode"] == "cluster",
        "version": fields["respkv_version"],
        "redis_version": fields["redis_version"],
        "python_version": fields["python_version"],
        "os": fields["os"],
        "process_id": int(fields["process_id"]),
        "uptime_seconds": int(fields["uptime_in_seconds"]),
        "loading": fields["loading"] == "1",
        "takes_writes": fields["aof_last_write_status"] == "ok",
        "clients": int(fields["connected_clients"]),
        "memory_bytes": int(fields["used_memory"]),
        "process_memory_bytes": int(fields["used_memory_rss"]),
        "log_bytes": int(fields["aof_current_size"]),
        "partitions": int(fields["partitions"]),
        "partitions_led": int(fields["partitions_led"]),
        "appendfsync": fields["appendfsync"],
    }


@router.get("/cluster")
async def cluster(request: Request) -> dict[str, Any]:
    """List the nodes, and the partitions with their leaders. A standalone server is one node."""
    latest = await _latest(request)
    names = ("state", "reason", "is_cluster", "nodes", "partitions")
    return {name: latest[name] for name in names}  # type: ignore[literal-required]


@router.get("/cluster/ring")
async def ring(request: Request) -> dict[str, Any]:
    """Return the hash ring: the positions of partitions and of each node's virtual nodes.

    Positions run clockwise from 0 to 1. A partition is first led by the next node after its own
    position, skipping nodes that already lead their share.
    """
    latest = await _latest(request)
    collector: Collector = request.app.state.collector
    nodes = []
    for node in latest["nodes"]:
        # A replacement node inherits the virtual nodes of the node that it replaced.
        known_as = RingNode(collector.ring_ids.get(node["id"], node["id"]))
        places = [round(token / RING, 6) for token in sorted(tokens_of(known_as))]
        nodes.append({**_brief(node), "virtual_nodes": places})
    partitions = [
        {
            "partition": row["partition"],
            "place": round(point_of(row["partition"]) / RING, 6),
            "slots": row["slots"],
            "leader": row["leader"],
            "followers": [follower["id"] for follower in row["followers"]],
        }
        for row in latest["partitions"]
    ]
    return {"nodes": nodes, "partitions": partitions}


@router.get(
    "/cluster/owner/{key:rest}",
    openapi_extra={
        "parameters": [option("of", "Replaces the path, for keys such as `..`", {"type": "string"})]
    },
)
async def owner(request: Request, key: str) -> dict[str, Any]:
    """Return a key's slot, partition, leader (`owner`, null if there is none) and followers."""
    given = None if key else options_of(request, "of").get("of")
    name = given or rest_of_path(request, "/cluster/owner/")  # keys may be binary
    key, slot = name.decode(errors="replace"), slot_of(name)
    latest = await _latest(request)
    nodes = {node["id"]: _brief(node) for node in latest["nodes"]}
    found = {"key": key, "slot": slot, "partition": None, "owner": None, "followers": []}
    for row in latest["partitions"]:
        if any(first <= slot <= last for first, last in row["slots"]):
            found["partition"] = row["partition"]
            found["owner"] = None if row["leader"] is None else nodes.get(row["leader"])
            found["followers"] = [
                nodes.get(follower["id"], {"id": follower["id"]}) for follower in row["followers"]
            ]
    return found
