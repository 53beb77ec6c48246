"""FT.SEARCH and FT.INFO. They are never logged, because indexes are not replicated state."""

from typing import Final

from respkv.acl.selector import READ
from respkv.commands.table import HOST_DEPENDENT, INDEXED, READONLY, VARIES, Argv, command
from respkv.errors import CommandError, StillIndexing
from respkv.keyspace.keyspace import Keyspace
from respkv.search.definitions import checked_schema
from respkv.search.documents import whole_source
from respkv.search.indexer import Indexer, LocalIndex
from respkv.semantics import SEARCH_SEMANTICS
from respkv.wire.reply import Reply

_FLAGS: Final = READONLY | HOST_DEPENDENT | INDEXED
# TRYAGAIN would tell the client that the whole script has had no effect.
_NOT_READY_IN_SCRIPT: Final = (
    b"ERR this node is still indexing, and a script cannot wait; FT.INFO shows the progress"
)


@command(name="FT.SEARCH", arity=-3, flags=_FLAGS, group="search", since=SEARCH_SEMANTICS)
def search(keyspace: Keyspace, argv: Argv) -> Reply:
    indexer, local = _find(keyspace, argv)
    if not indexer.make_current(local):
        raise _not_ready(keyspace, argv)
    return local.index.search(
        argv[2:], lambda key: whole_source(keyspace.lookup(key), keyspace.now_ms)
    )


@command(name="FT.INFO", arity=2, flags=_FLAGS, group="search", tips=VARIES, since=SEARCH_SEMANTICS)
def info(keyspace: Keyspace, argv: Argv) -> Reply:
    indexer, local = _find(keyspace, argv)
    if not (local.is_in_long_build() or indexer.make_current(local)):
        raise _not_ready(keyspace, argv)
    return local.index.info(local.fraction_indexed())


def _not_ready(keyspace: Keyspace, argv: Argv) -> CommandError:
    return CommandError(_NOT_READY_IN_SCRIPT) if keyspace.context.in_script else StillIndexing(argv)


def _find(keyspace: Keyspace, argv: Argv) -> tuple[Indexer, LocalIndex]:
    checked_schema(keyspace, argv, READ)
    indexer: Indexer = keyspace.node.services.indexer_of(keyspace)
    return indexer, indexer.by_name[argv[1]]
