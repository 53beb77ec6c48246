"""Writes keys with their values and deadlines, so that no client sees a key half written."""

from contextlib import suppress
from enum import Enum
from itertools import chain, count
from typing import Final

from hiredis import ReplyError

from respkv.data.keyspace.rdb.hashes import ExpiringHash
from respkv.data.keyspace.rdb.values import Neutral
from respkv.data.keyspace.type_table.base import PIECE_BYTES
from respkv.data.keyspace.type_table.table import TYPES, neutral_of, payload_of, shift_times
from respkv.data.keyspace.types.values import Container, Value
from respkv.tools.backup.fence import Fence
from respkv.tools.remote.client import ErrorReply, Unreachable, pack_command
from respkv.tools.remote.large_values import building_commands, temporary_key, writing_commands
from respkv.tools.remote.pipeline import Pipeline
from respkv.tools.remote.router import Router

SMALL_ELEMENTS: Final = 4_000


class Existing(Enum):
    """What to do about a key that the target has already."""

    NONE = "there is none"
    REPLACE = "replace it"
    KEEP = "keep it"


class KeyWriter:
    """Writes keys through a fence, or else idempotently. All methods raise like `Router.retrying`."""

    def __init__(self, router: Router, existing: Existing, fence: Fence | None) -> None:
        self._fence = fence
        self._temporary: list[bytes] = []  # the names of the value that is being built
        self._router = router
        self._pipeline = Pipeline(router)
        self._existing = existing
        self._set_options = (b"NX",) if existing is Existing.KEEP else ()
        self._restore_options = (b"ABSTTL",) if self._set_options else (b"ABSTTL", b"REPLACE")
        self._large_kept = 0

    @property
    def kept(self) -> int:
        """Without a fence: how many keys the target had. A repeated batch counts its own keys."""
        return self._pipeline.declined + self._large_kept

    def select(self, db: int) -> None:
        """Write the following keys to this database."""
        self.flush()
        if self._fence is None:
            self._router.select(db)
        else:
            self._fence.db = db

    def flush(self) -> None:
        """Return once all keys are acknowledged."""
        (self._fence or self._pipeline).flush()

    def abort(self) -> None:
        """Delete a half-built value, if the target responds at once."""
        router, names = self._router, self._temporary
        router.close()  # replies may be outstanding
        if names:
            command = self._fence.aborting_command(names[0]) if self._fence else (b"DEL", *names)
            with suppress(ErrorReply, Unreachable):
                router.call_once(router.address_of(names[0]), *command)

    def put(self, key: bytes, value: Value, deadline_ms: int, shift_ms: int) -> None:
        """Write a key. Its deadline is Unix time, or 0. `shift_ms` is added to the value's times."""
        if isinstance(value, Container):
            neutral = shift_times(neutral_of(value), shift_ms)
            is_large = len(value) > SMALL_ELEMENTS or value.unpacked_bytes() > PIECE_BYTES
            if is_large or value.is_paged():
                self._put_large(key, neutral, deadline_ms)
            else:
                self._put_container(key, neutral, deadline_ms)
        elif len(value) > PIECE_BYTES:
            self._put_large(key, neutral_of(value), deadline_ms)
        else:
            expiry = (b"PXAT", deadline_ms) if deadline_ms else ()
            command = (b"SET", key, bytes(value), *expiry, *self._set_options)
            self._add(key, pack_command(command), 1)

    def _add(self, key: bytes, commands: bytes, count: int) -> None:
        if self._fence is None:
            self._pipeline.add(key, commands, count)
        else:
            self._fence.add(key, commands)

    def _put_container(self, key: bytes, value: Neutral, deadline_ms: int) -> None:
        is_plain = TYPES[value[0]].is_idempotent and not isinstance(value[1], ExpiringHash)
        if self._existing is Existing.NONE and is_plain:
            commands = list(map(pack_command, writing_commands(key, value, deadline_ms, True)))
            self._add(key, b"".join(commands), len(commands))
        else:
            command = (b"RESTORE", key, deadline_ms, payload_of(value))
            self._add(key, pack_command(command + self._restore_options), 1)

    def _put_large(self, key: bytes, value: Neutral, deadline_ms: int) -> None:
        """Build the value under a temporary name, and rename it."""
        rename = b"RENAMENX" if self._existing is Existing.KEEP else b"RENAME"
        if self._fence is None:
            self._build_unfenced(key, value, deadline_ms, rename)
        else:
            name = temporary_key(key, 0)
            self._temporary, delete = [name], (b"DEL", name)
            building = writing_commands(name, value, deadline_ms, False)
            self._fence.build(name, chain([delete], building, [(rename, name, key), delete]))
        self._temporary = []

    def _build_unfenced(self, key: bytes, value: Neutral, deadline_ms: int, rename: bytes) -> None:
        self.flush()
        router, attempts = self._router, count()

        def attempt() -> bool:
            # Commands of a failed attempt may still arrive, so its key is not used again.
            number, address = next(attempts), router.address_of(key)
            names = self._temporary = [temporary_key(key, each) for each in range(number + 1)]
            router.call_once(address, b"DEL", *names)
            self._build(names[-1], value)
            if deadline_ms:
                router.call_once(address, b"PEXPIREAT", names[-1], deadline_ms)
            try:
                if router.call_once(address, rename, names[-1], key) != 0:
                    return True
            except ErrorReply as refusal:
                may_expire = deadline_ms or isinstance(value[1], ExpiringHash)
                if may_expire and str(refusal) == "ERR no such key":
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
                    raise ErrorReply(str(reply))
            requests.clear()

        for command in building_commands(key, value):
            requests.append(pack_command(command))
            size += len(requests[-1])
            if size >= PIECE_BYTES:
                send()
                size = 0
        send()
