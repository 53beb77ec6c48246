"""One Lua 5.1 state: compiles scripts and libraries, and runs them one at a time in a sandbox.

Python gives the sandbox a few host functions, which scripts cannot reach. They never raise. They
return a plain value, or False followed by a kind and its values; `redis.lua` decodes both.

When Lua runs out of memory it aborts the script with a longjmp, which must not cross a Python
frame. So a script is ended before it reaches a limit (`memory.py`), and the machine's memory is
checked before it runs out.
"""

import logging
from functools import cache
from itertools import islice
from operator import length_hint
from pathlib import Path
from typing import Any, Final

import respkv
from respkv import REDIS_VERSION
from respkv.base.errors import REFUSAL_PREFIXES, CommandError, Refused, ScriptTooSlow, copy_of
from respkv.base.script_sha import sha_of
from respkv.base.system import system
from respkv.data.commands.common.lost_values import lost_error
from respkv.data.keyspace.cluster_wide.functions import Code, Function, Libraries
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.scripts import preemption
from respkv.data.scripts.accelerator import Accelerator
from respkv.data.scripts.lua_values import (
    PORTION,
    append_plain,
    argument,
    is_exact_integer,
    words_of,
)
from respkv.data.scripts.machine_memory import require_memory
from respkv.data.scripts.memory import MEMORY_MAX, NO_MEMORY, STEP_BYTES, ScriptMemory
from respkv.data.scripts.native_json import NativeDecoder, parse
from respkv.data.scripts.redis_call import WRONG_ARITY, Caller, find
from respkv.data.scripts.shebang import Program
from respkv.data.scripts.tail_calls import without_tail_calls
from respkv.data.storage.damage import RecordLost
from respkv.data.wire.reply import OK, Reply, SteppedReply, format_double, frozen

logger = logging.getLogger(__name__)

ARGUMENT_BYTES: Final = 48  # that an argument takes beside its text
CHECKED_BYTES: Final = 32 << 10  # the machine's memory is checked after so many bytes of replies
CHECKPOINTS_PER_CHECK: Final = 16  # and regularly, for what the script allocates
SPARE_BYTES: Final = 4 << 20  # which such a check leaves
IDLE_MAX: Final = 64 << 20  # memory that an idle state may retain
MERGING_BYTES: Final = 4096
SOURCE_BYTES_MAX: Final = 4 << 20  # size limit of a source: compiling it takes half a second
COMPILED_MAX: Final = 1_000  # compiled scripts cached per state
COMPILED_BYTES_MAX: Final = 8 << 20  # total size of their sources
LOAD_SECONDS_MAX: Final = 0.5  # time limit for a library to register its functions
# Checkpoints allowed in a read that cannot be preempted: about 2 ms
READ_CHECKPOINTS_MAX: Final = 40
READ_SECONDS_MAX: Final = 0.05  # and its time limit
CHECK_SECONDS: Final = 0.005  # between the checkpoints of calls: slow ones take few instructions
LOG_LEVELS: Final = (logging.DEBUG, logging.INFO, logging.INFO, logging.WARNING)

ARGUMENT_TYPES: Final = b"ERR Lua redis lib command arguments must be strings or integers"
NO_ARGUMENT: Final = b"ERR Please specify at least one argument for this redis lib call"
CHECKED_UNKNOWN: Final = b"ERR Invalid command passed to redis.acl_check_cmd()"
CHECKED_ARITY: Final = b"ERR Wrong number of args for redis.acl_check_cmd()"
RESULT_TOO_LARGE: Final = b"ERR the result is too large"
KILLED: Final = b"ERR Script killed by user with SCRIPT KILL..."
_CHUNKS: Final = (
    *("sandbox", "guard", "base", "bounded", "replies", "redis", "binary", "json", "json_decode"),
    *("message_pack", "struct", "bit", "pattern_items", "pattern_search", "patterns", "library"),
    *("buffers", "pattern_matcher"),
)


class _Aborted(Exception):
    """The script was aborted while a call waited for memory."""


class LuaState:
    """One Lua state with its sandbox, and the script that is running in it."""

    def __init__(self, accelerator: Accelerator | None) -> None:
        from lupa.lua51 import LuaRuntime  # 8 ms that the tools need not pay for

        system.use_ascii_letters()
        self._runtime: Any = LuaRuntime(
            encoding=None,
            register_eval=False,
            register_builtins=False,
            unpack_returned_tuples=True,
            attribute_filter=_no_attribute,
            max_memory=MEMORY_MAX,
        )
        self.memory = ScriptMemory(self._runtime)
        self.resp = 2
        self.refusal = b""  # the last that one of the script's calls has got
        self.read_bytes = 0  # of the strings and long replies that the script has received
        self.has_grown = False  # needs garbage collection, as when it exceeds `IDLE_MAX`
        # The exception that aborted the script, unless it is the script's own error.
        self.failure: BaseException | None = None
        # By `Program.key`: its number in the sandbox, and its function, which that holds weakly.
        self._functions: dict[bytes | tuple[bytes, bytes], tuple[int, Any]] = {}
        self._names: dict[bytes, set[bytes]] = {}  # of the compiled functions, by their code's SHA
        self._functions_bytes = 0
        self._loaded: Code | None = None  # the library being loaded
        self._load_until = 0.0  # deadline of that load, by the clock of `CommandStats`
        self._registered: list[Function] = []  # functions that it has registered
        self._keyspace: Keyspace | None = None  # an idle state must not keep a discarded one
        self._caller: Caller | None = None
        self._decoder: NativeDecoder | None = None
        self.is_broken = False  # a script was cut off midway
        self._is_running = False
        self._must_abort = False  # the script has been asked to abort
        self._is_inline_read = False
        self._read_until = 0.0  # its deadline, by the clock of `CommandStats`
        self._check_at = 0.0  # from this time on, a call begins with a checkpoint
        self._checkpoints = 0
        self._unchecked_bytes = 0  # of replies, since the machine's memory was checked
        self._added: list[Any] = []  # arguments of a call, received in batches
        self._pending: Any = iter(())  # words or strings of a reply that Lua has not read yet
        load = self._runtime.eval(b"loadstring")
        sandbox, *others = map(load, sandbox_chunks())
        table = self._runtime.table_from
        chunks = dict(zip([name.encode() for name in _CHUNKS[1:]], others, strict=True))
        host = self._host()
        self._run_accelerated: Any = None
        if accelerator is not None:
            attached = accelerator.attach(self._runtime, self._call_with, _parse_json)
            self._run_accelerated, host[b"accelerator"] = attached
        (
            *(self._compile, self._run, self._add, self._collect, self._take, self.seed),
            self._load_library,
        ) = sandbox(table(host), table(chunks))
        self.memory.restrict()
        self.collected_bytes = self.memory_bytes()  # its size when it last had no garbage

    def close(self) -> None:
        """Free the state. Lua refers to the host functions, so they must not refer to Lua."""
        self._compile = self._run = self._add = self._collect = self._take = self.seed = None
        self._runtime = self._load_library = self._decoder = self._run_accelerated = None
        self.memory.close()
        self._functions.clear()
        self._names.clear()
        self._added.clear()

    def _host(self) -> dict[bytes, object]:
        return {
            b"call": self._call,
            b"add": self._add_arguments,
            b"call_added": self._call_added,
            b"more": self._more,
            b"restrict": self.memory.restrict,
            b"look": self._checkpoint,
            b"reserve": self._reserve,
            b"exceeded": self._exceeded,
            b"allocation_failed": self._allocation_failed,
            b"limits": self.memory.limits,
            b"step_bytes": STEP_BYTES,
            b"no_memory": NO_MEMORY,
            b"result_too_large": RESULT_TOO_LARGE,
            b"grown": self._grown,
            b"registered": self._register,
            b"is_allowed": self._is_allowed,
            b"sha1hex": sha_of,
            b"json_decoder": self._json_decoder,
            b"log": _log,
            b"setresp": self._set_resp,
            b"without_tail_calls": without_tail_calls,
            b"globals": self._runtime.globals(),
            b"memory_max": MEMORY_MAX,
            b"idle_max": IDLE_MAX,
            b"killed": KILLED,
            b"version": REDIS_VERSION.encode(),
            b"version_number": int.from_bytes(bytes([int(n) for n in REDIS_VERSION.split(".")])),
        }

    def compile(self, source: bytes) -> int:
        """Compile a script, unless it is cached; return its number.

        Raises:
            CommandError: the script does not compile.
        """
        compiled = self._functions.get(source)
        if compiled is None:
            body = source[source.index(b"\n") :] if source.startswith(b"#!") else source
            check_source_size(source, is_library=False)
            if body.startswith((b"\x1b", b"#")):
                symbol = b"#" if body.startswith(b"#") else b"char(27)"
                raise _not_compiled(b"user_script:1: unexpected symbol near '%b'" % symbol)
            self.memory.begin(None)  # the last script may have left a low limit
            number, function_or_problem = self._compile(body)
            if number is None:
                raise _not_compiled(function_or_problem)
            self._reserve_cache(len(source))
            compiled = self._functions[source] = number, function_or_problem
        return compiled[0]

    def _reserve_cache(self, size: int) -> None:
        """Clear the cache of compiled code if a source of `size` bytes would overflow it."""
        if (
            len(self._functions) >= COMPILED_MAX
            or self._functions_bytes + size > COMPILED_BYTES_MAX
        ):
            self._functions.clear()
            self._names.clear()
            self._functions_bytes = 0
        self._functions_bytes += size

    def load(self, code: Code, keyspace: Keyspace) -> list[Function]:
        """Run a library's code, and cache and return the functions that it registers.

        Raises:
            CommandError: the code does not compile, fails or takes too long.
            BaseException: loading was aborted, for example in a read that cannot be preempted.
        """
        source = code.source
        check_source_size(source, is_library=True)
        self._reserve_cache(len(source))
        self._keyspace = keyspace
        self._is_inline_read = keyspace.context.effects is None
        self._checkpoints = 0
        self.memory.begin(keyspace.node.memory_budget)
        self._registered = []
        self._loaded = code
        self._load_until = keyspace.node.command_stats.clock() + LOAD_SECONDS_MAX
        try:
            problem = self._guarded(self._load_library, [source[source.index(b"\n") :]])
        finally:
            self._loaded = None
        if problem is not None:
            self.forget(code)
            raise CommandError(problem)
        return self._registered

    def forget(self, code: Code) -> None:
        """Drop a library's compiled functions."""
        for name in self._names.pop(code.sha, ()):
            del self._functions[code.sha, name]

    def keep_only(self, libraries: list[Libraries]) -> None:
        """Drop the functions, and so the variables, of libraries that were deleted or replaced."""
        for sha, names in list(self._names.items()):
            for name in list(names):
                if not any(_has_function(each, (sha, name)) for each in libraries):
                    del self._functions[sha, name]
                    names.remove(name)
                    self.collected_bytes = 0
            if not names:
                del self._names[sha]

    def _find(self, program: Program, keyspace: Keyspace) -> int:
        """Compile a script, or reload a function's library, after a cache miss; return its number."""
        key = program.key
        if isinstance(key, bytes):
            return self.compile(key)
        if isinstance(program, Function):
            self.load(program.code, keyspace)
        if key not in self._functions:  # registration depended on the version, which has changed
            raise CommandError(b"ERR Function not found")
        return self._functions[key][0]

    def run(
        self,
        program: Program,
        keyspace: Keyspace,
        caller: Caller,
        count: int,
        argv: list[bytes],
        now: float,
    ) -> Any:
        """Run a program with `argv[3:]`, of which `count` are keys; return the sandbox's result.

        Raises:
            BaseException: an exception that aborted the script and is not the script's own error.
        """
        compiled = self._functions.get(program.key)
        number = self._find(program, keyspace) if compiled is None else compiled[0]
        self._keyspace = keyspace
        self._caller = caller
        self._is_inline_read = keyspace.context.effects is None
        self._read_until, self._check_at = now + READ_SECONDS_MAX, now + CHECK_SECONDS
        self._checkpoints = self.read_bytes = 0
        self.refusal = b""
        self.resp = 2
        self.memory.begin(keyspace.node.memory_budget)
        if self.memory.budget is not None:
            caller.reserve = self._require
        if len(argv) > PORTION + 3 or sum(len(each) for each in argv) > STEP_BYTES:
            self.memory.lift()
            for first in range(3, len(argv), PORTION):
                self._add(count, *argv[first : first + PORTION])
            count, argv = 0, argv[:3]
        if self._run_accelerated is not None:
            return self._guarded(self._run_accelerated, [number, count, argv])
        arguments: list[Any] = argv[1:]
        arguments[0], arguments[1] = number, count
        return self._guarded(self._run, arguments)

    def _guarded(self, run: Any, arguments: list[Any]) -> Any:
        self._is_running = True
        try:
            result = run(*arguments)
            if isinstance(result, BaseException):  # the accelerator could not pass a value
                self.failure, result = result, None
            return result
        except Exception as error:  # a failure of Lua itself: script errors are in the result
            self.is_broken = True
            if isinstance(error, MemoryError):
                self._allocation_failed()
            if self._must_abort:
                raise CommandError(KILLED) from error
            raise self.memory.refusal() from error
        finally:
            self._is_running = False
            self._keyspace = self._caller = None
            if self._must_abort or self.failure is not None:
                self._must_abort = False
                self._added, self._pending = [], iter(())
                self.memory.restrict()
                failure, self.failure = self.failure, None
                if failure is not None:
                    try:
                        raise failure
                    finally:
                        failure = None  # its traceback refers to this frame

    def words(self, count: int) -> Any:
        """Return an iterator over the words of the last result."""
        first = 1
        while first <= count:
            portion = self._take(first)
            portion = portion if type(portion) is tuple else (portion,)
            yield from portion
            first += len(portion)

    def collect(self) -> bool:
        """Run a bounded amount of garbage collection; return whether it is complete."""
        is_complete = bool(self._collect())
        # glibc merges small freed blocks only when a large one is next requested, all at once:
        # 150 ms for a million. So one is requested after each step.
        bytearray(MERGING_BYTES)
        return is_complete

    def memory_bytes(self) -> int:
        """Return the memory that this state uses."""
        return self.memory.used_bytes()

    # --- host functions, called by the sandbox -----------------------------------------------

    def _call(self, *values: Any) -> Any:
        return self._call_with(list(values))

    def _call_with(self, argv: list[Any]) -> Any:
        if not argv:
            return False, b"error", NO_ARGUMENT
        for position, value in enumerate(argv):
            if not isinstance(value, bytes):
                converted = argument(value)
                if converted is None:
                    return False, b"error", ARGUMENT_TYPES
                argv[position] = converted
        if self.memory.budget is not None and self.memory.count_call(_size_of(argv)):
            self._reserve(0)
        keyspace = self._keyspace
        if keyspace is not None and (now := keyspace.node.command_stats.clock()) > self._check_at:
            self._check_at = now + CHECK_SECONDS
            self._checkpoint()
        return self._answer(argv)

    def _is_allowed(self, *values: Any) -> tuple[bool, bytes | None]:
        """Return the result of `redis.acl_check_cmd`, and its error if it has one."""
        argv = [word for word in map(argument, values) if word is not None]
        if not values or len(argv) < len(values):
            return False, ARGUMENT_TYPES if values else NO_ARGUMENT
        try:
            find(argv)
        except CommandError as error:
            return False, CHECKED_ARITY if error.text == WRONG_ARITY else CHECKED_UNKNOWN
        return self._caller is not None and self._caller.allows(argv), None

    def _json_decoder(self, null: Any) -> Any:
        self._decoder = NativeDecoder(self._runtime, null)
        return self._decode_json

    def _decode_json(self, document: bytes, depth_max: int, _null: Any) -> Any:
        return None if self._decoder is None else self._decoder.decode(document, depth_max)

    def _add_arguments(self, *values: Any) -> None:
        self._added += values

    def _call_added(self) -> Any:
        added, self._added = self._added, []
        return self._call_with(added)

    def _answer(self, argv: list[Any]) -> Any:
        """Return a command's reply as `redis.lua` expects it; plain values are the fastest."""
        caller = self._caller
        if self._must_abort or caller is None:  # an abort was requested since Lua's last checkpoint
            return False, b"ended"
        try:
            reply = caller.call(argv)
            if isinstance(reply, bytes) and len(reply) < STEP_BYTES:
                self._make_sure_of(len(reply))
                return reply
            if is_exact_integer(reply):
                return reply
            if reply is OK:
                return True
            if reply is None:
                return False if self.resp == 2 else None
            if self.resp == 2:
                if isinstance(reply, float):
                    return format_double(reply)
                values: list[Any] = [False, True]
                if append_plain(reply, values) and self._takes_at_once(values):
                    return tuple(values)
            return self._long_answer(reply)
        except _Aborted:
            return False, b"ended"
        except CommandError as error:
            caller.count_error(argv, error.text)
            if isinstance(error, Refused):
                self.failure = error
                return False, b"ended"
            if error.text.startswith(REFUSAL_PREFIXES):
                self.refusal = error.text
            return False, b"error", error.text, True
        except RecordLost as loss:
            error_line = lost_error(loss).text
            caller.count_error(argv, error_line)
            return False, b"error", error_line, True
        except BaseException as error:
            self.failure = error
            return False, b"ended"

    def _takes_at_once(self, values: list[Any]) -> bool:
        """Return whether a short list fits into the headroom, which is less under a memory limit."""
        if self.memory.budget is None:
            return True
        size = _size_of(values)
        self.memory.count_reply(size)
        return size < STEP_BYTES

    def _long_answer(self, reply: Reply) -> Any:
        reply = self._finished(reply) if isinstance(reply, SteppedReply) else frozen(reply)
        if isinstance(reply, CommandError):  # raised while the reply was computed
            raise copy_of(reply)
        if type(reply) is bytes and len(reply) >= STEP_BYTES:
            self._lift(len(reply))
            return False, b"large", reply
        if type(reply) is list and set(map(type, reply)) <= {bytes}:
            size = sum(map(len, reply))
            if len(reply) <= PORTION and size < STEP_BYTES:
                self._make_sure_of(size)
                return False, True, *reply
            self._lift(size)
            self._pending = iter(reply)
            return False, b"many", len(reply)
        words = words_of(reply, self.resp)
        if len(words) > PORTION:
            self._checkpoint()  # an abort may have been requested meanwhile
        size = sum([len(word) for word in words if type(word) is bytes])
        if len(words) <= PORTION and size < STEP_BYTES:
            self._make_sure_of(size)
            return False, b"words", *words
        self._lift(size)
        self._pending = iter(words)
        return False, b"many_words"

    def _finished(self, reply: SteppedReply) -> Reply:
        """Run a reply's steps, with a preemption checkpoint after each."""
        result: Reply
        while True:
            try:
                next(reply.steps)
            except StopIteration as end:
                result = end.value
                return self._finished(result) if isinstance(result, SteppedReply) else result
            self._checkpoint()

    def _lift(self, size: int) -> None:
        """Lift the memory limit for a reply of `size` bytes, until Lua calls `restrict`."""
        if self.memory_bytes() + size > MEMORY_MAX:
            raise Refused(NO_MEMORY)
        self._require(size)
        self._make_sure_of(size)
        self.memory.lift()

    def _make_sure_of(self, size: int) -> None:
        """Raise MemoryError if Lua could not copy a reply of this size, or the next small ones."""
        self.read_bytes += size
        self.memory.count_reply(size)
        self._unchecked_bytes += size
        if self._unchecked_bytes >= CHECKED_BYTES:
            self._unchecked_bytes = 0
            require_memory(size + SPARE_BYTES)

    def _require(self, size: int) -> None:
        """Like `_reserve` within a call, which it ends by an exception."""
        if size >= STEP_BYTES and self._reserve(size):
            raise _Aborted

    def _reserve(self, size: int) -> bool:
        """Make room for the process to grow by `size` bytes; return whether the script must abort."""
        keyspace = self._keyspace
        if self._must_abort or keyspace is None:
            return self._must_abort
        try:
            for _ in self.memory.reserving(size, keyspace.context.effects):
                if self._pause(keyspace):
                    return True
            if self.memory_bytes() > self.memory.bytes_max:
                self._abort(self.memory.refusal())
        except BaseException as error:
            self._abort(error)
        return self._must_abort

    def _exceeded(self, error_line: bytes) -> None:
        self._abort(Refused(error_line))

    def _allocation_failed(self) -> None:
        """End the script. If the machine is to blame and not a limit, that stops the node."""
        try:
            require_memory(max(self.memory.bytes_max - self.memory_bytes(), SPARE_BYTES))
        except MemoryError as error:
            self._abort(error)
        self._abort(self.memory.refusal())

    def _abort(self, failure: BaseException) -> None:
        if self.failure is None:
            self.failure = failure
        self._must_abort = True

    def _more(self) -> tuple[Any, ...]:
        self._checkpoint()
        portion = tuple(islice(self._pending, PORTION))
        if not length_hint(self._pending):  # it would keep the whole reply in memory
            self._pending = iter(())
        return portion

    def _checkpoint(self) -> bool:
        """Yield if the time slice is used up; return whether the script must abort."""
        keyspace = self._keyspace
        if self._must_abort or not self._is_running or keyspace is None:
            return self._must_abort
        return (self.memory.is_due() and self._reserve(0)) or self._pause(keyspace)

    def _pause(self, keyspace: Keyspace) -> bool:
        if self._loaded and keyspace.node.command_stats.clock() > self._load_until:
            self._must_abort = True
            return True
        self._checkpoints += 1
        if self._is_inline_read:
            is_late = not self._loaded and keyspace.node.command_stats.clock() > self._read_until
            if self._checkpoints <= READ_CHECKPOINTS_MAX and not is_late:
                return False
            self._abort(ScriptTooSlow())
            return True
        db = keyspace.db_index
        try:
            if self._checkpoints % CHECKPOINTS_PER_CHECK == 0:
                require_memory(SPARE_BYTES)
            self._must_abort = preemption.checkpoint()
        except BaseException as error:
            self._abort(error)
        if keyspace.db_index != db:
            keyspace.select(db)
        return self._must_abort

    def _register(
        self, name: bytes, flags: float, description: bytes | None, number: int, function: Any
    ) -> None:
        if self._loaded is not None:
            found = Function(self._loaded, name, int(flags), description)
            self._registered.append(found)
            self._functions[found.key] = number, function
            self._names.setdefault(self._loaded.sha, set()).add(name)

    def _grown(self) -> None:
        self.has_grown = True

    def _set_resp(self, version: int) -> None:
        self.resp = version


@cache
def sandbox_chunks() -> tuple[bytes, ...]:
    """Return the sandbox's Lua files, compiled once: that is the slowest part of a new state."""
    from lupa.lua51 import LuaRuntime

    compiled = LuaRuntime(encoding=None, register_builtins=False).eval(
        b"function(text, name) return string.dump(assert(loadstring(text, '=' .. name))) end"
    )
    folder = Path(respkv.__file__).parent / "data/scripts/lua"
    return tuple(
        compiled(folder.joinpath(f"{name}.lua").read_bytes(), name.encode()) for name in _CHUNKS
    )


def _parse_json(arguments: list[Any]) -> object:
    return parse(arguments[0], arguments[1])


def _size_of(values: list[Any]) -> int:
    size = ARGUMENT_BYTES * len(values)
    for value in values:
        if isinstance(value, bytes):
            size += len(value)
    return size


def _has_function(libraries: Libraries, key: tuple[bytes, bytes]) -> bool:
    function = libraries.find(key[1])
    return function is not None and function.code.sha == key[0]


def _log(level: float, message: bytes) -> None:
    logger.log(LOG_LEVELS[int(level)], "%s", message.decode(errors="replace"))


def _no_attribute(_: object, name: object, __: bool) -> str:
    raise AttributeError(name)


def check_source_size(source: bytes, is_library: bool) -> None:
    """Raise CommandError if a script or a library is too large to be compiled."""
    if len(source) <= SOURCE_BYTES_MAX:
        return
    if not is_library:
        raise _not_compiled(b"a script may have at most 4 MiB")
    raise CommandError(b"ERR Error compiling function: a library may have at most 4 MiB")


def _not_compiled(problem: bytes) -> CommandError:
    return CommandError(b"ERR Error compiling script (new function): " + problem)
