"""Runs legacy scripts in a shared Lua state, or in a fresh one if they need more memory.

A script's memory limit must not depend on what ran before it, which differs between replicas. A
script that outgrows the shared state therefore restarts in a fresh one, with its recorded replies.
"""

from typing import Any, Final

from respkv.base.errors import CommandError
from respkv.base.script_sha import sha_of
from respkv.data.keyspace.context import IN_LEGACY_SCRIPT
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.local import NodeEnvironment, NoNode
from respkv.data.scripts import shebang
from respkv.data.scripts.legacy.caller import Caller
from respkv.data.scripts.legacy.calls import Calls, Outgrown
from respkv.data.scripts.legacy.conversions import Words
from respkv.data.scripts.legacy.lua_state import LuaState
from respkv.data.scripts.machine_memory import require_memory
from respkv.data.wire.reply import Reply

COMMON_MEMORY_MAX: Final = 64 << 20  # bytes
MEMORY_MAX: Final = 256 << 20  # far larger: a script that fits the shared state fits a fresh one
KEPT_MAX: Final = 1_000  # scripts whose SHA1 and flags are cached


class Script:
    """A script that compiles."""

    def __init__(self, text: bytes) -> None:
        self.text = text
        self.flags = shebang.flags_of(text, is_legacy=True)
        self.sha = sha_of(text)


class Engine:
    """Owns the shared Lua state and the cache of validated scripts."""

    def __init__(self) -> None:
        self._common = LuaState(COMMON_MEMORY_MAX)
        self._scripts: dict[bytes, Script] = {}  # by source

    def script(self, text: bytes) -> Script:
        """Return a script ready to run.

        Raises:
            CommandError: the script does not compile, or its shebang line is invalid.
        """
        script = self._scripts.get(text)
        if script is None:
            script = Script(text)
            self._common.compile(text)
            if len(self._scripts) >= KEPT_MAX:
                self._scripts.clear()
            self._scripts[text] = script
        return script

    def run(
        self,
        script: Script,
        keyspace: Keyspace,
        keys: list[bytes],
        arguments: list[bytes],
        caller: Caller,
    ) -> Reply:
        """Run a script and return its reply, which is an error if the script failed.

        Raises:
            Exception: a command raised something other than an error reply, which aborted the
                script.
        """
        db, node = keyspace.db_index, keyspace.node
        # The options must be the same on every replica.
        keyspace.node = NodeEnvironment(node.command_stats, NoNode())
        outer = keyspace.context.enter(IN_LEGACY_SCRIPT)
        calls = Calls(caller, keyspace.rng().below(1 << 31))
        try:
            words, resp = self._run(script, keys, arguments, calls)
        except CommandError as error:
            return CommandError(b"%b script: %b" % (error.text, script.sha))
        finally:
            keyspace.context.leave(outer)
            keyspace.node = node
            if keyspace.db_index != db:
                keyspace.select(db)
        if words[0] != b"failed":
            return Words(words, resp).reply()
        _, text, source, line = words
        if not source:
            return CommandError(text)
        return CommandError(b"%b script: %b, on %b:%b." % (text, script.sha, source, line))

    def _run(
        self, script: Script, keys: list[bytes], arguments: list[bytes], calls: Calls
    ) -> tuple[list[Any], int]:
        try:
            return self._common.run(self._common.compile(script.text), keys, arguments, calls)
        except Outgrown:
            self._common = LuaState(COMMON_MEMORY_MAX)  # the old one may be full of garbage
        calls.begin_again()
        fresh = LuaState(MEMORY_MAX)
        try:
            return fresh.run(fresh.compile(script.text), keys, arguments, calls)
        except Outgrown:
            require_memory(MEMORY_MAX)
            text = (
                b"ERR Script stopped: it needs more than %d bytes; what it wrote stays" % MEMORY_MAX
            )
            raise CommandError(text) from None

    def memory_bytes(self) -> int:
        """Return the memory used by the shared Lua state."""
        return self._common.memory_bytes()


_engine: Engine | None = None


def engine() -> Engine:
    """Return this process's legacy engine, creating it on first use."""
    global _engine
    if _engine is None:
        _engine = Engine()
    return _engine


def memory_bytes() -> int:
    """Return the memory used by the legacy engine; 0 before its first script."""
    return 0 if _engine is None else _engine.memory_bytes()
