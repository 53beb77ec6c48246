"""A partition's leader runs its part of an FT command, for the node that has the client."""

from collections.abc import Callable
from functools import partial
from itertools import count
from typing import Any, Final

from respkv.base.errors import CommandError, StillIndexing, TryAgain
from respkv.data.acl.selector import READ, WRITE
from respkv.data.commands.table import INDEXED, TABLE, Argv, Command, resolve
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.scripts.as_user import AsUser
from respkv.data.search.commands import read_part
from respkv.data.search.definitions import FROM_THE_END, checked_schema, delete_some, index_name
from respkv.data.search.parts import Hits, Part, PartRequest, pack, unpack_request
from respkv.data.wire.reply import OK, Reply, SteppedReply
from respkv.data.wire.run import encode_command
from respkv.replication.replica.replica import Replica
from respkv.server.daemon.search.cluster.task import Resume, Task, TaskRunner
from respkv.server.daemon.search.drop import prefetch_step
from respkv.server.daemon.search.indexings import Indexings
from respkv.server.node.clients.internal_client import InternalClient
from respkv.server.node.node import Node
from respkv.server.node.routing.router import ClusterRouter

WAIT_MS: Final = 300  # for an index; the caller then asks again, perhaps a leader that has built it
IDLE_MS: Final = 20_000  # after which the hits that nobody has fetched are dropped

# Runs at a position of the log, fills in the part, and returns any hits.
_Reader = Callable[[Keyspace, Argv, PartRequest, Part], Any]


class PartServer:
    """Serves SEARCH_PART. Requests may be lost, delayed or duplicated."""

    def __init__(self, node: Node, indexings: Indexings) -> None:
        self._node, self._indexings = node, indexings
        self._numbers = count(1)
        # By a position that is valid once: the hits that remain, and when they expire.
        self._remaining: dict[tuple[int, ...], tuple[Hits, int]] = {}

    def tick(self) -> None:
        if self._remaining:
            now_ms = self._node.runtime.monotonic_ms()
            self._remaining = {at: each for at, each in self._remaining.items() if each[1] > now_ms}

    def answer(self, message: Argv, answered: Callable[[Reply], None]) -> None:
        def done(part: Part | CommandError) -> None:
            answered(pack(part if isinstance(part, Part) else Part(part.text)))

        argv = message[2:]
        task = self._serve(unpack_request(message[1]), resolve(argv), argv)
        TaskRunner(self._node.runtime, task, argv, done).resume()

    def _serve(self, request: PartRequest, command: Command, argv: Argv) -> Task[Part]:
        if command.name == b"FT.DROPINDEX" and request.definition is not None:
            return (yield from self._delete(request, argv))
        if request.position:
            if (found := self._remaining.pop(tuple(request.position), None)) is None:
                raise TryAgain
            return (yield from self._with_hits(Part(), found[0]))
        if command.name in (b"FT.CURSOR", b"FT.DROPINDEX") or not command.flags & INDEXED:
            return (yield from self._run(request, command, argv, _read_definitions))[0]
        self._leader(request)
        indexing, name = self._indexings.of(request.partition), index_name(argv)
        previous_suffices = indexing.previous_suffices(argv)
        if request.may_wait and not indexing.is_ready(command.name, name, previous_suffices):
            is_ready = yield lambda resume: self._indexings.wait(
                indexing, argv, partial(self._soon, resume), WAIT_MS
            )
            if not is_ready:
                return Part(wait_ms=indexing.wait_ms(name, previous_suffices))
        part, hits = yield from self._run(request, command, argv, read_part)
        if isinstance(hits, SteppedReply):
            hits = yield from hits.steps
        if isinstance(hits, StillIndexing) and request.may_wait:
            return Part(wait_ms=indexing.wait_ms(name, previous_suffices))
        if isinstance(hits, CommandError):
            part.error = hits.text
        return (yield from self._with_hits(part, hits)) if isinstance(hits, Hits) else part

    def _with_hits(self, part: Part, hits: Hits) -> Task[Part]:
        part.chunks = yield from hits.next_chunks()
        if hits.has_more:
            runtime = self._node.runtime
            part.position = [runtime.rng.below(1 << 53), next(self._numbers)]  # new after a restart
            self._remaining[tuple(part.position)] = hits, runtime.monotonic_ms() + IDLE_MS
        return part

    def _delete(self, request: PartRequest, argv: Argv) -> Task[Part]:
        if request.position:
            yield partial(prefetch_step, self._leader(request), request.position[0])
        step = TABLE[b"RESPKV.DROPSTEP"]
        return (yield from self._run(request, step, [step.name, argv[1], b"0"], _delete_some))[0]

    def _run(
        self, request: PartRequest, command: Command, argv: Argv, reader: _Reader
    ) -> Task[tuple[Part, Any]]:
        """Return the outcome of a linearizable read, or of a step of FT.DROPINDEX DD."""
        replica = self._leader(request)
        outcome: list[tuple[Part, Any]] = []  # the replica may run the handler more than once

        def handler(keyspace: Keyspace, _: Argv) -> Reply:
            part = Part(splits=keyspace.split.partitions, definition=[])
            if command.flags & INDEXED:
                part.definition = keyspace.indexes.by_name.get(index_name(argv), [])
            result = None
            try:
                if request.definition in (None, part.definition):
                    result = reader(keyspace, argv, request, part)
            except CommandError as error:
                part.error, result = error.text, error.without_frames()
            outcome[:] = [(part, result)]
            return OK

        def submit(resume: Resume) -> None:
            answered = partial(self._soon, resume)
            client = InternalClient(0, answered, partial(answered, TryAgain()), request.user)
            call = command.with_handler(AsUser(request.limited_user, handler))
            if reader is _delete_some:
                replica.submit_write(client, call, [argv], encode_command(argv))
            else:
                replica.begin_input()
                replica.submit_read(client, call, [argv])

        reply = yield submit
        if isinstance(reply, CommandError):
            return Part(reply.text), None
        return outcome.pop()

    def _soon(self, resume: Resume, value: object) -> None:
        """Go on outside the replica or the indexer that has ended a wait."""
        self._node.call_soon(partial(resume, value))

    def _leader(self, request: PartRequest) -> Replica:
        router = self._node.router
        if isinstance(router, ClusterRouter) and not self._node.loading:
            replica = router.replicas.get(request.partition)
            if replica is not None and replica.leads:
                return replica
        raise TryAgain


def _read_definitions(keyspace: Keyspace, argv: Argv, request: PartRequest, part: Part) -> None:
    if len(argv) == 1:
        part.listed = [[name, *arguments] for name, arguments in keyspace.indexes.by_name.items()]
    else:
        checked_schema(keyspace, argv, READ if argv[0].upper() == b"FT.CURSOR" else READ | WRITE)


def _delete_some(keyspace: Keyspace, argv: Argv, request: PartRequest, part: Part) -> None:
    """The position is a cursor, the last split, and the version of the definitions.

    A step deletes only at the version that the previous one has seen. So one that arrives late
    spares the documents of an index that has been created again.
    """
    state = [keyspace.split.partitions, keyspace.indexes.version]
    cursor, splits, version = request.position or (FROM_THE_END, -1, -1)
    if splits != state[0]:
        cursor = FROM_THE_END
    if version == state[1]:
        cursor = delete_some(keyspace, argv[1], cursor)
    part.position = [cursor, *state] if cursor else []
