"""The built-in features that clients know as Redis modules, and look for under those names."""

from functools import cache
from typing import Final

from respkv.base.module_list import MODULES, Module
from respkv.base.semantics import SEARCH_SEMANTICS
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
        for module in _listed(node.in_cluster_mode)
    ]


def _listed(in_cluster_mode: bool) -> list[Module]:
    return [each for group, each in LISTED.items() if not (group == "search" and in_cluster_mode)]


def modules_fields(node: Node) -> dict[str, object]:
    """Return the section of INFO, whose only field is repeated."""
    return {"module": _module_lines(node.in_cluster_mode)}


@cache
def _module_lines(in_cluster_mode: bool) -> tuple[str, ...]:
    line = "name={},ver={},api=1,filters=0,usedby=[],using=[],options=[]"
    return tuple(
        [line.format(each.name.decode(), each.version) for each in _listed(in_cluster_mode)]
    )


def search_fields(node: Node) -> dict[str, object]:
    """Return the section `search` of INFO."""
    keyspaces = [replica.keyspace for replica in node.replicas()]
    return {
        "search_number_of_indexes": sum([len(each.indexes.by_name) for each in keyspaces]),
        "search_used_memory_indexes": sum(
            [each.local.index_memory.used_bytes for each in keyspaces]
        ),
        "search_pending_keys": node.search.pending_keys(),
    }
