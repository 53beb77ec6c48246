"""Numbers the commands of a request with an Idempotency-Key, alike in all its attempts."""

import hashlib
from collections import Counter
from typing import Any

from redis.exceptions import ResponseError

from respkv.base.errors import CommandError
from respkv.data.commands.common.blocking import is_blocking
from respkv.data.commands.table import CONNECTION, INTERNAL, WRITE, Argv, keys_of, resolve
from respkv.tools.http.problems import Problem
from respkv.tools.remote.refusals import (
    is_node_state,
)


def ticket(step: int, *names: bytes) -> Argv:
    """Return the words that wrap a command. Sequence 0 marks a client id that is used once."""
    client = hashlib.blake2b(b" ".join(names), digest_size=16).hexdigest()
    return [b"RESPKV.ONCE", client.encode(), b"0.%d" % step]


class Tickets:
    """Each key has its own client id, because only the commands of one key have a fixed order.

    Reads are wrapped too, so a repeated PATCH sees what it first saw, and sends the same write.
    """

    def __init__(self, nonce: bytes, is_cluster: bool) -> None:
        self.nonce = nonce  # 16 random bytes, chosen by the first attempt
        # The numbers of these keys' later commands could differ from those of the next attempt.
        self.failed_keys: set[bytes | None] = set()
        self._is_cluster = is_cluster
        self._steps: Counter[bytes] = Counter()

    def may_send(self, commands: list[Argv]) -> bool:
        """Return whether no earlier command for these commands' keys is unresolved."""
        return self.failed_keys.isdisjoint(map(self._key_of, commands))

    def take(self, commands: list[Argv]) -> Argv:
        """Return the words that wrap one command, or the EXEC of several; empty if none can."""
        for key in map(self._key_of, commands):
            if key is not None:
                self._steps[key] += 1
                return ticket(self._steps[key], self.nonce, key)
        return []

    def note_replies(self, commands: list[Argv], replies: list[Any]) -> None:
        """Record the commands that got no final reply."""
        for argv, reply in zip(commands, replies, strict=False):
            is_refusal = isinstance(reply, ResponseError) and is_node_state(reply)
            if is_refusal or isinstance(reply, Problem):
                self.failed_keys.add(self._key_of(argv))

    def _key_of(self, argv: Argv) -> bytes | None:
        try:
            command = resolve(argv)
        except CommandError:
            return None
        if command.flags & (CONNECTION | INTERNAL) or is_blocking(command, argv):
            return None
        if keys := keys_of(command, argv):
            return keys[0]
        return b"" if command.flags & WRITE and not self._is_cluster else None
