"""Runs scripts on a keyspace; each running script has a Lua state to itself."""

from typing import Any, Final

from respkv.errors import CommandError, quoted
from respkv.keyspace.cluster_wide.functions import Code, Function
from respkv.keyspace.keyspace import Keyspace
from respkv.scripts import preemption, shebang
from respkv.scripts.lua_state import LuaState
from respkv.scripts.lua_values import integer, reply_of, status
from respkv.scripts.redis_call import Caller
from respkv.scripts.shebang import Program
from respkv.wire.reply import OK, Reply

KEPT_MAX: Final = 1_000  # scripts whose name and flags are kept,
KEPT_BYTES_MAX: Final = 16 << 20  # and bytes of their texts


class Script:
    """A script that compiles."""

    __slots__ = ("flags", "key", "name")

    def __init__(self, text: bytes) -> None:
        self.key = text
        self.flags = shebang.flags_of(text)
        self.name = shebang.sha_of(text)


class Engine:
    """See the module's text."""

    def __init__(self) -> None:
        self._idle: list[LuaState] = []
        self._grown: list[LuaState] = []  # idle, and with much garbage
        self._scripts: dict[bytes, Script] = {}  # by text
        self._scripts_bytes = 0
        self._states_made = 0

    def script(self, text: bytes) -> Script:
        """Return a script ready to run.

        Raises:
            CommandError: it does not compile, or its first line is wrong.
        """
        script = self._scripts.get(text)
        if script is None:
            script = Script(text)
            state = self._take_state()
            try:
                state.compile(text)
            finally:
                self._idle.append(state)
            if len(self._scripts) >= KEPT_MAX or self._scripts_bytes + len(text) > KEPT_BYTES_MAX:
                self._scripts.clear()
                self._scripts_bytes = 0
            self._scripts[text] = script
            self._scripts_bytes += len(text)
        return script

    def run(
        self, called: Program, keyspace: Keyspace, count: int, argv: list[bytes], caller: Caller
    ) -> Reply:
        """Run a script or function for a command; return its reply.

        From the fourth on, the command's arguments are those of the script; `count` are keys.

        Raises:
            Exception: a command raised it, and it is no error reply; it has ended the script.
        """
        db, applying, may_park = keyspace.db_index, keyspace.applying, keyspace.may_park
        keyspace.applying = keyspace.may_park = False
        keyspace.in_script = True
        state = self._idle.pop() if self._idle else self._take_state()
        preemption.begin(called, argv, keyspace.usage.clock())
        try:
            result = state.run(called, keyspace, caller, count, argv[3:])
            kind = type(result)
            if kind is bytes or result is None:
                reply = result
            elif kind is bool:
                reply = result if state.resp == 3 else 1 if result else None
            elif kind is tuple:
                reply = _reply_of(called, state, result)
            else:
                reply = integer(result)
        except CommandError as error:
            reply = CommandError(b"%b script: %b" % (error.text, called.name))
        finally:
            keyspace.may_park = may_park
            keyspace.in_script = False
            keyspace.applying = applying
            if keyspace.db_index != db:
                keyspace.select(db)
        if state.has_grown or state.is_broken or self._grown:
            self._put_back(state)
        else:
            self._idle.append(state)
        return reply

    def load(self, text: bytes, keyspace: Keyspace) -> list[Function]:
        """Run a library's code; return the functions that it registers.

        Raises:
            CommandError: it does not compile, fails, or takes too long.
        """
        code = Code(text)
        for state in self._idle + self._grown:
            state.forget(code)  # its variables begin anew
        state = self._take_state()
        preemption.begin(None, [], 0.0)
        try:
            functions = state.load(code, keyspace)
        finally:
            self._put_back(state)
        return functions

    def memory_bytes(self) -> int:
        """Return what all states of Lua take."""
        return sum([state.memory_bytes() for state in self._idle + self._grown])

    def _take_state(self) -> LuaState:
        if self._idle or self._grown:
            return self._idle.pop() if self._idle else self._grown.pop()
        state = LuaState()
        if self._states_made:
            state.seed(self._states_made)  # else it would repeat the first state's random numbers
        self._states_made += 1
        return state

    def _put_back(self, state: LuaState) -> None:
        """Make a state available again, and collect garbage until other clients must be served."""
        if state.is_broken:
            return
        (self._grown if state.has_grown else self._idle).append(state)
        while self._grown:
            grown = self._grown[-1]
            if grown.collect():
                self._grown.pop()
                grown.has_grown = False
                self._idle.append(grown)
            if preemption.look() or not preemption.is_running():
                break


def _reply_of(called: Program, state: LuaState, result: tuple[Any, ...]) -> Reply:
    if result[0] == b"status":
        return OK if result[1] == b"OK" else status(result[1])
    if result[0] == b"texts":
        return list(result[2:])
    if result[0] == b"many_texts":
        return list(state.words(result[1]))
    if result[0] == b"words":
        return reply_of(iter(result[1:]), state.resp)
    if result[0] == b"many":
        return reply_of(state.words(result[1]), state.resp)
    text, source, line = map(quoted, result[1:])
    if not source:
        return CommandError(text)
    return CommandError(b"%b script: %b, on %b:%b." % (text, called.name, source, line))


_engine: Engine | None = None


def engine() -> Engine:
    """Return this process's engine; the first call makes it."""
    global _engine
    if _engine is None:
        _engine = Engine()
    return _engine


def memory_bytes() -> int:
    """Return what Lua takes in this process: nothing before the first script."""
    return 0 if _engine is None else _engine.memory_bytes()
