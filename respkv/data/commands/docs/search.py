"""Documentation of the search commands."""

from typing import Final

from respkv.data.commands.docs.text import Text

TEXTS: Final = {
    "FT.AGGREGATE": Text(
        "Transform, group and sort the documents that match a query",
        since="8.0.0",
        complexity="O(N) for N matches, and O(N log N) with SORTBY",
        syntax="index query [option...]",
    ),
    "FT.ALTER": Text(
        "Add fields to an index",
        since="8.0.0",
        complexity="O(1); each node then builds the index again in the background",
        syntax="index SCHEMA ADD field...",
    ),
    "FT.CURSOR": Text(
        "Read the next rows of an aggregation, or discard them",
        since="8.0.0",
        complexity="O(N) for N rows",
        syntax="action(READ | DEL) index cursor:integer [COUNT count:integer]",
    ),
    "FT.CREATE": Text(
        "Define an index of hashes or JSON documents; refused in cluster mode",
        since="8.0.0",
        complexity="O(1); each node then examines all keys in the background",
        syntax="index [ON type(HASH | JSON)] [prefixes(PREFIX count:integer prefix...)] "
        "[option...] SCHEMA field...",
    ),
    "FT.DROPINDEX": Text(
        "Remove an index, and with DD all keys of its type and prefixes",
        since="8.0.0",
        complexity="O(1); with DD, O(N) for N keys in the database",
        syntax="index [DD]",
    ),
    "FT.HYBRID": Text(
        "Rank documents by a text query and a vector query together",
        since="8.4.0",
        complexity="O(N) for N documents that match a part of the query, or have a vector",
        syntax="index SEARCH query [text_option...] VSIM field vector [option...]",
    ),
    "FT.INFO": Text(
        "Describe an index: its fields, size, progress and the documents that it could not index",
        since="8.0.0",
        syntax="index",
    ),
    "FT.SEARCH": Text(
        "Find the documents that match a query, including every acknowledged write",
        since="8.0.0",
        complexity="O(N) for N documents that match a part of the query",
        syntax="index query [NOCONTENT] [WITHSCORES] [fields(RETURN count:integer field...)] "
        "[sort(SORTBY field [order(ASC | DESC)])] [page(LIMIT offset:integer count:integer)] "
        "[parameters(PARAMS count:integer parameter(name value)...)] [DIALECT dialect:integer] "
        "[option...]",
    ),
    "FT._LIST": Text(
        "List the names of the indexes", since="8.0.0", complexity="O(N) for N indexes"
    ),
    "RESPKV.INDEXES": Text(
        "List the arguments of FT.CREATE for each index",
        since="8.0.0",
        complexity="O(N) for N indexes",
    ),
}
