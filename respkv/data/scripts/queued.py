"""Scripts in a transaction: EVALSHA also finds scripts that earlier queued commands load."""

from contextlib import suppress
from typing import Final

from respkv.base.errors import CommandError
from respkv.data.commands.table import Argv, Command, Handler
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.scripts.cache import ScriptCache, is_evalsha, is_function
from respkv.data.scripts.engine import engine
from respkv.data.wire.reply import Reply

_FLUSH: Final = [b"SCRIPT", b"FLUSH"]


class CachingScript:
    """Wraps the handler of a queued EVAL, whose source is cached once its transaction has run."""

    def __init__(self, cache: ScriptCache, handler: Handler) -> None:
        self.handler = handler
        self._cache = cache

    def __call__(self, keyspace: Keyspace, argv: Argv) -> Reply:
        if keyspace.context.effects is None:  # otherwise the transaction may yet be undone
            self.cache_source(argv)
        return self.handler(keyspace, argv)

    def cache_source(self, argv: Argv) -> None:
        """Add the script of an EVAL to the cache."""
        self._cache.load_from(argv)


class QueuedScripts:
    """Tracks how a transaction's commands will change the script cache, in queue order."""

    def __init__(self, cache: ScriptCache) -> None:
        self._cache = cache
        self._sources: dict[bytes, bytes] = {}  # scripts that queued commands will add to the cache
        self._flushed = False

    @property
    def changes_cache(self) -> bool:
        """Whether running the transaction changes the set of cached scripts."""
        return self._flushed or not all(map(self._cache.knows, self._sources))

    def follow(self, argv: Argv) -> None:
        """Record a queued SCRIPT LOAD or SCRIPT FLUSH."""
        words = [word.upper() for word in argv[:3]]
        if words[:2] == [b"SCRIPT", b"LOAD"]:
            self._load(argv[2])
        elif words in (_FLUSH, [*_FLUSH, b"SYNC"], [*_FLUSH, b"ASYNC"]):
            self._sources.clear()
            self._flushed = True

    def with_source(self, command: Command, argv: Argv) -> tuple[Command, Argv]:
        """Rewrite EVALSHA to EVAL, like `ScriptCache.with_source`."""
        if is_function(command):
            return command, argv
        if not is_evalsha(command):
            self._load(argv[1])
            return command, argv
        source = self._sources.get(argv[1].lower())
        if source is None and not self._flushed:
            source = self._cache.source_of(argv[1])
        return (command, argv) if source is None else self._cache.as_eval(command, argv, source)

    def _load(self, source: bytes) -> None:
        with suppress(CommandError):  # the client gets the error when the command runs
            self._sources[engine().script(source).name] = source
