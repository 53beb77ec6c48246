"""KEYS over many partitions, run incrementally so that a million keys do not stall other clients.

Each partition's keys are copied atomically, which is fast. Matching and encoding them is slow, so
the node yields to other clients after every few thousand keys.
"""

from collections.abc import Callable
from typing import Final

from respkv.commands.common.glob import matcher
from respkv.errors import CommandError
from respkv.keyspace.iteration import copy_keys, live_keys
from respkv.keyspace.keyspace import Keyspace
from respkv.replica.replica import Replica
from respkv.wire.reply import Reply, bulk
from respkv.wire.run import Argv

KEYS_PER_SLICE: Final = 2_000  # about 1 ms


def keys_of_partition(keyspace: Keyspace, argv: Argv) -> Reply:
    """The handler that replaces KEYS on each partition; see `copy_keys`."""
    matcher(argv[1])  # raises for an invalid pattern
    return copy_keys(keyspace)


def all_or_error(replies: list[tuple[int, Reply]]) -> Reply:
    """Return the pairs as they are, or the first error."""
    for _, reply in replies:
        if isinstance(reply, CommandError):
            return reply
    return replies


class KeysReplyBuilder:
    """Filters and encodes the keys of one KEYS call in slices; `done` gets the encoded reply."""

    def __init__(
        self,
        replicas: dict[int, Replica],
        pattern: bytes,
        call_soon: Callable[[Callable[[], object]], object],
        is_wanted: Callable[[], bool],
        done: Callable[[bytes], None],
    ) -> None:
        self._replicas = replicas
        self._matches = None if pattern == b"*" else matcher(pattern)
        self._call_soon = call_soon
        self._is_wanted = is_wanted
        self._done = done
        self._slices: list[tuple[Keyspace, list[bytes]]] = []
        self._encoded: list[bytes] = []
        self._found = 0

    def start(self, key_lists: list[tuple[int, list[bytes]]]) -> None:
        """Start on the key lists that `keys_of_partition` returned, one per partition."""
        for partition, keys in key_lists:
            keyspace = self._replicas[partition].keyspace
            for start in range(0, len(keys), KEYS_PER_SLICE):
                self._slices.append((keyspace, keys[start : start + KEYS_PER_SLICE]))
        self._slices.reverse()
        self._process_slice()

    def _process_slice(self) -> None:
        if not self._is_wanted():
            return
        if self._slices:
            keyspace, keys = self._slices.pop()
            found = live_keys(keyspace, keys)
            matches = self._matches
            if matches is not None:
                found = [key for key in found if matches(key)]
            self._encoded.append(b"".join([bulk(key) for key in found]))
            self._found += len(found)
        if self._slices:
            self._call_soon(self._process_slice)
        else:
            self._done(b"".join([b"*%d\r\n" % self._found, *self._encoded]))
