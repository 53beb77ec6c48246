"""The stream workload: some clients add, while others read alone or in a consumer group."""

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from respkv.data.commands.table import lookup
from respkv.data.keyspace.keyspace import Keyspace
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import World
from tests.simulation.checkers.observed import Observed
from tests.simulation.checkers.streams import problem
from tests.simulation.workloads.blocking_calls import call_of, timeout_ms
from tests.simulation.workloads.keys import Call
from tests.simulation.workloads.stream_calls import (
    NO_ID,
    RELEASED,
    Acknowledgement,
    Add,
    Claim,
    Delivery,
    Entry,
    EntryId,
    OwnEntries,
    Read,
    Stream,
)

if TYPE_CHECKING:
    from tests.simulation.workloads.clients import SimulatedClient

STREAMS_IN_USE = 2
ENTRIES_MAX = 80  # then another stream is used
GROUP = b"g"
SLOW_GROUP = b"slow"  # never reads, so XACKDEL ACKED must delete nothing
NEVER_IDLE_MS = 3_600_000  # no clock is ever that wrong
# A command, its words before the id, and its reply for a pending entry.
ACKNOWLEDGEMENTS: list[tuple[bytes, list[bytes], object]] = [
    (b"XACK", [], 1),
    (b"XACK", [], 1),
    (b"XACKDEL", [b"ACKED", b"IDS", b"1"], [2]),
    (b"XNACK", [b"FAIL", b"IDS", b"1"], 1),
]


class LiveStream:
    """A stream's key, its history, and the entries that each consumer has yet to acknowledge."""

    def __init__(self, number: int, databases: int) -> None:
        self.key = b"x%d" % number
        self.db = number % databases
        self.calls: list[Observed] = []
        self.has_group = False
        self.added = 0
        self.idempotent: list[Add] = []
        self.last_seen = NO_ID
        self.given: dict[bytes, list[EntryId]] = {}  # consumer → entries it will acknowledge
        self.abandoned: list[EntryId] = []  # delivered entries that their consumer ignores
        self.released: set[EntryId] = set()  # named by XNACK, so perhaps claimable at once

    def may_be_pending(self) -> list[EntryId]:
        """Return the ids that were delivered and may not have been acknowledged."""
        return self.abandoned + [entry_id for given in self.given.values() for entry_id in given]


class Streams:
    """All streams of a run."""

    def __init__(self, world: World, databases: int) -> None:
        self._world = world
        self._databases = databases
        self._streams: list[LiveStream] = []
        self._in_use: list[LiveStream] = []
        for _ in range(STREAMS_IN_USE):
            self._use_another()

    def _use_another(self) -> None:
        self._in_use.append(LiveStream(len(self._streams), self._databases))
        self._streams.append(self._in_use[-1])

    def burst(self, client: SimulatedClient) -> list[Call]:
        """Return a few calls; only the last one may block."""
        world = self._world
        streams = [stream for stream in self._in_use if client.expects_here(stream.key)]
        streams = streams or self._in_use
        stream = streams[world.rng.below(len(streams))]
        if not stream.has_group:
            return [self._create_group(stream)]
        consumer = b"c%d" % client.number
        roll = world.rng.below(100)
        if roll < 40:
            calls = [self._add(stream) for _ in range(world.between(1, 2))]
        elif roll < 45:
            calls = [self._range(stream)]
        elif roll < 50:
            calls = [self._own_entries(stream, consumer)]
        elif roll < 60:
            calls = [self._claim(stream, consumer)]
        else:
            calls = [self._acknowledge(stream, consumer)] if stream.given.get(consumer) else []
            calls.append(self._read_group(stream, consumer) if roll < 90 else self._read(stream))
        if stream.added >= ENTRIES_MAX and stream in self._in_use:
            self._in_use.remove(stream)
            self._use_another()
        return calls

    # --- calls ---------------------------------------------------------------------------------

    def _call(
        self,
        stream: LiveStream,
        observed: Observed,
        commands: list[list[bytes]],
        on_reply: Callable[[list[object]], None],
        waits_ms: int = 0,
    ) -> Call:
        stream.calls.append(observed)
        return call_of(self._world, observed, stream.key, stream.db, commands, on_reply, waits_ms)

    def _create_group(self, stream: LiveStream) -> Call:
        def created(_: object) -> None:
            stream.has_group = True

        commands = [
            [b"XGROUP", b"CREATE", stream.key, GROUP, b"0", b"MKSTREAM"],
            [b"XGROUP", b"CREATE", stream.key, SLOW_GROUP, b"0"],
            [b"XCFGSET", stream.key, b"IDMP-DURATION", b"86400"],
        ]
        return self._call(stream, Observed(), commands, created)

    def _add(self, stream: LiveStream) -> Call:
        """Add new entries, or repeat an idempotent call whatever its outcome was."""
        world = self._world
        add = Add(tokens=[])
        options = [b"IDMPAUTO", b"producer"] if world.happens(300) else []
        if options and stream.idempotent and world.happens(400):
            first = stream.idempotent[world.rng.below(len(stream.idempotent))]
            add.tokens = first.tokens
            add.is_repeated = first.is_repeated = True
        else:
            for _ in range(2 if world.happens(250) else 1):
                stream.added += 1
                add.tokens.append(b"t%d" % stream.added)
        if options:
            stream.idempotent.append(add)

        def on_reply(replies: list[object]) -> None:
            add.ids = [_id_of(reply) for reply in replies]

        commands = [[b"XADD", stream.key, *options, b"*", b"token", each] for each in add.tokens]
        return self._call(stream, add, commands, on_reply)

    def _range(self, stream: LiveStream) -> Call:
        read = Read()

        def on_reply(replies: list[object]) -> None:
            read.entries = _entries_of(replies[0])

        return self._call(stream, read, [[b"XRANGE", stream.key, b"-", b"+"]], on_reply)

    def _read(self, stream: LiveStream) -> Call:
        """Return a blocking XREAD, from the last id seen or from `$`."""
        world = self._world
        waits_ms = timeout_ms(world)
        options = [b"COUNT", b"3", b"BLOCK", b"%d" % waits_ms, b"STREAMS", stream.key]
        if world.happens(500):
            read = Read(after=None, limit=3)
            argv = [b"XREAD", *options, b"$"]
        else:
            read = Read(after=stream.last_seen, limit=3)
            argv = [b"XREAD", *options, _encode_id(stream.last_seen)]

        def on_reply(replies: list[object]) -> None:
            read.entries = _entries_of_one(replies[0])
            if read.entries:
                stream.last_seen = max(stream.last_seen, read.entries[-1].id)

        return self._call(stream, read, [argv], on_reply, waits_ms)

    def _read_group(self, stream: LiveStream, consumer: bytes) -> Call:
        world = self._world
        waits_ms = timeout_ms(world) if world.happens(750) else 0
        argv = [b"XREADGROUP", b"GROUP", GROUP, consumer]
        if world.happens(500):
            argv += [b"COUNT", b"%d" % world.between(1, 2)]
        if waits_ms:
            argv += [b"BLOCK", b"%d" % waits_ms]
        delivery = Delivery(consumer=consumer)
        if world.happens(200):
            argv += [b"CLAIM", b"%d" % world.between(10, 600)]
            delivery.claimed = []
        argv += [b"STREAMS", stream.key, b">"]

        def on_reply(replies: list[object]) -> None:
            delivery.entries = _entries_of_one(replies[0])
            given = stream.given.setdefault(consumer, [])
            given += [entry.id for entry in delivery.entries if entry.id not in given]
            if delivery.claimed is not None and isinstance(replies[0], list):
                old = sum([deliveries > 0 for *_, deliveries in replies[0][0][1]])
                delivery.claimed, delivery.entries = delivery.entries[:old], delivery.entries[old:]

        return self._call(stream, delivery, [argv], on_reply, waits_ms)

    def _acknowledge(self, stream: LiveStream, consumer: bytes) -> Call:
        """Acknowledge or release some of a consumer's entries; the others stay pending."""
        ids: list[EntryId] = []
        for entry_id in stream.given.pop(consumer):
            (ids if self._world.happens(700) else stream.abandoned).append(entry_id)
        ids = ids or [NO_ID]
        name, options, success = ACKNOWLEDGEMENTS[self._world.rng.below(len(ACKNOWLEDGEMENTS))]
        call = Acknowledgement(ids=ids, releases=name == b"XNACK")
        stream.released.update(ids if call.releases else ())

        def on_reply(replies: list[object]) -> None:
            call.done = [reply == success for reply in replies]

        commands = [[name, stream.key, GROUP, *options, _encode_id(entry_id)] for entry_id in ids]
        return self._call(stream, call, commands, on_reply)

    def _claim(self, stream: LiveStream, consumer: bytes) -> Call:
        """Claim pending entries, as if their consumers had stopped."""
        world = self._world
        min_idle_ms = (0, 0, world.between(10, 300), NEVER_IDLE_MS)[world.rng.below(4)]
        options = [stream.key, GROUP, consumer, b"%d" % min_idle_ms]
        pending = stream.may_be_pending()
        claim = Claim(consumer=consumer, surely=min_idle_ms == 0)
        by_id = bool(pending) and world.happens(500)
        if by_id:
            claim.ids = [pending[world.rng.below(len(pending))] for _ in range(world.between(1, 3))]
            argv = [b"XCLAIM", *options, *map(_encode_id, claim.ids)]
        else:
            if pending and world.happens(300):
                claim.start = pending[world.rng.below(len(pending))]
            argv = [b"XAUTOCLAIM", *options, _encode_id(claim.start), b"COUNT", b"2"]

        def on_reply(replies: list[object]) -> None:
            reply = replies[0]
            if not by_id:
                assert isinstance(reply, list)
                cursor, reply, deleted = reply
                if deleted:
                    raise Violation(f"{argv} says that {deleted} are deleted")
                claim.cursor = None if cursor == b"0-0" else _id_of(cursor)
            claim.entries = _entries_of(reply)
            claimed = [entry.id for entry in claim.entries]
            if min_idle_ms == NEVER_IDLE_MS and not stream.released.issuperset(claimed):
                raise Violation(f"{claim} claimed entries that were not idle long enough")
            stream.abandoned = [one for one in stream.abandoned if one not in claimed]
            given = stream.given.setdefault(consumer, [])
            given += [entry_id for entry_id in claimed if entry_id not in given]

        return self._call(stream, claim, [argv], on_reply)

    def _own_entries(self, stream: LiveStream, consumer: bytes) -> Call:
        """Reread the consumer's pending entries, as after a restart."""
        own = OwnEntries(consumer=consumer)

        def on_reply(replies: list[object]) -> None:
            own.entries = _entries_of_one(replies[0])

        argv = [b"XREADGROUP", b"GROUP", GROUP, consumer, b"STREAMS", stream.key, b"0"]
        return self._call(stream, own, [argv], on_reply)

    # --- final checks --------------------------------------------------------------------------

    def calls(self) -> Iterator[Observed]:
        """Yield all calls of the run."""
        for stream in self._streams:
            yield from stream.calls

    def check(self, keyspace_of: Callable[[bytes], Keyspace]) -> None:
        """Check the clients' histories against each other and against the final keyspace.

        Raises:
            Violation: a history is impossible for a stream.
        """
        for stream in self._streams:
            if stream.has_group:
                keyspace = keyspace_of(stream.key)
                keyspace.select(stream.db)
                found = problem(stream.calls, _final_state(keyspace, stream.key))
                if found:
                    raise Violation(f"stream {stream.key!r}: {found}")
                self._count(stream)

    def _count(self, stream: LiveStream) -> None:
        count = self._world.count
        count("streams checked")
        for call in stream.calls:
            if isinstance(call, Add):
                count("stream entries added", len(call.ids))
            elif isinstance(call, Delivery):
                count("stream entries delivered", len(call.entries))
                count("stream entries claimed", len(call.claimed or ()))
                count("blocked consumers served", bool(call.blocked_at and call.entries))
            elif isinstance(call, Acknowledgement) and not call.releases:
                count("stream entries acknowledged", sum(call.done))
            elif isinstance(call, Claim):
                count("stream entries claimed", len(call.entries))


def _final_state(keyspace: Keyspace, key: bytes) -> Stream:
    def run(*argv: bytes) -> object:
        command = lookup(argv[0])
        assert command is not None
        return command.handler(keyspace, list(argv))

    groups = run(b"XINFO", b"GROUPS", key)
    pending = run(b"XPENDING", key, GROUP, b"-", b"+", b"10000")
    assert isinstance(groups, list)
    assert isinstance(pending, list)
    fields = groups[0]
    if isinstance(fields, list):
        fields = dict(zip(fields[::2], fields[1::2], strict=True))
    return Stream(
        _entries_of(run(b"XRANGE", key, b"-", b"+")),
        _id_of(fields[b"last-delivered-id"]),
        {_id_of(row[0]): row[1] or RELEASED for row in pending},
    )


def _encode_id(entry_id: EntryId) -> bytes:
    return b"%d-%d" % entry_id


def _id_of(reply: object) -> EntryId:
    if not isinstance(reply, bytes):
        raise Violation(f"{reply!r} instead of an id")
    milliseconds, _, number = reply.partition(b"-")
    return int(milliseconds), int(number)


def _entries_of(reply: object) -> list[Entry]:
    if not isinstance(reply, list):
        raise Violation(f"{reply!r} instead of entries")
    return [Entry(_id_of(entry_id), fields[1]) for entry_id, fields, *_ in reply]


def _entries_of_one(reply: object) -> list[Entry]:
    """Return the entries of a reply for several streams, of which there is one or none."""
    if reply is None:
        return []
    if not isinstance(reply, list):
        raise Violation(f"{reply!r} instead of a stream with entries")
    return _entries_of(reply[0][1])
