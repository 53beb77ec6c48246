"""Finds the leader of a key's slot, for `respkv cluster owner`."""

from typing import Any, Final

from respkv.replication.cluster.info_parser import parse_cluster_nodes
from respkv.tools.remote.client import ErrorReply, RespClient, Unreachable
from respkv.tools.remote.refusals import (
    is_leaderless,
)
from respkv.tools.remote.target import Target

READ_TIMEOUT_SECONDS: Final = 5.0  # a read waits for a leader for `cluster-hold-ms`
HOPS_MAX: Final = 4


def fetch_owner(client: RespClient, key: str) -> dict[str, Any]:
    """Return a key's slot, and the leader that one node shows to clients; None if there is none.

    During an election, and on a node that is cut off, this is the last leader that it knew.

    Raises:
        ErrorReply, Unreachable: the query failed.
    """
    slot = client.cluster("KEYSLOT", key)
    if not isinstance(slot, int):
        raise Unreachable(f"unexpected reply to CLUSTER KEYSLOT from {client.address}")
    for node in parse_cluster_nodes(str(client.cluster("NODES"))):
        if any(first <= slot <= last for first, last in node["ranges"]):
            owner = {name: node[name] for name in ("id", "host", "port", "up", "term")}
            return {"key": key, "slot": slot, "owner": owner}
    return {"key": key, "slot": slot, "owner": None}


def confirmed_owner(target: Target, key: str) -> dict[str, Any]:
    """Return a key's slot and its current leader, as `fetch_owner` does.

    The leader is a node that names itself after a linearizable read of the key. If this tool cannot
    reach the leader, it is the node that `target` redirects to.

    Raises:
        ErrorReply, Unreachable: the query to `target` failed.
    """
    report = _owner_after_read(target, key)
    for _ in range(HOPS_MAX):
        owner = report["owner"]
        if owner is None or (owner["host"], owner["port"]) == (target.host, target.port):
            return report
        try:
            confirmed = _owner_after_read(target.peer(owner["host"], owner["port"]), key)
        except ErrorReply, Unreachable:
            return _owner_after_read(target, key)  # it may have noticed a failure meanwhile
        if confirmed["owner"] is None:  # deposed, and cut off from its successor
            report = _owner_after_read(target, key)
            if report["owner"] is not None and report["owner"]["id"] != owner["id"]:
                continue
        if confirmed["owner"] is None or confirmed["owner"]["id"] == owner["id"]:
            return confirmed
        report = confirmed
    return {**report, "owner": None}


def _owner_after_read(target: Target, key: str) -> dict[str, Any]:
    with target.connect() as client:
        leaderless = {**fetch_owner(client, key), "owner": None}
    with target.with_timeout(READ_TIMEOUT_SECONDS).connect_linearizable() as client:
        try:
            client.call("TYPE", key)
        except ErrorReply as refusal:  # otherwise MOVED, or a user who may not read the key
            if is_leaderless(refusal):
                return leaderless
        except Unreachable:  # the node still holds the read
            return leaderless
        return fetch_owner(client, key)
