"""Asks a deployment which partitions it has."""

import itertools
import json
from collections.abc import Callable, Iterable
from typing import Any, Final

from respkv.base.semantics import LIVE_SEMANTICS_MIN
from respkv.data.keyspace.slots import Layout, slot_of
from respkv.tools.remote.client import ErrorReply
from respkv.tools.remote.errors import ToolError
from respkv.tools.remote.refusals import is_unknown_command
from respkv.tools.remote.router import Router

IS_SPLITTING: Final = (
    "the target is splitting its partitions: run this command again once respkv cluster "
    "partitions shows no split"
)


def read_status(call: Callable[..., Any]) -> dict[str, Any]:
    """Return the fields of RESPKV.BACKUP STATUS. `call` runs a command, and may raise."""
    fields: dict[str, Any] = json.loads(call("RESPKV.BACKUP", "STATUS", "SPLITS"))
    return fields


def target_status(router: Router) -> dict[str, Any]:
    """Like `read_status`, for a tool that writes; raise ToolError if the target cannot take that."""
    try:
        status = read_status(router.call)
    except ErrorReply as refusal:
        if not is_unknown_command(refusal):
            raise
        host, port = router.nodes[0]
        raise ToolError(
            f"the target {host}:{port} is not respkv: name one with --host and --port"
        ) from None
    semantics = [each["semantics"] for each in status["replicas"]]
    if semantics and max(semantics) < LIVE_SEMANTICS_MIN:
        raise ToolError(
            "the target is not up to date: upgrade all its nodes, and run respkv cluster upgrade"
        )
    return status


def layout_of(status: dict[str, Any]) -> Layout:
    """Return the layout that a node has reported."""
    return Layout(status["initial_partitions"], status["partitions"])


def has_split(router: Router, keys: Iterable[bytes], count: int) -> bool:
    """Return whether the partition of any key has split since the deployment had `count` of them.

    The answer stays valid while an import or a restore is open there.
    """
    return any(router.call(b"RESPKV.IMPORT", b"PARTITIONS", key, key=key) > count for key in keys)


def routing_keys(layout: Layout) -> list[bytes]:
    """Return a key of each partition, for commands that address a partition."""
    partition_of_slot = layout.partition_of_slot()
    keys, numbers = dict[int, bytes](), itertools.count()
    while len(keys) < layout.count:
        key = b"%d" % next(numbers)
        keys.setdefault(partition_of_slot[slot_of(key)], key)
    return [keys[number] for number in sorted(keys)]
