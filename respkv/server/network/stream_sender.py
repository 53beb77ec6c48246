"""Builds a stream on MIGRATE's target with XADD, if the target has refused its payload.

Only Redis 8.8 and respkv accept the payload of a stream with an item of an ambiguous size
(`keyspace/rdb/back_lengths.py`). With XADD, any other server encodes the entries in its own form.
"""

import asyncio
from binascii import crc_hqx
from collections.abc import Iterable, Iterator
from itertools import chain, count, islice
from typing import Final

from respkv.base.errors import BusyKey
from respkv.data.keyspace.rdb.values import Neutral
from respkv.data.keyspace.slots import SLOTS, slot_of
from respkv.data.keyspace.type_table.base import Command
from respkv.data.keyspace.type_table.table import TYPES, payload_of
from respkv.data.wire.run import encode_command
from respkv.server.network.reply_reader import send_request

COMMANDS_PER_ROUND: Final = 100


class TargetRefused(Exception):
    """The target has replied with an error. The connection may be inside a transaction."""

    def __init__(self, message: bytes) -> None:
        self.message = message


class StreamSender:
    """Uses a connection on which no reply is outstanding.

    Replies are read line by line, because that of EXEC has no bound on its size.
    """

    def __init__(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        seconds: float,
        is_asking: bool,
    ) -> None:
        self._reader = reader
        self._writer = writer
        self._seconds = seconds
        self._is_asking = is_asking

    async def send(self, key: bytes, stream: Neutral, ttl_ms: int, replaces: bool) -> None:
        """Create the key in one transaction, as RESTORE would.

        Raises:
            TargetRefused: the target has replied with an error.
            OSError, EOFError, ValueError: the connection failed, or a reply is malformed.
        """
        commands = TYPES[stream[0]].building_commands(key, stream[1], payload_of)
        groups = next(commands)[3]
        if not replaces:
            await self._call(b"WATCH", key)
        # EXEC would go on after a failed RESTORE, so try that first, with a deadline that has passed.
        await self._call(b"RESTORE", _sibling(key) if replaces else key, 1, groups, b"ABSTTL")
        await self._call(b"MULTI")
        restore: list[Command] = [(b"RESTORE", key, 0, groups, b"REPLACE")]
        expire: list[Command] = [(b"PEXPIRE", key, ttl_ms)] if ttl_ms else []
        queued = await self._queue(chain(restore, commands, expire))
        self._write([(b"EXEC",)])
        header = await self._read()
        if header == b"*-1":  # another client has created the key
            raise TargetRefused(BusyKey.default_text)
        if header != b"*%d" % queued:
            raise ValueError(header)
        for _ in range(queued):
            await self._read()

    async def _call(self, *command: bytes | int | float) -> None:
        if self._is_asking:  # before MULTI, it lasts for the whole transaction
            self._write([(b"ASKING",)])
            await self._line()  # an error, if the target is not in cluster mode
        self._write([command])
        await self._read()

    async def _queue(self, commands: Iterator[Command]) -> int:
        queued = 0
        while some := list(islice(commands, COMMANDS_PER_ROUND)):
            self._write(some)
            for _ in some:
                await self._read()
            queued += len(some)
        return queued

    def _write(self, commands: Iterable[Command]) -> None:
        argvs = [[_word(each) for each in command] for command in commands]
        send_request(self._writer, b"".join(map(encode_command, argvs)))

    async def _read(self) -> bytes:
        """Return the first line of a reply, and skip the ID that follows it in XADD's."""
        line = await self._line()
        if line.startswith(b"-"):
            raise TargetRefused(line[1:])
        if line.startswith(b"$"):
            await self._line()
        return line

    async def _line(self) -> bytes:
        async with asyncio.timeout(self._seconds):
            line = await self._reader.readline()
        if not line.endswith(b"\r\n"):
            raise EOFError
        return line[:-2]


def _word(argument: bytes | int | float) -> bytes:
    return argument if isinstance(argument, bytes) else b"%r" % argument


def _sibling(key: bytes) -> bytes:
    """Return an unused name with the key's slot, and with its prefix for the sake of ACLs."""
    prefix, slot = key + b":respkv-probe:", slot_of(key)
    if slot_of(prefix) == slot:  # as with a hash tag
        return prefix
    checksum = crc_hqx(prefix, 0)
    suffixes = (b"%d" % number for number in count())
    return prefix + next(each for each in suffixes if crc_hqx(each, checksum) % SLOTS == slot)
