"""Command documentation for COMMAND DOCS, COMMAND INFO and HELP, one module per command group.

A server imports this package on first use, since most clients never ask for documentation.
"""

from typing import Final

from respkv.base.module_list import load
from respkv.data.commands.docs import (
    bitmaps,
    cluster,
    connection,
    generic,
    geo,
    hashes,
    hyperloglog,
    lists,
    pubsub,
    scripting,
    search,
    server,
    sets,
    sorted_sets,
    streams,
    strings,
    transactions,
)
from respkv.data.commands.docs.text import Text

# Indexed by group, then by command name.
TEXTS: Final[dict[str, dict[str, Text]]] = {
    "bitmap": bitmaps.TEXTS,
    "cluster": cluster.TEXTS,
    "connection": connection.TEXTS,
    "generic": generic.TEXTS,
    "geo": geo.TEXTS,
    "hash": hashes.TEXTS,
    "hyperloglog": hyperloglog.TEXTS,
    "list": lists.TEXTS,
    "pubsub": pubsub.TEXTS,
    "scripting": scripting.TEXTS,
    "search": search.TEXTS,
    "server": server.TEXTS,
    "set": sets.TEXTS,
    "sorted-set": sorted_sets.TEXTS,
    "stream": streams.TEXTS,
    "string": strings.TEXTS,
    "transactions": transactions.TEXTS,
    **{group: docs.TEXTS for group, docs in load("docs").items()},
}
