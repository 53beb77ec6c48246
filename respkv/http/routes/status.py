"""Is it alive, is it ready, who is in the cluster, and who owns a key."""

import asyncio
from typing import Any, Final

from fastapi import APIRouter, Request
from redis.exceptions import AuthenticationError, BusyLoadingError

from respkv.admin.health import not_ready_reason
from respkv.cluster.info_parser import fields_told
from respkv.cluster.ring import RingNode, point_of, tokens_of
from respkv.http.backend.client import NOT_REACHED, Nodes
from respkv.http.backend.collector import Collector
from respkv.http.backend.overview import NodeRow, Overview
from respkv.http.problems import Problem
from respkv.http.routes.common import problems, rest_of_path
from respkv.keyspace.slots import slot_of

router = APIRouter(tags=["cluster"])

READY_SECONDS: Final = 2.0
RING: Final = 1 << 64  # where the ring begins anew


# --- health --------------------------------------------------------------------------------------


@router.get("/health/live", tags=["monitoring"])
async def live() -> dict[str, str]:
    """This process answers. It asks for no password."""
    return {"status": "alive"}


@router.get("/health/ready", tags=["monitoring"], responses=problems(503))
async def ready(request: Request) -> dict[str, str]:
    """The node behind this process serves clients; 503 says why not. It asks for no password.

    A node that reaches a majority stays ready while any slot is served: clients need it for those.
    """
    nodes: Nodes = request.app.state.nodes
    try:
        async with asyncio.timeout(READY_SECONDS):
            await nodes.ask_node(nodes.host, nodes.port, "PING")
            told = await nodes.ask_node(nodes.host, nodes.port, "INFO", "respkv")
            fields = fields_told(told.decode(errors="replace"))
            if reason := not_ready_reason(fields):
                raise _not_ready(f"The node does not serve: {reason}")
            if "ready" not in fields and int(fields.get("nodes", 1)) > 1:  # release 0.2.0
                told = await nodes.ask_node(nodes.host, nodes.port, "RESPKV.CLUSTER", "INFO")
                if fields_told(told.decode())["cluster_slots_ok"] == "0":
                    raise _not_ready("No slot has a leader: most nodes do not answer")
    except AuthenticationError:
        raise _not_ready("The node does not take the password of this process") from None
    except BusyLoadingError:
        raise _not_ready("The node is still loading its data") from None
    except NOT_REACHED:
        raise _not_ready("The node does not answer") from None
    return {"status": "ready"}


def _not_ready(reason: str) -> Problem:
    return Problem(503, reason, {"Retry-After": "1"})


# --- what there is -------------------------------------------------------------------------------


async def _latest(request: Request) -> Overview:
    collector: Collector = request.app.state.collector
    return await collector.latest()


def _brief(node: NodeRow) -> dict[str, Any]:
    return {name: node[name] for name in ("id", "host", "port", "up")}


@router.get("/status", tags=["monitoring"])
async def status(request: Request) -> dict[str, Any]:
    """Whether all is well, in a few words. `/overview` has the details."""
    latest = await _latest(request)
    return {
        "state": latest["state"],
        "reason": latest["reason"],
        "problems": latest["problems"],
        "failures_tolerated": latest["failures_tolerated"],
        "nodes": len(latest["nodes"]),
        "nodes_up": sum([node["up"] for node in latest["nodes"]]),
        "partitions": len(latest["partitions"]),
        "partitions_led": sum([row["leader"] is not None for row in latest["partitions"]]),
        "keys": latest["keys"],
    }


@router.get("/keys")
async def keys(request: Request) -> dict[str, Any]:
    """How many keys there are, in all and by the node that leads them; a second old at most."""
    latest = await _latest(request)
    nodes = [{**_brief(node), "keys": node["keys"]} for node in latest["nodes"]]
    return {"keys": latest["keys"], "nodes": nodes}


@router.get("/node-info", responses=problems(503))
async def node_info(request: Request) -> dict[str, Any]:
    """The node that this process belongs to."""
    nodes: Nodes = request.app.state.nodes
    try:
        async with asyncio.timeout(READY_SECONDS):
            told = await nodes.ask_node(nodes.host, nodes.port, "INFO")
            fields = fields_told(told.decode(errors="replace"))
            node_id = fields["run_id"]
            if fields["redis_mode"] == "cluster":
                own = await nodes.ask_node(nodes.host, nodes.port, "CLUSTER", "MYID")
                node_id = own.decode()
    except NOT_REACHED:
        raise _not_ready("The node does not answer") from None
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
    """The nodes and who leads what; a server that is no cluster is its only node."""
    latest = await _latest(request)
    names = ("state", "reason", "is_cluster", "nodes", "partitions")
    return {name: latest[name] for name in names}  # type: ignore[literal-required]


@router.get("/cluster/ring")
async def ring(request: Request) -> dict[str, Any]:
    """Which slots each partition has, and where it and the nodes' virtual nodes lie on the ring.

    Places are from 0 to 1, clockwise. A partition belongs to the next nodes behind its own place,
    unless they have their share already.
    """
    latest = await _latest(request)
    collector: Collector = request.app.state.collector
    nodes = []
    for node in latest["nodes"]:
        # A node that came in another's place has that one's virtual nodes.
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


@router.get("/cluster/owner/{key:rest}")
async def owner(request: Request, key: str) -> dict[str, Any]:
    """The slot and partition of a key, who leads it and who follows; `owner` is null without one."""
    slot = slot_of(rest_of_path(request, "/cluster/owner/"))  # it may be any bytes, escaped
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
