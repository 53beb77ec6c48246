"""One Lua 5.1 state: compiles scripts and libraries, and runs them one at a time in a sandbox.

Python gives the sandbox a few functions, which scripts cannot reach. They never raise. They return
a plain value, or False with the name of a kind and its values; `redis.lua` tells the two apart.

When Lua runs out of memory, it ends the script with a long jump, which must not cross a frame of
Python. So the memory limit holds while a script runs, leaves room for small replies, and is lifted
while a large reply is handed over.
"""

import logging
from functools import cache
from itertools import islice
from typing import Any, Final

from respkv.errors import CommandError, TakesLong
from respkv.keyspace.cluster_wide.functions import Code, Function
from respkv.keyspace.keyspace import Keyspace
from respkv.scripts import preemption, shebang
from respkv.scripts.lua_values import EXACT_MAX, argument, words_of
from respkv.scripts.redis_call import Caller, find
from respkv.scripts.shebang import Program
from respkv.scripts.tail_calls import without_tail_calls
from respkv.system import system
from respkv.wire.reply import OK, Reply, SteppedReply, frozen

logger = logging.getLogger(__name__)

MEMORY_MAX: Final = 512 << 20  # bytes that a script may have: filling them takes half a second
ROOM_BYTES: Final = 64 << 20  # beyond that, for small replies
SMALL_BYTES: Final = 16 << 20  # a reply of fewer bytes is small
IDLE_MAX: Final = 64 << 20  # bytes that a state may keep when its script has ended
TEXT_MAX: Final = 4 << 20  # bytes of a script: reading them takes half a second
COMPILED_MAX: Final = 1_000  # scripts kept compiled,
COMPILED_BYTES_MAX: Final = 8 << 20  # and bytes of their texts
PORTION: Final = 1_000  # values that go to Lua at once; its stack ends at 8,000
LOAD_SECONDS_MAX: Final = 0.5  # that a library may take to register its functions
READ_LOOKS_MAX: Final = 40  # of a read that nobody may interrupt: about 2 ms
VERSION: Final = b"7.0.15"
LOG_LEVELS: Final = (logging.DEBUG, logging.INFO, logging.INFO, logging.WARNING)

ARGUMENT_TYPES: Final = b"ERR Lua redis lib command arguments must be strings or integers"
NO_ARGUMENT: Final = b"ERR Please specify at least one argument for this redis lib call"
NO_MEMORY: Final = b"ERR not enough memory"
KILLED: Final = b"ERR Script killed by user with SCRIPT KILL..."
_CHUNKS: Final = (
    *("sandbox", "guard", "base", "bounded", "replies", "redis", "binary", "json", "json_decode"),
    *("message_pack", "struct", "bit", "pattern_items", "pattern_search", "patterns", "library"),
)


class LuaState:
    """One state of Lua with its sandbox, and the script that runs in it."""

    def __init__(self) -> None:
        from lupa.lua51 import LuaRuntime  # 8 ms that only users of scripts pay for

        system.use_ascii_letters()
        self._runtime: Any = LuaRuntime(
            encoding=None,
            register_eval=False,
            register_builtins=False,
            unpack_returned_tuples=True,
            attribute_filter=_no_attribute,
            max_memory=MEMORY_MAX,
        )
        self.resp = 2
        self.has_grown = False  # it holds more than a state should keep
        self.failure: BaseException | None = (
            None  # the exception that ended the script, unless it is the script's own error
        )
        self._functions: dict[bytes | tuple[bytes, bytes], Any] = {}  # by `Program.key`
        self._functions_bytes = 0
        self._loaded: Code | None = None  # of the library that is being loaded
        self._load_until = 0.0  # by the clock of `Usage`
        self._registered: list[Function] = []  # by that library
        self._keyspace: Keyspace
        self._caller: Caller
        self.is_broken = False  # a script was cut off midway
        self._is_running = False
        self._must_end = False  # the script has been told to end
        self._reads_at_once = False
        self._looks = 0
        self._added: list[Any] = []  # arguments of a call that come in portions
        self._pending: Any = iter(())  # words, or texts, of a reply that Lua has not taken yet
        load = self._runtime.eval(b"loadstring")
        sandbox, *others = map(load, _own_chunks())
        table = self._runtime.table_from
        chunks = dict(zip([name.encode() for name in _CHUNKS[1:]], others, strict=True))
        (
            *(self._compile, self._run, self._add, self._collect, self._take, self.seed),
            self._load_library,
        ) = sandbox(table(self._host()), table(chunks))
        self._restrict()

    def _host(self) -> dict[bytes, object]:
        return {
            b"call": self._call,
            b"add": self._add_arguments,
            b"call_added": self._call_added,
            b"more": self._more,
            b"restrict": self._restrict,
            b"look": self._look,
            b"grown": self._grown,
            b"registered": self._register,
            b"is_known": _is_known,
            b"is_allowed": lambda *words: self._caller.allows(
                [argument(word) or b"" for word in words]
            ),
            b"sha1hex": shebang.sha_of,
            b"log": _log,
            b"setresp": self._set_resp,
            b"without_tail_calls": without_tail_calls,
            b"globals": self._runtime.globals(),
            b"memory_max": MEMORY_MAX,
            b"idle_max": IDLE_MAX,
            b"killed": KILLED,
            b"version": VERSION,
            b"version_number": 0x070000 + 15,
        }

    def compile(self, text: bytes) -> Any:
        """Return the compiled script.

        Raises:
            CommandError: it does not compile.
        """
        function = self._functions.get(text)
        if function is None:
            body = text[text.index(b"\n") :] if text.startswith(b"#!") else text
            if len(text) > TEXT_MAX:
                raise _not_compiled(b"user_script:1: chunk has too many lines")
            if body.startswith((b"\x1b", b"#")):
                raise _not_compiled(b"user_script:1: unexpected symbol near '%b'" % body[:1])
            function, problem = self._compile(body), b""
            if isinstance(function, tuple):
                function, problem = function
            if function is None:
                raise _not_compiled(problem)
            self._make_room(len(text))
            self._functions[text] = function
        return function

    def _make_room(self, size: int) -> None:
        """Forget all that is compiled if it takes too much with another text of this size."""
        if (
            len(self._functions) >= COMPILED_MAX
            or self._functions_bytes + size > COMPILED_BYTES_MAX
        ):
            self._functions.clear()
            self._functions_bytes = 0
        self._functions_bytes += size

    def load(self, code: Code, keyspace: Keyspace) -> list[Function]:
        """Run a library's code, and keep the functions that it registers; return them.

        Raises:
            BaseException: it does not compile, fails or takes too long, or may not take as long here.
        """
        text = code.text
        if len(text) > TEXT_MAX:
            raise CommandError(
                b"ERR Error compiling function: user_function:1: chunk has too many lines"
            )
        self._make_room(len(text))
        self._keyspace = keyspace
        self._reads_at_once = keyspace.effects is None
        self._looks = 0
        self._registered = []
        self._loaded = code
        self._load_until = keyspace.usage.clock() + LOAD_SECONDS_MAX
        try:
            problem = self._guarded(self._load_library, text[text.index(b"\n") :])
        finally:
            self._loaded = None
        if problem is not None:
            self.forget(code)
            raise CommandError(problem)
        return self._registered

    def forget(self, code: Code) -> None:
        """Forget the functions of a library."""
        sha = code.sha
        for key in [key for key in self._functions if type(key) is tuple and key[0] == sha]:
            del self._functions[key]

    def _find(self, called: Program, keyspace: Keyspace) -> Any:
        """Return what is not compiled yet, or was forgotten."""
        key = called.key
        if isinstance(key, bytes):
            return self.compile(key)
        if isinstance(called, Function):
            self.load(called.code, keyspace)
        if key not in self._functions:  # the library looks at the version, which has changed
            raise CommandError(b"ERR Function not found")
        return self._functions[key]

    def run(
        self, called: Program, keyspace: Keyspace, caller: Caller, count: int, values: list[bytes]
    ) -> Any:
        """Run a program with `values`, of which `count` are keys; return what the sandbox returns.

        Raises:
            BaseException: it has ended the script, and is not the script's own error.
        """
        function = self._functions.get(called.key) or self._find(called, keyspace)
        self._keyspace = keyspace
        self._caller = caller
        self._reads_at_once = keyspace.effects is None
        self._looks = 0
        self.resp = 2
        if len(values) > PORTION or sum(map(len, values)) > SMALL_BYTES:
            self._runtime.set_max_memory(0)
            for first in range(0, len(values), PORTION):
                self._add(*values[first : first + PORTION])
            values = []
        return self._guarded(self._run, function, count, *values)

    def _guarded(self, run: Any, *arguments: Any) -> Any:
        self._is_running = True
        try:
            return run(*arguments)
        except Exception as error:  # Lua's own: the script's errors are in the result
            self.is_broken = True
            raise CommandError(KILLED if self._must_end else NO_MEMORY) from error
        finally:
            self._is_running = False
            if self._must_end or self.failure is not None:
                self._must_end = False
                failure, self.failure = self.failure, None
                if failure is not None:
                    raise failure

    def words(self, count: int) -> Any:
        """Return an iterator over the words of the last result."""
        first = 1
        while first <= count:
            portion = self._take(first)
            portion = portion if type(portion) is tuple else (portion,)
            yield from portion
            first += len(portion)

    def collect(self) -> bool:
        """Collect garbage for a while; return whether all is collected."""
        return bool(self._collect())

    def memory_bytes(self) -> int:
        """Return how much of its memory is in use."""
        return int(self._runtime.get_memory_used(total=True))

    # --- what the sandbox calls --------------------------------------------------------------

    def _call(self, *values: Any) -> Any:
        for value in values:
            if type(value) is not bytes:
                break
        else:
            if values:
                return self._answer(list(values))
            return False, b"error", NO_ARGUMENT
        texts = [argument(value) for value in values]
        if None in texts:
            return False, b"error", ARGUMENT_TYPES
        return self._answer(texts)

    def _add_arguments(self, *values: Any) -> None:
        self._added += values

    def _call_added(self) -> Any:
        added, self._added = self._added, []
        return self._call(*added)

    def _answer(self, argv: list[Any]) -> Any:
        """Return a command's reply as `redis.lua` expects it; plain values are the fastest."""
        if self._must_end:  # it has been told so since Lua asked last
            return False, b"ended"
        try:
            reply = self._caller.call(argv)
            kind = type(reply)
            if kind is bytes and len(reply) < SMALL_BYTES:
                return reply
            if kind is int and -EXACT_MAX <= reply <= EXACT_MAX:
                return reply
            if reply is OK:
                return True
            if reply is None:
                return False if self.resp == 2 else None
            return self._long_answer(reply)
        except CommandError as error:
            self._caller.count_error(argv)
            return False, b"error", error.text
        except BaseException as error:
            self.failure = error
            return False, b"ended"

    def _long_answer(self, reply: Reply) -> Any:
        reply = self._finished(reply) if isinstance(reply, SteppedReply) else frozen(reply)
        if isinstance(reply, CommandError):  # found while the reply was made
            raise reply
        if type(reply) is bytes and len(reply) >= SMALL_BYTES:
            self._lift(len(reply))
            return False, b"large", reply
        if type(reply) is list and set(map(type, reply)) <= {bytes}:
            size = sum(map(len, reply))
            if len(reply) <= PORTION and size < SMALL_BYTES:
                return False, b"texts", *reply
            self._lift(size)
            self._pending = iter(reply)
            return False, b"many", len(reply)
        words = words_of(reply, self.resp)
        if len(words) > PORTION:
            self._look()  # it may have been told to end on the way
        size = sum([len(word) for word in words if type(word) is bytes])
        if len(words) <= PORTION and size < SMALL_BYTES:
            return False, b"words", *words
        self._lift(size)
        self._pending = iter(words)
        return False, b"many_words"

    def _finished(self, reply: SteppedReply) -> Reply:
        """Run a reply's steps, and let other clients be served in between."""
        result: Reply
        while True:
            try:
                next(reply.steps)
            except StopIteration as end:
                result = end.value
                return result
            self._look()

    def _lift(self, size: int) -> None:
        """Make room for what is handed over next, until Lua calls `restrict`."""
        if self.memory_bytes() + size > MEMORY_MAX:
            raise CommandError(NO_MEMORY)
        self._runtime.set_max_memory(0)

    def _restrict(self) -> None:
        self._runtime.set_max_memory(MEMORY_MAX + ROOM_BYTES, total=True)

    def _more(self) -> tuple[Any, ...]:
        self._look()
        return tuple(islice(self._pending, PORTION))

    def _look(self) -> bool:
        """Pause if other clients must be served; return whether the script has to end."""
        if self._must_end or not self._is_running:
            return self._must_end
        if self._loaded and self._keyspace.usage.clock() > self._load_until:
            self._must_end = True
            return True
        if self._reads_at_once:
            self._looks += 1
            if self._looks <= READ_LOOKS_MAX:
                return False
            self.failure = TakesLong()
            self._must_end = True
            return True
        keyspace = self._keyspace
        db, applying = keyspace.db_index, keyspace.applying
        try:
            self._must_end = preemption.look()
        except BaseException as error:
            self.failure = error
            self._must_end = True
        if keyspace.db_index != db:
            keyspace.select(db)
        keyspace.applying = applying
        return self._must_end

    def _register(
        self, name: bytes, flags: float, description: bytes | None, function: Any
    ) -> None:
        if self._loaded is not None:
            found = Function(self._loaded, name, int(flags), description)
            self._registered.append(found)
            self._functions[found.key] = function

    def _grown(self) -> None:
        self.has_grown = True

    def _set_resp(self, version: int) -> None:
        self.resp = version


@cache
def _own_chunks() -> tuple[bytes, ...]:
    """Return our own Lua files, compiled once: that is the slowest part of a new state."""
    from importlib.resources import files

    from lupa.lua51 import LuaRuntime

    compiled = LuaRuntime(encoding=None, register_builtins=False).eval(
        b"function(text, name) return string.dump(assert(loadstring(text, '=' .. name))) end"
    )
    folder = files("respkv.scripts") / "lua"
    return tuple(
        compiled(folder.joinpath(f"{name}.lua").read_bytes(), name.encode()) for name in _CHUNKS
    )


def _is_known(count: int, name: Any, subcommand: Any) -> bool:
    words = [argument(name) or b"", argument(subcommand) or b""] + [b""] * count
    try:
        find(words[:count])
    except CommandError:
        return False
    return True


def _log(level: float, text: bytes) -> None:
    logger.log(LOG_LEVELS[int(level)], "%s", text.decode(errors="replace"))


def _no_attribute(_: object, name: object, __: bool) -> str:
    raise AttributeError(name)


def _not_compiled(problem: bytes) -> CommandError:
    return CommandError(b"ERR Error compiling script (new function): " + problem)
