"""XNACK: release pending entries, so that any consumer can claim them at once."""

from typing import Final

from respkv.base.errors import CommandError, quoted
from respkv.base.semantics import NACK_COUNT_SEMANTICS, NEWER_COMMANDS_SEMANTICS
from respkv.data.commands.arguments import int64_or_none, parse_int64
from respkv.data.commands.sizes.rules import LITTLE
from respkv.data.commands.streams.ids import parse_id
from respkv.data.commands.streams.pending import stream_and_group
from respkv.data.commands.table import FAST, WRITE, Argv, command
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.streams.groups import DELIVERIES_MAX, Delivery

_COUNT_CHANGES: Final = {b"SILENT": -1, b"FAIL": 0, b"FATAL": DELIVERIES_MAX}


@command(arity=-7, flags=WRITE | FAST, group="stream", keys=(1, 1, 1), access="RW update",
         since=NEWER_COMMANDS_SEMANTICS, size=LITTLE)  # fmt: skip
def xnack(keyspace: Keyspace, argv: Argv) -> int:
    stream, group = stream_and_group(keyspace, argv)
    options = NackOptions(argv, keyspace.context.semantics >= NACK_COUNT_SEMANTICS)
    released = 0
    for entry_id in [parse_id(raw) for raw in options.ids]:
        delivery = group.delivery(entry_id)
        if delivery is None:
            if not (options.force and stream.has_entry(entry_id)):
                continue
            delivery = Delivery(group.released, 0, 0)
            group.add(entry_id, delivery)
        group.release(entry_id, delivery, options.new_count(delivery.count))
        released += 1
    if released:
        keyspace.wake_readers(argv[1])
        keyspace.record_change(b"xnack", argv[1])
    return released


class NackOptions:
    """The mode, the unparsed IDs and the options of XNACK."""

    def __init__(self, argv: Argv, has_32_bit_count: bool) -> None:
        self._has_32_bit_count = has_32_bit_count
        self._mode = argv[3].upper()
        if self._mode not in _COUNT_CHANGES:
            raise CommandError(b"ERR mode must be SILENT, FAIL, or FATAL")
        self.ids: list[bytes] = []
        self.force = False
        self._retry_count = -1
        at = 4
        while at < len(argv):
            at = self._parse_option(argv, at)
        if not self.ids:
            raise CommandError(b"ERR syntax error, expected IDS keyword")

    def _parse_option(self, argv: Argv, at: int) -> int:
        option = argv[at].upper()
        if option == b"FORCE":
            self.force = True
            return at + 1
        if option not in (b"IDS", b"RETRYCOUNT") or at + 1 == len(argv):
            raise CommandError(b"ERR Unrecognized XNACK option '%b'" % quoted(argv[at]))
        if option == b"RETRYCOUNT":
            self._retry_count = parse_int64(argv[at + 1])
            if self._retry_count < 0:
                raise CommandError(b"ERR Invalid RETRYCOUNT value, must be >= 0")
            return at + 2
        count = int64_or_none(argv[at + 1])
        if count is None or count < 1 or (self._has_32_bit_count and count >> 31):
            raise CommandError(b"ERR numids must be a positive integer")
        self.ids = argv[at + 2 : at + 2 + count]
        if len(self.ids) < count:
            raise CommandError(b"ERR number of IDs doesn't match numids")
        return at + 2 + count

    def new_count(self, count: int) -> int:
        """Return the delivery count of an entry after its release."""
        if self._retry_count >= 0:
            return self._retry_count
        return min(max(count + _COUNT_CHANGES[self._mode], 0), DELIVERIES_MAX)
