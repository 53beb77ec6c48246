"""The commands that read an index. They are never logged, because indexes are not replicated state."""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

from respkv.base.errors import BadSyntax, CommandError, StillIndexing, TryAgain
from respkv.base.semantics import AGGREGATE_SEMANTICS, HYBRID_SEMANTICS, SEARCH_SEMANTICS
from respkv.data.acl.selector import READ
from respkv.data.commands.common.lost_values import lost_error
from respkv.data.commands.sizes.rules import UNPREDICTABLE
from respkv.data.commands.table import HOST_DEPENDENT, INDEXED, READONLY, VARIES, Argv, command
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.unsaved import lost_values
from respkv.data.scripts.preemption import checkpoint, in_steps
from respkv.data.search.aggregation.cursors import Cursors
from respkv.data.search.aggregation.replies import (
    Shape,
    aggregate_reply,
    aggregated,
    hybrid_reply,
    next_part,
)
from respkv.data.search.arguments import Arguments, parse_count, quoted, unsupported
from respkv.data.search.definitions import checked_schema, index_name
from respkv.data.search.documents import Sources
from respkv.data.search.indexer import NO_MEMORY, Indexer, LocalIndex
from respkv.data.search.result_guard import ResultGuard
from respkv.data.storage.damage import RecordLost
from respkv.data.wire.reply import OK, Reply, SteppedReply

if TYPE_CHECKING:  # it loads msgspec; see `preloading.py`
    from respkv.data.search.parts import Part, PartRequest

_FLAGS: Final = READONLY | HOST_DEPENDENT | INDEXED


@command(name="FT.SEARCH", arity=-3, flags=_FLAGS, group="search", since=SEARCH_SEMANTICS,
         size=UNPREDICTABLE)  # fmt: skip
def search(keyspace: Keyspace, argv: Argv) -> Reply:
    _check_whole(keyspace)
    local, sources = _complete(keyspace, argv), Sources(keyspace)
    return _run(local, sources, partial(local.index.search, argv[2:], sources))


@command(name="FT.AGGREGATE", arity=-3, flags=_FLAGS, group="search", since=AGGREGATE_SEMANTICS,
         size=UNPREDICTABLE)  # fmt: skip
def aggregate(keyspace: Keyspace, argv: Argv) -> Reply:
    return _aggregate(keyspace, argv, False, aggregate_reply)


@command(name="FT.HYBRID", arity=-7, flags=_FLAGS, group="search", since=HYBRID_SEMANTICS,
         size=UNPREDICTABLE)  # fmt: skip
def hybrid(keyspace: Keyspace, argv: Argv) -> Reply:
    clock = keyspace.node.command_stats.clock
    began = clock()
    return _aggregate(keyspace, argv, True, partial(hybrid_reply, lambda: 1000 * (clock() - began)))


@command(name="FT.CURSOR", arity=-4, flags=_FLAGS, group="search", tips=VARIES,
         since=AGGREGATE_SEMANTICS, size=UNPREDICTABLE)  # fmt: skip
def cursor(keyspace: Keyspace, argv: Argv) -> Reply:
    number, count = parse_cursor(argv)
    cursors = _find(keyspace, argv)[1].cursors
    return _paced(keyspace, use_cursor(cursors, number, count, ResultGuard(keyspace)))


def parse_cursor(argv: Argv) -> tuple[int, int | None]:
    """Return the cursor of FT.CURSOR, and its COUNT: 0 without one, and None for DEL."""
    action, arguments, count = argv[1].upper(), Arguments(argv[4:]), 0
    if action not in (b"READ", b"DEL"):
        raise unsupported(f"FT.CURSOR {quoted(argv[1])}")
    number = parse_count(argv[3], "a cursor")
    if action == b"READ" and arguments.accept(b"MAXIDLE"):  # redis-py sends it; Redis ignores it
        arguments.take("MAXIDLE")
    if action == b"READ" and arguments.accept(b"COUNT"):
        count = parse_count(arguments.take("COUNT"), "COUNT", 1)
    if arguments.remaining:
        raise BadSyntax
    return number, None if action == b"DEL" else count


def use_cursor(cursors: Cursors, number: int, count: int | None, guard: ResultGuard) -> Reply:
    """Answer FT.CURSOR, given the result of `parse_cursor`."""
    found = cursors.find(number)
    if count is None:
        cursors.remove(found)
        return OK
    found.count = count or found.count
    return next_part(cursors, found, guard)


@command(name="FT.INFO", arity=2, flags=_FLAGS, group="search", tips=VARIES, since=SEARCH_SEMANTICS,
         size=UNPREDICTABLE)  # fmt: skip
def info(keyspace: Keyspace, argv: Argv) -> Reply:
    _check_whole(keyspace)
    counted, fraction = _counted(keyspace, argv)
    return counted.index.info(fraction, len(counted.cursors))


def read_part(keyspace: Keyspace, argv: Argv, request: PartRequest, part: Part) -> Reply:
    """Fill in one partition's part of FT.INFO or a query; return its `Hits`, if it has any.

    The result is a `SteppedReply` if the search has paused.
    """
    if argv[0].upper() == b"FT.INFO":
        counted, fraction = _counted(keyspace, argv)
        part.figures = counted.index.figures(fraction)
        return None
    local, sources = _complete(keyspace, argv), Sources(keyspace)
    return _run(local, sources, partial(local.index.hits, argv, sources, request, part))


def _counted(keyspace: Keyspace, argv: Argv) -> tuple[LocalIndex, float | None]:
    """Return the index that FT.INFO describes, and the fraction that is indexed."""
    indexer, local = _find(keyspace, argv)
    counted = indexer.previous.get(argv[1], local)
    if local.is_stopped:
        return counted, None
    if not local.is_in_long_build():
        counted = _current(keyspace, argv)
    return counted, local.fraction_indexed()


def _check_whole(keyspace: Keyspace) -> None:
    """Refuse a call from replicated mode that runs only after the first split."""
    if keyspace.split.partitions > 1:
        raise TryAgain


def _aggregate(keyspace: Keyspace, argv: Argv, is_hybrid: bool, shape: Shape) -> Reply:
    _check_whole(keyspace)
    local, sources = _complete(keyspace, argv), Sources(keyspace)
    begin = local.index.hybrid if is_hybrid else local.index.aggregate
    return _run(
        local,
        sources,
        lambda: aggregated(*begin(argv[2:], sources), local.cursors, sources.guard, shape),
    )


def _run(local: LocalIndex, sources: Sources, work: Callable[[], Reply]) -> Reply:
    """Return the reply of a search, which is computed in steps if the search pauses."""
    if not sources.may_pause:
        return _paced(sources.keyspace, work())
    steps = in_steps(work)
    try:
        next(steps)
    except StopIteration as end:
        return end.value
    return local.searches.add(steps)


def _paced(keyspace: Keyspace, reply: Reply) -> Reply:
    """Compute a reply that will be logged now, with pauses. Encoding it would be one long step."""
    context = keyspace.context
    if not (context.logs_replies and isinstance(reply, SteppedReply)) or context.in_script:
        return reply
    try:
        while True:
            next(reply.steps)
            checkpoint()
    except StopIteration as end:
        return end.value


def _complete(keyspace: Keyspace, argv: Argv) -> LocalIndex:
    """Like `_current`, but fail while a key that the index may cover is lost to disk damage."""
    local = _current(keyspace, argv)
    if keyspace.databases[0].has_lost_keys():
        for db, damage, key in lost_values(keyspace):
            if db == 0 and (key is None or key.startswith(local.schema.prefixes)):
                raise lost_error(RecordLost(damage, key, 0))
    return local


def _current(keyspace: Keyspace, argv: Argv) -> LocalIndex:
    indexer, local = _find(keyspace, argv)
    previous = indexer.previous_for(argv)
    # Ending other searches here would block the node. Only a read outside a batch is answered at once.
    is_direct = not (keyspace.context.in_batch or keyspace.context.applying)
    if (previous or local).awaits_searches() and is_direct and indexer.may_retry(argv):
        raise StillIndexing(argv, b"long searches must end first")
    if previous and indexer.make_current(previous):
        return previous
    if previous and not previous.is_dropped:  # it may be superseded while a script pauses
        local = previous
    elif indexer.make_current(local):
        return local
    if local.is_stopped:
        raise CommandError(NO_MEMORY)
    progress = b"%d keys are left" % local.backlog_size()
    if local.is_building:
        progress = b"%d %% of the index is built" % (100 * local.fraction_indexed())
    if keyspace.context.in_script:  # TRYAGAIN would say that the whole script has had no effect
        raise CommandError(
            b"ERR this node is still indexing, and a script cannot wait: " + progress
        )
    raise StillIndexing(argv, progress)


def _find(keyspace: Keyspace, argv: Argv) -> tuple[Indexer, LocalIndex]:
    checked_schema(keyspace, argv, READ)
    indexer: Indexer = keyspace.node.services.indexer_of(keyspace)
    return indexer, indexer.by_name[index_name(argv)]
