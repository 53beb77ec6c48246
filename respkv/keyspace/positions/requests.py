"""The latest request of each RESPKV.ONCE client, with its replies (Raft thesis, section 6.3).

A *ticket* is the command's second argument: a sequence number, or `sequence.step` for one of several
commands of a request. Steps may arrive in any order. A higher sequence acknowledges all of them.

The limits and the size estimates decide what is evicted, so they are part of the semantics.
"""

from collections import OrderedDict
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from respkv.errors import CommandError
from respkv.keyspace.positions.forgotten import Forgotten
from respkv.keyspace.strings.packed import pack_items, unpack_items

if TYPE_CHECKING:
    from mypy_extensions import i64

KEPT_MS: Final = 3_600_000  # after the client's last command
BYTES_MAX: Final = 32 << 20  # of all records
RECORD_BYTES_MAX: Final = 8 << 20
RECORD_BYTES: Final = 500  # estimated overhead of a record, of a reply, and of a reply's part
REPLY_BYTES: Final = 160
ITEM_BYTES: Final = 40
DIGITS_MAX: Final = 18

BAD_TICKET: Final = b"ERR the sequence must be a number of at most 18 digits, or NUMBER.STEP"
SUPERSEDED: Final = (
    b"ONCESTALE this client has since sent sequence %d, so earlier replies are no longer kept. "
    b"The command was not run now, but may have been run before"
)
EXPIRED: Final = (
    b"ONCEEXPIRED the record of this client may have expired. The command was not run now, but may "
    b"have been run before. For new requests use a new client id, and as the sequence the Unix time "
    b"in microseconds, above %d"
)
OVERFLOWED: Final = (
    b"ONCEREPLY the replies to this request were too large to keep. The command was not run now, "
    b"but may have been run before"
)
MISMATCH: Final = b"ONCEMISMATCH this sequence was used for another command; use a new one"

# None, an int, bytes or a str stand for themselves. A tuple holds any other reply in RESP2 and in
# RESP3. A list holds the replies of a transaction.
Kept = Any


class Result:
    """A checksum of a command, and its reply."""

    def __init__(self, checksum: int, reply: Kept) -> None:
        self.checksum = checksum
        self.reply = reply


class Record:
    """One client's latest request."""

    def __init__(self, first: int) -> None:
        self.first = first  # the sequence of the client's first request
        self.sequence = first
        self.used_ms = -1
        self.size = 0  # of `results`
        self.dropped_step = -1  # the steps up to this one may have run, without a result
        self.results: dict[int, Result] = {}  # by step


class Requests:
    """The records of one partition, least recently used first."""

    def __init__(self) -> None:
        self.records: OrderedDict[bytes, Record] = OrderedDict()
        self.forgotten = Forgotten()
        self.size = 0
        self.repeats = 0  # a node-local statistic
        # What `find` looked up last; `store` goes on from there.
        self._client = b""
        self._record: Record | None = None
        self._sequence = 0
        self._prefix = b"0."
        self._step = 0

    def find(self, client: bytes, ticket: bytes, checksum: int) -> Result | None:
        """Return the result of a command that has run, or None if it may run. No state changes.

        Raises:
            CommandError: the command must not run, and its reply is not known.
        """
        self._parse(ticket)
        if client != self._client:
            self._client, self._record = client, self.records.get(client)
        record = self._record
        if record is None:
            if self.forgotten.may_have_run(client, self._sequence):
                raise CommandError(EXPIRED % self.forgotten.horizon)
            return None
        if self._sequence > record.sequence:
            return None
        if self._sequence < record.sequence:
            raise CommandError(SUPERSEDED % record.sequence)
        result = record.results.get(self._step)
        if result is None:
            if self._step <= record.dropped_step:
                raise CommandError(OVERFLOWED)
            return None
        if result.checksum != checksum:
            raise CommandError(MISMATCH)
        self.repeats += 1
        return result

    def store(self, result: Result, now_ms: int, unix_ms: int) -> None:
        """Store the result of the command that `find` has just admitted."""
        record = self._record
        if record is None:
            record = self._record = self.records[self._client] = Record(self._sequence)
            self.size += RECORD_BYTES + len(self._client)
        elif record.sequence != self._sequence:
            record.sequence = self._sequence
            self._clear(record, -1)
        elif record.size > RECORD_BYTES_MAX:
            self._clear(record, max(record.dropped_step, *record.results))
        if record.used_ms != now_ms:
            record.used_ms = now_ms
            self.records.move_to_end(self._client)
        size = size_of(result.reply)
        record.results[self._step] = result
        record.size += size
        self.size += size
        while self.size > BYTES_MAX:
            self.forget_oldest(unix_ms)

    def has_expired(self, now_ms: int) -> bool:
        """Return whether the oldest record is due to be forgotten."""
        return self.size != 0 and next(iter(self.records.values())).used_ms + KEPT_MS < now_ms

    def forget_oldest(self, unix_ms: int) -> None:
        """Drop the least recently used record."""
        client, record = self.records.popitem(last=False)
        self._client, self._record = b"", None
        self.size -= RECORD_BYTES + len(client) + record.size
        self.forgotten.add(client, record.first, record.sequence, unix_ms)

    def dump(self) -> Iterator[bytes]:
        """Yield the snapshot chunks: RC and a serialized list for each record, then `forgotten`."""
        for client, record in self.records.items():
            fields: list[Kept] = [client, record.first, record.sequence]
            fields += [record.used_ms, record.dropped_step]
            for step, result in record.results.items():
                fields += [step, result.checksum, result.reply]
            yield b"RC" + serialize(fields)
        yield from self.forgotten.dump()

    def load(self, chunk: bytes) -> None:
        """Adopt one chunk of `dump`."""
        if chunk[:2] != b"RC":
            self.forgotten.load(chunk)
            return
        fields = deserialize(chunk[2:])
        record = self.records[fields[0]] = Record(fields[1])
        record.sequence, record.used_ms, record.dropped_step = fields[2:5]
        for at in range(5, len(fields), 3):
            record.results[fields[at]] = Result(fields[at + 1], fields[at + 2])
            record.size += size_of(fields[at + 2])
        self.size += RECORD_BYTES + len(fields[0]) + record.size

    def _clear(self, record: Record, dropped_step: int) -> None:
        self.size -= record.size
        record.results.clear()
        record.size, record.dropped_step = 0, dropped_step

    def _parse(self, ticket: bytes) -> None:
        """Set the sequence and the step. The tickets of a pipeline differ only after the dot."""
        if not ticket.startswith(self._prefix):
            sequence = ticket.partition(b".")[0]
            if not sequence.isdigit() or len(sequence) > DIGITS_MAX:
                raise CommandError(BAD_TICKET)
            self._sequence, self._prefix = int(sequence), sequence + b"."
        step: i64 = 0
        start, end = len(self._prefix), len(ticket)
        if end == start or end > start + DIGITS_MAX:
            raise CommandError(BAD_TICKET)
        for at in range(start, end):
            digit: i64 = ticket[at] - 48
            if not 0 <= digit <= 9:
                raise CommandError(BAD_TICKET)
            step = 10 * step + digit
        self._step = step


def size_of(reply: Kept) -> int:
    """Estimate the memory of a kept reply."""
    if reply is None or isinstance(reply, int):
        return REPLY_BYTES
    if isinstance(reply, bytes):
        return REPLY_BYTES + len(reply)
    if isinstance(reply, str):
        return REPLY_BYTES + len(reply)
    return REPLY_BYTES + sum([size_of(each) - REPLY_BYTES + ITEM_BYTES for each in reply])


def serialize(reply: Kept) -> bytes:
    """Return a kept reply as a type byte and its content."""
    if reply is None:
        return b"_"
    if isinstance(reply, bytes):
        return b"$" + reply
    if isinstance(reply, int):
        return b":%d" % reply
    if isinstance(reply, str):
        return b"+" + reply.encode("utf-8", "surrogateescape")
    items = [serialize(each) for each in reply]
    kind = b"*" if isinstance(reply, list) else b"="
    return kind + len(items).to_bytes(4, "little") + pack_items(items)


def deserialize(data: bytes) -> Kept:
    """Reverse `serialize`."""
    kind = data[:1]
    if kind == b"_":
        return None
    if kind == b"$":
        return data[1:]
    if kind == b":":
        return int(data[1:])
    if kind == b"+":
        return data[1:].decode("utf-8", "surrogateescape")
    count = int.from_bytes(data[1:5], "little")
    items = [deserialize(each) for each in unpack_items(data, 5, count)]
    return items if kind == b"*" else tuple(items)
