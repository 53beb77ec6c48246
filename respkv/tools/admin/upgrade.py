"""Finalizes a rolling upgrade: raises the semantics version, and waits for all nodes to use it."""

import time
from collections.abc import Callable
from typing import Any, Final

from respkv.tools.admin.formatting import plural
from respkv.tools.admin.health import member_condition
from respkv.tools.admin.membership import MembershipReader
from respkv.tools.admin.waiting import wait
from respkv.tools.remote.client import ErrorReply, Unreachable
from respkv.tools.remote.target import Target

COMMAND: Final = "respkv cluster upgrade"


def finalize_upgrade(
    target: Target, timeout_seconds: float, show: Callable[[str], None]
) -> dict[str, Any]:
    """Enable the newest semantics version, and return a summary once every node uses it.

    Raises:
        ErrorReply: a node runs an older release, or is unreachable.
        Unreachable: `target` does not respond.
        OperationTimeout: some nodes have not applied the change in time; they will apply it later.
    """
    try:
        before = target.call_json("RESPKV.SEMANTICS")["semantics"]
    except ErrorReply as error:
        if "not part of a cluster" in str(error):
            raise ErrorReply(f"{error} (a standalone server does not need this step)") from None
        raise
    reply = target.call_json("RESPKV.UPGRADE")
    semantics, nodes = reply["semantics"], len(reply["nodes"])
    if semantics == before:
        show(f"nothing to upgrade: the cluster already uses semantics version {semantics}")
    else:
        show(f"upgraded the cluster from semantics version {before} to {semantics}")
        show("nodes can no longer be downgraded to a release without this version")
    reader = MembershipReader(target)

    def pending() -> str:
        nonlocal nodes
        members = reader.read()["members"]
        nodes = len(members)
        return "; ".join(
            f"waiting for {each['address']}, which {member_condition(each).description}, to "
            "confirm the new version"
            for each in members
            if not (each["up"] and _uses_semantics(reader.nodes.get(each["id"]), semantics))
        )

    wait(pending, time.monotonic() + timeout_seconds, show)
    show(f"version {semantics} is in use on {nodes} of {plural(nodes, 'node')}")
    return {"semantics": semantics, "before": before, "nodes": nodes}


def _uses_semantics(node: Target | None, semantics: int) -> bool:
    try:
        return bool(node and node.call_json("RESPKV.SEMANTICS")["semantics"] >= semantics)
    except ErrorReply, Unreachable:
        return False
