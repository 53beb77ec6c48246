"""The FT commands at the client's node, which asks the partitions and merges their parts."""

from collections.abc import Callable
from functools import partial
from typing import Final

from msgspec.structs import replace

from respkv.base.errors import CommandError
from respkv.data.commands.table import INDEXED, WRITE, Argv, Command
from respkv.data.search.aggregation.cursors import Cursors
from respkv.data.search.aggregation.hybrid import Hybrid
from respkv.data.search.aggregation.replies import aggregate_reply, aggregated, hybrid_reply
from respkv.data.search.aggregation.request import Aggregation
from respkv.data.search.commands import parse_cursor, use_cursor
from respkv.data.search.definitions import deletes_documents, index_name, schema_of
from respkv.data.search.parts import Part, PartRequest, summed_figures, summed_statistics
from respkv.data.search.query.request import Request
from respkv.data.search.query.words import stopwords_of
from respkv.data.search.result_guard import ResultGuard
from respkv.data.search.schema import Schema
from respkv.data.wire.reply import Reply, SetReply, note_call
from respkv.server.daemon.search.array_replies import array_reply, wants_arrays
from respkv.server.daemon.search.cluster.gather import NO_LEADER, Gather
from respkv.server.daemon.search.cluster.task import Resume, Task, TaskRunner
from respkv.server.daemon.search.drop import INTERRUPTED
from respkv.server.daemon.search.indexing import WAIT_MS_MAX
from respkv.server.daemon.search.indexings import Indexings
from respkv.server.member.membership.member import ClusterMember
from respkv.server.node.clients.internal_client import InternalClient
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node
from respkv.server.node.routing.fan_out import is_leader_change
from respkv.server.node.routing.propagation import SOURCE_PARTITION
from respkv.server.node.routing.router import RETRY_SECONDS, ClusterRouter

UNSETTLED: Final = (
    b"TRYAGAIN not all partitions have the current definition of this index yet. If that persists, "
    b"drop the index and create it again"
)


class ClusterCommands:
    """Has what outlasts a call: the cursors, and the passes that may time out."""

    def __init__(self, node: Node, indexings: Indexings) -> None:
        self.node = node
        self.extra = indexings.extra
        self.gathers: dict[Gather, None] = {}
        self._budget = indexings.budget
        self._cursors: dict[bytes, tuple[Schema, Cursors]] = {}  # by index

    def run(
        self, client: Session, command: Command, argv: Argv, done: Callable[[Reply], None]
    ) -> None:
        """See `SearchService.run_in_cluster`."""

        def finish(reply: Reply) -> None:
            if isinstance(reply, CommandError):
                self.node.command_stats.fail(command.handler, argv)
            elif command.flags & INDEXED and wants_arrays(client):
                reply = array_reply(reply)
            note_call(reply, argv)
            done(reply)

        task = _Call(self, client, command, argv).run()
        TaskRunner(self.node.runtime, task, argv, finish).resume()

    def tick(self) -> None:
        for gather in list(self.gathers):
            gather.tick()
        for _, cursors in self._cursors.values():
            cursors.expire()

    def cursors_of(self, name: bytes, schema: Schema) -> Cursors:
        """Return this node's cursors of an index, without those of an earlier one of that name."""
        before, cursors = self._cursors.get(name, (schema, None))
        if cursors is None or not (schema == before or schema.extends(before)):
            cursors = Cursors(self.node.runtime, self.node.runtime.rng, self._budget.fits_cursors)
        self._cursors[name] = schema, cursors
        return cursors

    def forget_cursors(self, name: bytes) -> None:
        """Drop the cursors of an index that no longer exists."""
        self._cursors.pop(name, None)


class _Call:
    """One call of a client."""

    def __init__(
        self, commands: ClusterCommands, client: Session, command: Command, argv: Argv
    ) -> None:
        node = self._node = commands.node
        assert isinstance(node.cluster, ClusterMember)
        assert isinstance(node.router, ClusterRouter)
        self._commands, self._command, self._argv = commands, command, argv
        self._partitions = node.cluster.partitions
        writer = client if command.flags & WRITE else None
        self._retry = partial(node.router.retry_fan_out, writer)
        self._first = PartRequest(
            user=client.login.user_name, limited_user=client.login.limited_user
        )
        self._began_ms = node.runtime.monotonic_ms()
        self._began_seconds = node.command_stats.clock()
        self._guard = ResultGuard(budget=node.environment.memory_budget)

    def run(self) -> Task[Reply]:
        name, argv = self._command.name, self._argv
        if name == b"FT.DROPINDEX" and deletes_documents(argv):
            return (yield from self._drop_with_documents())
        if self._command.flags & WRITE:
            return (yield from self._change(argv))
        if name == b"FT.CURSOR":
            number, count = parse_cursor(argv)
            (part,) = yield from self._gather(self._first, covers_all=False)
            return use_cursor(self._cursors(part), number, count, self._guard)
        if not self._command.flags & INDEXED:
            (part,) = yield from self._gather(self._first, covers_all=False)
            return (
                SetReply([each[0] for each in part.listed]) if name == b"FT._LIST" else part.listed
            )
        parts = yield from self._parts(self._first)
        yield self._commands.extra.load
        self._commands.extra.require()
        if name == b"FT.INFO":
            from respkv.data.search.index.info import describe

            cursors = len(self._cursors(parts[0]))
            return describe(argv[1], _schema(parts[0]), summed_figures(parts), cursors)
        return (yield from self._search(parts) if name == b"FT.SEARCH" else self._aggregate(parts))

    # --- queries -----------------------------------------------------------------------------

    def _search(self, parts: list[Part]) -> Task[Reply]:
        from respkv.data.search.index.merging import merged_page

        request = self._first
        while True:
            schema = _schema(parts[0])
            page = yield from merged_page(
                Request(self._argv[2:], schema, stopwords_of(schema)), parts
            )
            if not page.unloaded:
                return page.reply()
            # If writes have changed the page since its keys were chosen, all hits are loaded.
            is_repeat = request.loaded is not None
            request = replace(request, loaded=None if is_repeat else page.keys, loads_all=is_repeat)
            parts = yield from self._parts(request)

    def _aggregate(self, parts: list[Part]) -> Task[Reply]:
        from respkv.data.search.index.merging import merged_rows

        schema, clock = _schema(parts[0]), self._node.command_stats.clock
        is_hybrid, began = self._command.name == b"FT.HYBRID", self._began_seconds
        parse = Hybrid if is_hybrid else Aggregation
        request = parse(self._argv[2:], schema, stopwords_of(schema))
        rows = yield from merged_rows(request, parts)
        timed_reply = partial(hybrid_reply, lambda: 1000 * (clock() - began))
        shape = timed_reply if is_hybrid else aggregate_reply
        return aggregated(request, rows, self._cursors(parts[0]), self._guard, shape)

    def _cursors(self, part: Part) -> Cursors:
        return self._commands.cursors_of(index_name(self._argv), _schema(part))

    def _parts(self, first: PartRequest) -> Task[list[Part]]:
        """Return the parts of all partitions, which have the same definition and statistics."""
        request = first
        while True:
            parts = yield from self._gather(request)
            definition = request.definition or parts[0].definition
            if any([part.definition != definition for part in parts]):
                if self._node.runtime.monotonic_ms() - self._began_ms > WAIT_MS_MAX:
                    raise CommandError(UNSETTLED)
                yield partial(self._node.call_later, RETRY_SECONDS)
                request = first
                continue
            _check(parts)
            if (statistics := summed_statistics(parts)) is None:
                return parts
            request = replace(first, definition=definition, statistics=statistics)

    def _gather(self, request: PartRequest, covers_all: bool = True) -> Task[list[Part]]:
        gathers: list[Gather] = []

        def start(resume: Resume) -> None:
            node, argv = self._node, self._argv
            gather = Gather(
                node, self._partitions, argv, request, self._began_ms, self._retry, resume
            )
            self._commands.gathers[gather] = None
            gathers.append(gather)
            gather.start(covers_all)

        outcome: list[Part] | CommandError = yield start
        del self._commands.gathers[gathers.pop()]
        if isinstance(outcome, CommandError):
            raise CommandError(outcome.text)
        return outcome

    # --- definitions -------------------------------------------------------------------------

    def _change(self, argv: Argv) -> Task[Reply]:
        """Return None if the outcome is unknown."""
        since_ms = self._node.runtime.monotonic_ms()

        def submit(resume: Resume) -> None:
            def answered(reply: Reply = None) -> None:
                self._node.call_soon(partial(resume, reply))

            self._partitions.indexes.submit(
                argv, InternalClient(0, answered, answered, self._first.user)
            )

        while isinstance(reply := (yield submit), CommandError) and is_leader_change(reply):
            if not (yield partial(self._await_retry, since_ms)):
                return CommandError(NO_LEADER % SOURCE_PARTITION)
        if self._command.name != b"FT.ALTER" and not isinstance(reply, CommandError):
            self._commands.forget_cursors(argv[1])
        return reply

    def _await_retry(self, since_ms: int, resume: Resume) -> None:
        if not self._retry(since_ms, partial(resume, True)):
            resume(False)

    def _drop_with_documents(self) -> Task[Reply]:
        """The definition goes last, so that the command can be repeated."""
        definition = (yield from self._parts(self._first))[0].definition
        try:
            parts = yield from self._gather(replace(self._first, definition=definition))
            _check(parts)
            if any([part.definition != definition for part in parts]):
                raise CommandError(b"the index has been changed or dropped meanwhile")
            reply = yield from self._change(self._argv[:2])
        except CommandError as error:
            reply = error.without_frames()
        # A refusal would promise no effect.
        return CommandError(INTERRUPTED + reply.text) if isinstance(reply, CommandError) else reply


def _schema(part: Part) -> Schema:
    return schema_of(*part.definition or ())


def _check(parts: list[Part]) -> None:
    for part in parts:
        if part.error:
            raise CommandError(part.error)
