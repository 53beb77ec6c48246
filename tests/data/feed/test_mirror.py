"""A copy that learns of changes only from the feed equals the keyspace after every command."""

from contextlib import suppress

import pytest

from respkv.base.errors import CommandError
from respkv.data.commands.table import resolve_logged
from respkv.data.keyspace.context import WRITING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.packing import unpack
from respkv.data.keyspace.type_table.table import neutral_of, payload_of
from respkv.data.keyspace.types.packed import Packed
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.replication.replica.execution.effects_log import EntryEffects
from respkv.replication.replica.execution.unblock import serve_ready
from tests.data.feed.calls import WRITES, Calls


def stored(keyspace):
    """Return every value and deadline, without the statistics whose changes cause no events."""
    found = {}
    for db, database in keyspace.databases.items():
        for key, original, deadline_ms in database.iter_items():
            value = original.copy() if isinstance(original, Stream) else original
            for group in value.groups.values() if isinstance(value, Stream) else ():
                for consumer in group.consumers.values():
                    consumer.seen_ms = 0
            if isinstance(value, Stream) and value.producers is not None:
                value.producers.duplicates = 0
            found[db, key] = payload_of(neutral_of(value)), deadline_ms
    return found


class MirroredKeyspace:
    def __init__(self):
        self.keyspace, self._unpacked = Keyspace(2), Keyspace(2)
        self.events = set()
        self._mirror = {}
        self._start = b"-"
        self.apply([b"RESPKV.FEED", b"ON", b"__feed__", b"100"])

    def apply(self, argv, elapsed_ms=1):
        """Run a command, also on a second replica that keeps its values in the other form."""
        for database in self._unpacked.databases.values():
            for key, value, _ in list(database.iter_items()):
                if isinstance(value, Packed):
                    unpack(database, key, value)
        for keyspace in (self.keyspace, self._unpacked):
            keyspace.begin_entry(1, keyspace.context.index + 1, keyspace.now_ms + elapsed_ms)
            keyspace.context.enter(WRITING)
            keyspace.context.effects = EntryEffects(keyspace, 1 << 20, False)
            with suppress(CommandError):
                resolve_logged(argv).handler(keyspace, argv)
            serve_ready(keyspace)
        feeds = self.keyspace.feed, self._unpacked.feed
        assert len({each.dump_head() + each.stream.dump() for each in feeds}) == 1, argv

    def check(self, cause):
        """Update the mirror from the new events, and compare it; return whether there were any."""
        source, read = stored(self.keyspace), [b"XRANGE", b"__feed__", self._start, b"+"]
        entries = resolve_logged(read).handler(self.keyspace, read)
        for entry_id, (_, db, _, event, _, key) in entries:
            self._start = b"(" + entry_id
            self.events.add(event)
            places = [(int(db), key)]
            if event in (b"flushdb", b"swapdb"):
                places = [place for place in {*source, *self._mirror} if place[0] == int(db)]
            for place in places:
                self._mirror.pop(place, None)
                if place in source:
                    self._mirror[place] = source[place]
        assert self._mirror == source, cause
        return bool(entries)


@pytest.mark.slow
def test_every_command_reports_its_changes():
    calls, effective, events = Calls(1), set(), set()
    for number in range(2_000):
        if number >= 100 and effective >= WRITES.keys():
            break
        data = MirroredKeyspace()
        for argv in calls.setup:
            data.apply(argv)
        data.check("setup")
        for _ in range(40):
            data.apply(argv := calls.take())
            if data.check(argv):
                effective |= {argv[0], b"|".join(argv[:2])}
        evict = b"RESPKV.EVICT 0 m %d" % data.keyspace.counter(0, b"m")
        for line in (evict, b"RESPKV.SWEEP 9", b"RESPKV.POPULATE 2 p 0"):
            data.apply(line.split(), elapsed_ms=2_000)
            data.check(line)
        events |= data.events
    assert WRITES.keys() - effective == set()
    assert events >= {b"expired", b"hexpired", b"evicted", b"flushdb", b"swapdb"}
