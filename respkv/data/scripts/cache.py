"""The script cache behind EVALSHA. Each node has its own, and copies from those of its peers."""

from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import islice
from sys import getsizeof
from typing import Final, NamedTuple

from respkv.base.errors import CommandError, InvariantViolation
from respkv.base.script_sha import sha_of
from respkv.data.commands.table import READONLY, Argv, Command, lookup
from respkv.data.keyspace.cluster_wide.functions import Libraries
from respkv.data.scripts.engine import engine
from respkv.data.scripts.invoke import count_of_keys
from respkv.data.scripts.shebang import COMPATIBLE, NO_WRITES, flags_of

EVAL_SCRIPTS_MAX: Final = 500  # as in Redis 7.4


class Listed(NamedTuple):
    """What a node tells its peers about a cached script."""

    sha: bytes
    loaded_ms: int
    is_pinned: bool


class ScriptCache:
    """Script sources by their SHA1, in lower case.

    Scripts from SCRIPT LOAD are pinned until SCRIPT FLUSH. Those that only EVAL has sent are
    evicted, least recently used first, beyond `EVAL_SCRIPTS_MAX`.
    """

    def __init__(self, now_ms: Callable[[], int]) -> None:
        self._now_ms = now_ms
        self._sources: dict[bytes, bytes] = {}
        self._loaded_ms: dict[bytes, int] = {}  # by SHA1: a `stamp` of the node that got the script
        self.flushed_ms = 0  # the `stamp` of the last known SCRIPT FLUSH on any node
        self._pinned: set[bytes] = set()  # sources, so that EVAL need not compute a SHA1
        self._evictable: OrderedDict[bytes, bytes] = OrderedDict()  # source → SHA1, oldest first
        self.bytes = 0
        self.evicted = 0
        self._read, self._write = _by_name(b"EVAL_RO"), _by_name(b"EVAL")
        # The handlers that run for EVALSHA, mapped to the command names for statistics.
        self.handlers = {self._read.handler: "evalsha_ro", self._write.handler: "evalsha"}

    def __len__(self) -> int:
        return len(self._sources)

    def load(self, source: bytes) -> bytes:
        """Pin a script and return its SHA1.

        Raises:
            CommandError: the script does not compile.
        """
        sha = self._add(source)
        self._pin(self._sources[sha])
        return sha

    def _pin(self, source: bytes) -> None:
        self._evictable.pop(source, None)
        self._pinned.add(source)

    def _add(self, source: bytes) -> bytes:
        sha = sha_of(source)
        if sha not in self._sources:
            engine().script(source)
            self._store(sha, source)
        self._loaded_ms[sha] = self.stamp()
        return sha

    def _store(self, sha: bytes, source: bytes) -> None:
        self._sources[sha] = source
        self.bytes += getsizeof(sha) + getsizeof(source)

    def _remove(self, sha: bytes) -> None:
        source = self._sources.pop(sha)
        del self._loaded_ms[sha]
        self._pinned.discard(source)
        self._evictable.pop(source, None)
        self.bytes -= getsizeof(sha) + getsizeof(source)

    def stamp(self) -> int:
        """Return the time of a load or a flush: Unix milliseconds, but after every known flush."""
        return max(self._now_ms(), self.flushed_ms + 1)

    def knows(self, sha: bytes) -> bool:
        """Return whether the script with this SHA1 is cached."""
        return sha.lower() in self._sources

    def missing(self, command: Command, argv: Argv) -> list[bytes]:
        """Return the SHA1s, in lower case, that a command would look up in vain."""
        if command.name in (b"SCRIPT|EXISTS", b"SCRIPT|SHOW"):
            names = argv[2:]
        else:
            names = argv[1:2] if is_evalsha(command) else []
        return [sha.lower() for sha in names if not self.knows(sha)]

    def flush(self) -> None:
        """Remove all scripts (SCRIPT FLUSH)."""
        self._sources.clear()
        self._loaded_ms.clear()
        self._pinned.clear()
        self._evictable.clear()
        self.bytes = 0

    def drop_flushed(self) -> None:
        """Remove the scripts that were loaded before `flushed_ms`."""
        for sha in [sha for sha, at_ms in self._loaded_ms.items() if at_ms <= self.flushed_ms]:
            self._remove(sha)

    def listed(self, start: int, end: int) -> list[Listed]:
        """Describe the scripts at these positions, in the order in which they were added."""
        return [
            Listed(sha, self._loaded_ms[sha], source in self._pinned)
            for sha, source in islice(self._sources.items(), start, end)
        ]

    def needs_source(self, listed: Listed) -> bool:
        """Return whether `merge` would add a peer's script. A copy never evicts another script."""
        has_room = listed.is_pinned or len(self._evictable) < EVAL_SCRIPTS_MAX
        return has_room and listed.loaded_ms > self.flushed_ms and listed.sha not in self._sources

    def merge(self, listed: Listed, source: bytes | None) -> None:
        """Take over a peer's script, or only its time and pin. The peer has compiled it."""
        sha = listed.sha
        if source is not None and self.needs_source(listed):
            self._store(sha, source)
            self._evictable[source] = sha
            self._evictable.move_to_end(source, last=False)
        if sha in self._sources and listed.loaded_ms > self.flushed_ms:
            self._loaded_ms[sha] = max(self._loaded_ms.get(sha, 0), listed.loaded_ms)
            if listed.is_pinned:
                self._pin(self._sources[sha])

    def peek(self, sha: bytes) -> bytes | None:
        """Return the source for a SHA1 in lower case, without marking it as used."""
        return self._sources.get(sha)

    def source_of(self, sha: bytes) -> bytes | None:
        """Return the source for a SHA1, and mark it as recently used."""
        source = self._sources.get(sha) or self._sources.get(sha.lower())
        if source is not None and source in self._evictable:
            self._evictable.move_to_end(source)
        return source

    def is_pinned(self, source: bytes) -> bool:
        """Return whether the script came from SCRIPT LOAD."""
        return source in self._pinned

    def with_source(self, command: Command, argv: Argv) -> tuple[Command, Argv]:
        """Rewrite EVALSHA to EVAL with the cached source, and cache the source of an EVAL.

        An EVALSHA of an unknown script is returned unchanged, and fails with NOSCRIPT when it runs.
        """
        if is_function(command):
            return command, argv
        if not is_evalsha(command):
            self.load_from(argv)
            return command, argv
        source = self.source_of(argv[1])
        return (command, argv) if source is None else self.as_eval(command, argv, source)

    def may_write(self, command: Command, argv: Argv, libraries: Libraries) -> bool:
        """Return whether a script or function may write, by its flags or else by the command."""
        if is_function(command):
            function = libraries.find(argv[1])
            return (
                not command.flags & READONLY if function is None else not function.flags & NO_WRITES
            )
        source = self.source_of(argv[1]) if is_evalsha(command) else argv[1]
        flags = COMPATIBLE
        with suppress(CommandError):
            flags = COMPATIBLE if source is None else flags_of(source)
        if flags & COMPATIBLE:
            return not command.flags & READONLY
        return not flags & NO_WRITES

    def load_from(self, argv: Argv) -> None:
        """Cache the source of an EVAL, unless its number of keys is invalid."""
        source = argv[1]
        if source in self._evictable:
            self._evictable.move_to_end(source)
        elif source not in self._pinned:
            with suppress(CommandError):
                count_of_keys(argv)
                self.load_if_valid(source)

    def load_if_valid(self, source: bytes) -> None:
        """Cache the source of an EVAL; ignore compile errors, which EVAL itself reports."""
        if source in self._evictable:
            self._evictable.move_to_end(source)
        elif source not in self._pinned:
            with suppress(CommandError):
                self._evictable[source] = self._add(source)
            if len(self._evictable) > EVAL_SCRIPTS_MAX:
                self._remove(self._evictable.popitem(last=False)[1])
                self.evicted += 1

    def as_eval(self, command: Command, argv: Argv, source: bytes) -> tuple[Command, Argv]:
        """Return the EVAL of `source` that replaces an EVALSHA."""
        plain = self._read if command.flags & READONLY else self._write
        rewritten = argv.copy()
        rewritten[0], rewritten[1] = plain.name, source
        return plain, rewritten


def is_evalsha(command: Command) -> bool:
    """Return whether the command is EVALSHA or EVALSHA_RO."""
    return command.name.startswith(b"EVALSHA")


def is_function(command: Command) -> bool:
    """Return whether the command is FCALL or FCALL_RO, whose code is replicated state."""
    return command.name.startswith(b"FCALL")


def _by_name(name: bytes) -> Command:
    """Return EVAL or EVAL_RO with a distinct handler, so that statistics can count EVALSHA."""
    command = lookup(name)
    if command is None:
        raise InvariantViolation(f"{name!r} is not declared")
    return command.with_handler(partial(command.handler))
