"""FT.SEARCH and FT.INFO. They are never logged, because indexes are not replicated state."""

from typing import Final

from respkv.acl.selector import READ
from respkv.commands.table import HOST_DEPENDENT, INDEXED, READONLY, VARIES, Argv, command
from respkv.keyspace.keyspace import Keyspace
from respkv.search.definitions import checked_schema
from respkv.search.documents import whole_source
from respkv.search.indexer import Indexer, LocalIndex
from respkv.semantics import SEARCH_SEMANTICS
from respkv.wire.reply import Reply

_FLAGS: Final = READONLY | HOST_DEPENDENT | INDEXED


@command(name="FT.SEARCH", arity=-3, flags=_FLAGS, group="search", since=SEARCH_SEMANTICS)
def search(keyspace: Keyspace, argv: Argv) -> Reply:
    indexer, local = _find(keyspace, argv)
    indexer.make_current(local)
    return local.index.search(
        argv[2:], lambda key: whole_source(keyspace.lookup(key), keyspace.now_ms)
    )


@command(name="FT.INFO", arity=2, flags=_FLAGS, group="search", tips=VARIES, since=SEARCH_SEMANTICS)
def info(keyspace: Keyspace, argv: Argv) -> Reply:
    indexer, local = _find(keyspace, argv)
    if not local.is_in_long_build():
        indexer.make_current(local)
    return local.index.info(local.fraction_indexed())


def _find(keyspace: Keyspace, argv: Argv) -> tuple[Indexer, LocalIndex]:
    checked_schema(keyspace, argv, READ)
    indexer: Indexer = keyspace.node.indexer_of(keyspace)
    return indexer, indexer.by_name[argv[1]]
