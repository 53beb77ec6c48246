"""Writes keys with their values and deadlines, so that no client sees a key half written."""

from enum import Enum
from itertools import count
from typing import Final

from hiredis import ReplyError

from respkv.keyspace.rdb.containers import neutral_of, shift_times
from respkv.keyspace.rdb.hashes import ExpiringHash
from respkv.keyspace.rdb.values import Neutral, payload_of
from respkv.keyspace.types.values import Container, Value
from respkv.remote.client import Refused, pack_command
from respkv.remote.large_values import (
    PIECE_BYTES,
    adding_command,
    building_commands,
    temporary_key,
)
from respkv.remote.pipeline import Pipeline
from respkv.remote.router import Router

SMALL_ELEMENTS: Final = 4_000
# Adding to these twice gives the same value, and costs a node a fraction of what RESTORE does.
_IDEMPOTENT_TYPES: Final = ("hash", "set", "zset")


class Existing(Enum):
    """What to do about a key that the target has already."""

    NONE = "there is none"
    REPLACE = "replace it"
    KEEP = "keep it"


class KeyWriter:
    """Writes keys through a pipeline. All methods raise like `Router.retrying`."""

    def __init__(self, router: Router, existing: Existing) -> None:
        self._router = router
        self._pipeline = Pipeline(router)
        self._existing = existing
        self._set_options = (b"NX",) if existing is Existing.KEEP else ()
        self._restore_options = (b"ABSTTL",) if self._set_options else (b"ABSTTL", b"REPLACE")
        self._large_kept = 0

    @property
    def kept(self) -> int:
        """How many keys were not written because the target has them."""
        return self._pipeline.declined + self._large_kept

    def select(self, db: int) -> None:
        """Write the following keys to this database."""
        self.flush()
        self._router.select(db)

    def flush(self) -> None:
        """Return once all keys are acknowledged."""
        self._pipeline.flush()

    def put(self, key: bytes, value: Value, deadline_ms: int, shift_ms: int) -> None:
        """Write a key. Its deadline is Unix time, or 0. `shift_ms` is added to the value's times."""
        if isinstance(value, Container):
            neutral = shift_times(neutral_of(value), shift_ms)
            if len(value) > SMALL_ELEMENTS or value.unpacked_bytes() > PIECE_BYTES:
                self._put_large(key, neutral, deadline_ms)
            else:
                self._put_container(key, neutral, deadline_ms)
        elif len(value) > PIECE_BYTES:
            self._put_large(key, neutral_of(value), deadline_ms)
        else:
            expiry = (b"PXAT", deadline_ms) if deadline_ms else ()
            command = (b"SET", key, bytes(value), *expiry, *self._set_options)
            self._pipeline.add(key, pack_command(command), 1)

    def _put_container(self, key: bytes, value: Neutral, deadline_ms: int) -> None:
        is_plain = value[0] in _IDEMPOTENT_TYPES and not isinstance(value[1], ExpiringHash)
        if self._existing is Existing.NONE and is_plain:
            commands = [pack_command(adding_command(key, value))]
            if deadline_ms:
                commands.append(pack_command((b"PEXPIREAT", key, deadline_ms)))
            self._pipeline.add(key, b"".join(commands), len(commands))
        else:
            command = (b"RESTORE", key, deadline_ms, payload_of(value))
            self._pipeline.add(key, pack_command(command + self._restore_options), 1)

    def _put_large(self, key: bytes, value: Neutral, deadline_ms: int) -> None:
        """Build the value under a temporary name, and rename it."""
        self.flush()
        router, attempts = self._router, count()

        def attempt() -> bool:
            # Commands of a failed attempt may still arrive, so its key is not used again.
            number, address = next(attempts), router.address_of(key)
            names = [temporary_key(key, each) for each in range(number + 1)]
            router.call_once(address, b"DEL", *names)
            self._build(names[-1], value)
            if deadline_ms:
                router.call_once(address, b"PEXPIREAT", names[-1], deadline_ms)
            try:
                rename = b"RENAMENX" if self._existing is Existing.KEEP else b"RENAME"
                if router.call_once(address, rename, names[-1], key) != 0:
                    return True
            except Refused as refusal:
                may_expire = deadline_ms or isinstance(value[1], ExpiringHash)
                if may_expire and "no such key" in str(refusal):
                    return True
                raise
            router.call_once(address, b"DEL", names[-1])
            return False

        self._large_kept += not router.retrying(attempt)

    def _build(self, key: bytes, value: Neutral) -> None:
        client = self._router.client(self._router.address_of(key))
        requests: list[bytes] = []
        size = 0

        def send() -> None:
            client.send(b"".join(requests))
            for reply in [client.receive() for _ in requests]:
                if isinstance(reply, ReplyError):
                    raise Refused(str(reply))
            requests.clear()

        for command in building_commands(key, value):
            requests.append(pack_command(command))
            size += len(requests[-1])
            if size >= PIECE_BYTES:
                send()
                size = 0
        send()
