"""The scripts that clients use. A standalone server forgets them when it restarts.

A library expects that only with a new connection: ioredis then sends each script's source again.
"""

from typing import Final

from respkv.base.script_sha import sha_of
from respkv.data.wire.run import Argv
from respkv.proxy.call_queue import CallQueue

SCRIPTS_MAX: Final = 500
BYTES_MAX: Final = 8 << 20


class Scripts:
    """The sources that this proxy has seen last."""

    def __init__(self) -> None:
        self._sources: dict[bytes, bytes] = {}  # by digest, the oldest first
        self._size = 0

    def note(self, calls: CallQueue, used: set[bytes]) -> None:
        """Add the scripts of these calls to the digests that a session has `used`."""
        call = calls.first
        while call is not None:
            name, argv, call = call.name, call.argv, call.following
            if len(argv) < 3:
                continue
            if name == b"EVALSHA" or name == b"EVALSHA_RO":
                used.add(argv[1][:41].lower())
            elif name == b"EVAL" or name == b"EVAL_RO":
                used.add(self._add(argv[1]))
            elif name == b"SCRIPT|LOAD":
                used.add(self._add(argv[2]))
            elif name == b"SCRIPT|EXISTS":
                used.update([each[:41].lower() for each in argv[2:]])
        if len(used) > 2 * SCRIPTS_MAX:
            used.intersection_update(self._sources)

    def loads(self, used: set[bytes]) -> list[Argv]:
        """Return the commands that load those of a session's scripts whose source is known."""
        sources = self._sources
        return [[b"SCRIPT", b"LOAD", sources[each]] for each in sorted(used) if each in sources]

    def _add(self, source: bytes) -> bytes:
        digest, sources = sha_of(source), self._sources
        if digest not in sources:
            sources[digest] = source
            self._size += len(source)
            while len(sources) > SCRIPTS_MAX or self._size > BYTES_MAX:
                self._size -= len(sources.pop(next(iter(sources))))
        return digest
