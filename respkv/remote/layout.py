"""Asks a deployment which partitions it has."""

import itertools
import json
from collections.abc import Callable
from typing import Any

from respkv.keyspace.slots import Layout, slot_of
from respkv.remote.client import Refused


def read_status(call: Callable[..., Any]) -> dict[str, Any]:
    """Return the fields of RESPKV.BACKUP STATUS. `call` runs a command, and may raise."""
    try:
        reply = call("RESPKV.BACKUP", "STATUS", "SPLITS")
    except Refused as refusal:
        if not str(refusal).startswith("ERR value is not an integer"):
            raise
        reply = call("RESPKV.BACKUP", "STATUS")  # the node runs 0.3.0
    fields: dict[str, Any] = json.loads(reply)
    return {"initial_partitions": fields["partitions"], "is_splitting": False} | fields


def layout_of(status: dict[str, Any]) -> Layout:
    """Return the layout that a node has reported."""
    return Layout(status["initial_partitions"], status["partitions"])


def routing_keys(layout: Layout) -> list[bytes]:
    """Return a key of each partition, for commands that address a partition."""
    partition_of_slot = layout.partition_of_slot()
    keys, numbers = dict[int, bytes](), itertools.count()
    while len(keys) < layout.count:
        key = b"%d" % next(numbers)
        keys.setdefault(partition_of_slot[slot_of(key)], key)
    return [keys[number] for number in sorted(keys)]
