"""Checks that a target can take the data: it is empty, has the types and room, and has not evicted."""

from collections.abc import Callable
from typing import Any, Final

from respkv.data.keyspace.slots import Layout
from respkv.data.keyspace.type_table.table import TYPES
from respkv.replication.cluster.info_parser import parse_info
from respkv.tools.remote.client import ErrorReply, Unreachable
from respkv.tools.remote.layout import routing_keys
from respkv.tools.remote.refusals import is_missing_feature
from respkv.tools.remote.router import Router
from respkv.tools.remote.slot_map import Address

EVICTED: Final = "the target has evicted keys to free memory: raise its maxmemory"
PROBED_KEY: Final = b"respkv:probe"  # only read


def missing_types(call: Callable[..., Any]) -> set[str]:
    """Return the data types that a server lacks. `call` runs a command on PROBED_KEY."""
    missing = set()
    for declared in [each for each in TYPES.values() if each.since and each.read_command]:
        try:
            call(declared.read_command[0], PROBED_KEY, *declared.read_command[1:])
        except ErrorReply as refusal:
            if is_missing_feature(refusal):
                missing.add(declared.name)
    return missing


def count_keys(router: Router) -> int:
    """Return the number of keys in all databases; raises like `Router.retrying`."""

    def attempt() -> int:
        if router.is_cluster_mode:
            _confirm_leaders(router)
            keys: int = sum([router.call_once(address, b"DBSIZE") for address in router.nodes])
            _confirm_leaders(router)
            return keys
        router.call_once(router.nodes[0], b"DBSIZE")  # a follower catches up for it, not for INFO
        info = parse_info(router.call_once(router.nodes[0], b"INFO", b"keyspace").decode())
        return sum([int(text.split(",")[0].removeprefix("keys=")) for text in info.values()])

    return router.retrying(attempt)


def _confirm_leaders(router: Router) -> None:
    """Read from every partition: DBSIZE counts only those that its node leads at that moment."""
    info = parse_info(router.call_once(router.nodes[0], b"INFO", b"partitions").decode())
    # Whatever has split, each partition contains one of four times as many equal ranges.
    for key in routing_keys(Layout(4 * int(info.get("cluster_partitions", 1)))):
        router.call_once(router.address_of(key), b"EXISTS", key)


def exceeded_maxmemory(router: Router, data_bytes: int) -> int:
    """Return maxmemory if the data cannot fit, or 0. A cluster's node holds an unknown share."""
    limit = int(parse_info(router.call(b"INFO", b"memory").decode())["maxmemory"])
    return limit if limit * (len(router.nodes) if router.is_cluster_mode else 1) < data_bytes else 0


def node_infos(router: Router) -> dict[Address, dict[str, str]]:
    """Return INFO of each node that replies. No request may be in flight."""
    infos = {}
    for address in router.nodes:
        try:
            infos[address] = parse_info(router.call_once(address, b"INFO").decode(errors="replace"))
        except ErrorReply, Unreachable:
            router.close()  # a late reply would be taken for that of the next request
    return infos


class EvictionWatch:
    """Notices evictions from its creation on, at any server whose INFO `read_infos` returns."""

    def __init__(self, read_infos: Callable[[], dict[Address, dict[str, str]]]) -> None:
        self._read_infos = read_infos
        self._counts = {at: int(info.get("evicted_keys", 0)) for at, info in read_infos().items()}
        self._has_evicted = False

    def is_informed(self) -> bool:
        """Return whether any node has replied."""
        return bool(self._counts)

    def has_evicted(self) -> bool:
        """Return whether a node has evicted keys, or is over its limit and about to."""
        for address, info in self._read_infos().items():
            count = int(info.get("evicted_keys", 0))
            # A restart or CONFIG RESETSTAT lowers the count.
            self._has_evicted |= count not in (0, self._counts.get(address, count))
            self._has_evicted |= _must_evict(info)
            self._counts[address] = count
        return self._has_evicted


def _must_evict(info: dict[str, str]) -> bool:
    used = int(info.get("used_memory", 0)) - int(info.get("mem_not_counted_for_evict", 0))
    return info.get("maxmemory_policy") != "noeviction" and 0 < int(info.get("maxmemory", 0)) < used
