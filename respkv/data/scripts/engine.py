"""The script engine: runs scripts and functions on a pool of Lua states."""

from typing import Any, Final

from respkv.base.errors import CommandError, Refused, RelayedError, quoted
from respkv.base.script_sha import sha_of
from respkv.base.steps import Steps, Waits
from respkv.data.keyspace.cluster_wide.functions import Code, Function, Libraries
from respkv.data.keyspace.context import IN_SCRIPT
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.scripts import preemption, shebang
from respkv.data.scripts.accelerator import Accelerator, installed
from respkv.data.scripts.lua_state import LuaState
from respkv.data.scripts.lua_values import integer, reply_of, status
from respkv.data.scripts.redis_call import Caller
from respkv.data.scripts.shebang import Program
from respkv.data.wire.reply import LARGE_BYTES, OK, Reply, SteppedReply
from respkv.data.wire.streamed_reply import bytes_in

CACHED_MAX: Final = 1_000  # scripts whose SHA1 and flags are cached
CACHED_BYTES_MAX: Final = 16 << 20  # total size of their sources
IDLE_STATES_MAX: Final = 4  # more are needed only while many long scripts run at once
GROWTH_BYTES_MIN: Final = 1 << 20  # less is left to Lua's own collector
LOGGED_RESULT_COPIES: Final = 3  # for a follower: encoded, in the batch's results, in the entry


class Script:
    """A script that compiles, with its SHA1 (`name`) and shebang flags."""

    __slots__ = ("flags", "key", "name")

    def __init__(self, source: bytes) -> None:
        self.key = source
        self.flags = shebang.flags_of(source)
        self.name = sha_of(source)


class Engine:
    """A pool of Lua states; each running script has a state to itself."""

    def __init__(self, accelerator: Accelerator | None) -> None:
        self._accelerator = accelerator
        self._states: list[LuaState] = []  # also those of running scripts
        self._idle: list[LuaState] = []
        self._grown: list[LuaState] = []  # idle, and in need of garbage collection
        self._scripts: dict[bytes, Script] = {}  # by source
        self._scripts_bytes = 0
        self._next_seed = 0

    def prepare(self) -> None:
        """Create a state, so that the first script does not keep other clients waiting for that."""
        self._idle.append(self._acquire_state())

    def script(self, source: bytes) -> Script:
        """Return a script ready to run.

        Raises:
            CommandError: the script does not compile, or its shebang line is invalid.
        """
        script = self._scripts.get(source)
        if script is None:
            script = Script(source)
            state = self._acquire_state()
            try:
                state.compile(source)
            finally:
                self._idle.append(state)
            if (
                len(self._scripts) >= CACHED_MAX
                or self._scripts_bytes + len(source) > CACHED_BYTES_MAX
            ):
                self._scripts.clear()
                self._scripts_bytes = 0
            self._scripts[source] = script
            self._scripts_bytes += len(source)
        return script

    def run(
        self, program: Program, keyspace: Keyspace, count: int, argv: list[bytes], caller: Caller
    ) -> Reply:
        """Run a script or function for a command; return its reply.

        `argv[3:]` are the script's arguments, of which the first `count` are keys.

        Raises:
            ScriptUndone: the script, or its transaction, has had an effect, and was refused.
            Exception: a command raised something other than an error reply, which aborted the
                script.
        """
        state = self._idle.pop() if self._idle else self._acquire_state()
        db, outer = keyspace.db_index, keyspace.context.enter(IN_SCRIPT)
        now = keyspace.node.command_stats.clock()
        preemption.begin(program, argv, now)
        reply: Reply
        undo_cause = b""
        try:
            result = state.run(program, keyspace, caller, count, argv, now)
            kind = type(result)
            if kind is bytes or result is None or kind is list:
                reply = result
            elif kind is bool:
                reply = result if state.resp == 3 else 1 if result else None
            elif kind is tuple:
                reply = _reply_of(program, state, result)
                if isinstance(reply, CommandError) and not (
                    state.refusal and reply.text.startswith(state.refusal)
                ):
                    reply = RelayedError(reply.text)
            else:
                reply = integer(result)
            if state.memory.was_measured:
                reply = _within_memory(keyspace, state, reply)
        except Refused as refusal:
            reply = refusal.without_frames()
            state.has_grown = state.has_grown or state.memory.was_measured
            undo_cause = refusal.text if keyspace.context.must_finish else b""
        except CommandError as error:
            reply = CommandError(b"%b script: %b" % (error.text, program.name))
        except BaseException:
            self._close(state)  # the script may run again, and must not find half-built variables
            raise
        finally:
            keyspace.context.leave(outer)
            if keyspace.db_index != db:
                keyspace.select(db)
        if caller.last_error:
            caller.count_last_error(reply)
        if state.has_grown or state.is_broken or self._grown:
            self._release_state(state)
        else:
            self._idle.append(state)
        if undo_cause and keyspace.context.effects is not None:
            keyspace.context.effects.undo(db, argv, undo_cause)
        return reply

    def load(self, source: bytes, keyspace: Keyspace) -> list[Function]:
        """Run a library's code; return the functions that it registers.

        Raises:
            CommandError: the code does not compile, fails, or takes too long.
        """
        code = Code(source)
        for state in self._idle + self._grown:
            state.forget(code)  # reset the library's variables
        state = self._acquire_state()
        preemption.begin(None, [], 0.0)
        try:
            functions = state.load(code, keyspace)
        finally:
            self._release_state(state)
        return functions

    def seed(self, seed: int) -> None:
        """Let `math.random` begin another sequence than that of a new Redis server."""
        for state in self._idle + self._grown:
            state.seed(seed)
            seed += 1
        self._next_seed = seed

    def memory_bytes(self) -> int:
        """Return the memory used by all Lua states."""
        return sum([state.memory_bytes() for state in self._states])

    def shrinking(self, libraries: list[Libraries]) -> Waits:
        """Free what idle states no longer need: Lua collects garbage only while it allocates."""
        for state in self._idle + self._grown:
            if self._is_idle(state) and len(self._idle) + len(self._grown) > IDLE_STATES_MAX:
                (self._idle if state in self._idle else self._grown).remove(state)
                self._close(state)
                yield 0
            if not self._is_idle(state):
                continue
            if libraries:  # a node without replicas borrows them for each call
                state.keep_only(libraries)
            if state.memory_bytes() > 2 * state.collected_bytes + GROWTH_BYTES_MIN:
                cycles = 0  # the first may have marked what has become garbage since
                while cycles < 2 and self._is_idle(state):
                    cycles += int(state.collect())
                    if cycles == 2:
                        state.collected_bytes = state.memory_bytes()
                    yield 0

    def _is_idle(self, state: LuaState) -> bool:
        return state in self._idle or state in self._grown

    def _close(self, state: LuaState) -> None:
        self._states.remove(state)
        state.close()

    def _acquire_state(self) -> LuaState:
        if self._idle or self._grown:
            return self._idle.pop() if self._idle else self._grown.pop()
        state = LuaState(self._accelerator)
        self._states.append(state)
        if self._next_seed:
            state.seed(self._next_seed)  # else it would repeat the first state's random numbers
        self._next_seed += 1
        return state

    def _release_state(self, state: LuaState) -> None:
        """Return a state to the pool, and collect garbage until the time slice ends."""
        if state.is_broken:
            self._close(state)
            return
        (self._grown if state.has_grown else self._idle).append(state)
        while self._grown:
            grown = self._grown[-1]
            if grown.collect():
                self._grown.pop()
                grown.has_grown = False
                self._idle.append(grown)
            if preemption.checkpoint() or not preemption.is_running():
                break


def _within_memory(keyspace: Keyspace, state: LuaState, reply: Reply) -> Reply:
    """Have a large array sent in parts. A result that is copied whole may raise Refused."""
    size, is_logged = bytes_in(reply), keyspace.context.logs_replies
    if max(size, state.read_bytes) <= LARGE_BYTES:
        return reply
    state.has_grown = True  # its garbage would take the room of later commands
    if size > LARGE_BYTES and isinstance(reply, list) and not is_logged:
        return SteppedReply(_returning(reply), [])
    copies = LOGGED_RESULT_COPIES if is_logged else 1
    for _ in state.memory.reserving(copies * size, keyspace.context.effects):
        preemption.checkpoint()
    return reply


def _returning(reply: Reply) -> Steps[Reply]:
    yield 0
    return reply


def _reply_of(program: Program, state: LuaState, result: tuple[Any, ...]) -> Reply:
    kind: bytes = result[0]
    if kind == b"status":
        return OK if result[1] == b"OK" else status(result[1])
    if kind == b"texts":
        return list(result[2:])
    if kind == b"many_texts":
        return list(state.words(result[1]))
    if kind == b"words":
        return reply_of(iter(result[1:]), state.resp)
    if kind == b"many":
        return reply_of(state.words(result[1]), state.resp)
    message, source, line = map(quoted, result[1:])
    if not source:
        return CommandError(message)
    return CommandError(b"%b script: %b, on %b:%b." % (message, program.name, source, line))


_engine: Engine | None = None


def engine() -> Engine:
    """Return this process's engine, creating it on first use."""
    global _engine
    if _engine is None:
        _engine = Engine(installed()[0])
    return _engine


def memory_bytes() -> int:
    """Return the memory used by Lua in this process."""
    return 0 if _engine is None else _engine.memory_bytes()
