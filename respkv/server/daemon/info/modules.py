"""The built-in features that clients know as Redis modules, and look for under those names."""

from functools import cache
from typing import Final

from respkv.base.module_list import MODULES, Module
from respkv.base.semantics import CLUSTER_SEARCH_SEMANTICS, SEARCH_SEMANTICS
from respkv.data.wire.reply import Reply
from respkv.server.node.node import Node

LISTED: Final = {  # by command group
    **MODULES,
    "search": Module(SEARCH_SEMANTICS, b"search", 21000),
}


def module_list(node: Node) -> list[dict[bytes, Reply]]:
    """Return the reply of MODULE LIST."""
    return [
        {b"name": module.name, b"ver": module.version, b"path": b"", b"args": []}
        for module in _listed(_has_search(node))
    ]


def _has_search(node: Node) -> bool:
    return not node.in_cluster_mode or node.semantics_in_use() >= CLUSTER_SEARCH_SEMANTICS


def _listed(has_search: bool) -> list[Module]:
    return [each for group, each in LISTED.items() if has_search or group != "search"]


def modules_fields(node: Node) -> dict[str, object]:
    """Return the section of INFO, whose only field is repeated."""
    return {"module": _module_lines(_has_search(node))}


@cache
def _module_lines(has_search: bool) -> tuple[str, ...]:
    line = "name={},ver={},api=1,filters=0,usedby=[],using=[],options=[]"
    return tuple([line.format(each.name.decode(), each.version) for each in _listed(has_search)])


def search_fields(node: Node) -> dict[str, object]:
    """Return the section `search` of INFO."""
    keyspaces = [replica.keyspace for replica in node.replicas()]
    return {
        "search_number_of_indexes": max([len(each.indexes.by_name) for each in keyspaces] or [0]),
        "search_used_memory_indexes": sum(each.local.index_memory.used_bytes for each in keyspaces),
        "search_pending_keys": node.search.pending_keys(),
    }
