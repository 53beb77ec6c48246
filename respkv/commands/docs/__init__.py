"""Texts that only COMMAND DOCS, COMMAND INFO and HELP show, one module for each group of commands.

Imported when somebody asks for the first time.
"""

from typing import Final

from respkv.commands.docs import (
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
    server,
    sets,
    sorted_sets,
    streams,
    strings,
    transactions,
)
from respkv.commands.docs.text import Text

# By group, then by name.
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
    "server": server.TEXTS,
    "set": sets.TEXTS,
    "sorted-set": sorted_sets.TEXTS,
    "stream": streams.TEXTS,
    "string": strings.TEXTS,
    "transactions": transactions.TEXTS,
}
