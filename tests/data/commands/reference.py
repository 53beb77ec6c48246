"""Targets of the differential tests: Valkey and Redis, a respkv server, and in-process handlers."""

import contextlib
import os
import re
import shlex
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from respkv.base.entry import Entry
from respkv.base.errors import CommandError, NeedsUpgrade, ScriptTooSlow
from respkv.base.semantics import SEMANTICS
from respkv.data.commands.table import READONLY, SPECULATIVE, WRITE, Command, resolve
from respkv.data.keyspace.context import IN_TRANSACTION, READING, WRITING, Effects
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.lru_lfu import AccessTracker
from respkv.data.keyspace.snapshots.state import dump_state, load_state, state_digest_chunks
from respkv.data.scripts.preemption import Task
from respkv.data.wire.reply import Reply, encode
from respkv.data.wire.run import encode_command
from respkv.replication.replica.execution.replay import apply_entry
from tests.data.storage.stored_keyspace import StoredKeyspace
from tests.harness.client import BytesClient
from tests.harness.ports import listening_port
from tests.harness.process import Process, ServerProcess
from tests.harness.reference_programs import peer_server

Argv = list[bytes]
HAS_NO_CACHE = os.environ.get("RESPKV_CACHE_MEMORY") == "0"  # the servers read it too
PAGE_LIMITS = (0, 64)  # without a cache, every collection is paged too

# The reference servers, by the names of their fixtures.
BOTH, VALKEY, REDIS_8 = "reference", "valkey", "redis_8"


class Server:
    """A server process on a Unix socket, with one connection per protocol version."""

    def __init__(self, path: Path | int) -> None:
        self._path = path
        self._connections = {2: self.connect(), 3: self.connect(resp=3)}

    def connect(self, resp: int = 2) -> BytesClient:
        """Return a new connection, which the caller must close."""
        connection = BytesClient(self._path)
        if resp == 3:
            connection.call([b"HELLO", b"3"])
        return connection

    def call(self, argv: Argv, resp: int = 2) -> bytes:
        """Return the bytes of the reply."""
        return self._connections[resp].call(argv)

    def call_all(self, argvs: list[Argv]) -> list[bytes]:
        """Send the commands as one pipeline and return their replies."""
        return self._connections[2].pipeline(*argvs)

    @property
    def servers(self) -> list[Server]:
        """The servers whose replies count as this one's."""
        return [self]

    def replies(self, argv: Argv, resp: int = 2) -> list[bytes]:
        """Return the reply of each of `servers`."""
        return [server.call(argv, resp) for server in self.servers]

    def clear(self) -> None:
        """Flush all databases and select database 0."""
        for connection in self._connections.values():
            connection.call([b"FLUSHALL"])
            connection.call([b"SELECT", b"0"])

    def close(self) -> None:
        """Close the connections; subclasses also stop the process."""
        for connection in self._connections.values():
            connection.close()


class Reference(Server):
    """A process of valkey-server 9.1, or of redis-server 8.8."""

    def __init__(self, directory: Path, *options: str, port: int = 0, kind: str = VALKEY) -> None:
        program = peer_server(kind.replace("_", "-"))
        path = directory / "redis.sock"
        self.port = port
        self._process = Process().spawn(
            [program, "--port", str(port), "--unixsocket", str(path)]
            + ["--dir", str(directory), "--save", "", "--appendonly", "no"]
            + ["--enable-debug-command", "local", *options],
            stdout=subprocess.PIPE,
        )
        for line in self._process.process.stdout:
            if b"Ready to accept connections unix" in line:
                break
        else:
            raise RuntimeError(f"{program} did not start")
        super().__init__(path)

    def kill(self) -> None:
        """Kill the process with SIGKILL."""
        self._process.kill()

    def close(self) -> None:
        """Stop the process."""
        super().close()
        self._process.close()


class BothReferences(Server):
    """Valkey and Redis in lockstep. Where they differ, respkv may have the reply of either.

    Every call goes to both, and returns Valkey's reply. Further connections are Valkey's.
    """

    def __init__(self, valkey: Reference, redis: Reference) -> None:
        self._servers = [valkey, redis]
        self.connect = valkey.connect

    @property
    def servers(self) -> list[Server]:
        return self._servers

    def call(self, argv: Argv, resp: int = 2) -> bytes:
        return self.replies(argv, resp)[0]

    def call_all(self, argvs: list[Argv]) -> list[bytes]:
        valkeys, _ = [server.call_all(argvs) for server in self._servers]
        return valkeys

    def clear(self) -> None:
        for server in self._servers:
            server.clear()


class ClusterReference(Reference):
    """A reference server in cluster mode, by default Redis; no slots are assigned to it."""

    def __init__(self, directory: Path, *options: str, kind: str = REDIS_8) -> None:
        self.bus_port = listening_port()
        cluster = ("--cluster-enabled", "yes", "--cluster-port", str(self.bus_port))
        super().__init__(directory, *cluster, *options, port=listening_port(), kind=kind)


class Served(Server):
    """A `respkv server` process, which covers the full path from the socket through the log."""

    def __init__(
        self, directory: Path, *options: str, program: tuple[str, ...] = ("respkv", "server")
    ) -> None:
        path = directory / "respkv.sock"
        has_pages = HAS_NO_CACHE and program[0] == "respkv"
        options = ("--enable-debug-command", "yes", *options) if has_pages else options
        self._process = ServerProcess(
            directory / "data", "--unixsocket", str(path), *options, program=program
        )
        self._process.start()
        self.port = self._process.port
        super().__init__(path)
        if has_pages:
            assert self._process.ask(b"DEBUG PAGE-LIMITS %d %d" % PAGE_LIMITS) == b"+OK\r\n"

    def reconnect(self, port: int) -> None:
        """Reach the server through this port from now on."""
        super().close()
        super().__init__(port)

    def close(self) -> None:
        """Stop the process."""
        super().close()
        self._process.close()


class EffectRecorder(Effects):
    """Records a script's writes as the commands that a follower would apply."""

    growth_refusal = b""

    def __init__(self, keyspace: Keyspace, db: int) -> None:
        self.commands: list[Argv] = []
        self._keyspace = keyspace
        self._db = db

    def add(self, db: int, argv: Argv) -> None:
        """Record a command, preceded by a SELECT if the database has changed."""
        if db != self._db:
            self.commands.append([b"SELECT", b"%d" % db])
            self._keyspace.context.position += (
                1  # the SELECT occupies a position on the follower too
            )
            self._db = db
        self.commands.append(argv)


class Ours:
    """A keyspace whose handlers are called as a replica calls them: writes while applying an entry.

    A second keyspace replays the log like a follower with different options, which must not affect
    replicated state. With `proves=False` these checks are skipped, and calls are many times faster.
    """

    semantics = SEMANTICS

    def __init__(self, proves: bool = True) -> None:
        self.keyspace = (
            StoredKeyspace(page_limits=PAGE_LIMITS).keyspace if HAS_NO_CACHE else Keyspace()
        )
        self._proves = proves
        self.is_followed = proves
        self._follower = _with_other_options(Keyspace())
        self._db = 0
        self._index = 0
        self._now_ms = 0

    def call(self, argv: Argv, resp: int = 2) -> bytes:
        """Return the encoded reply, and check that a failed command changed nothing."""
        keyspace = self.keyspace
        try:
            if argv[0].upper() == b"SELECT":
                self._db = int(argv[1])
                return encode("OK", resp)
            command = resolve(argv)
            if command.needs_upgrade(len(argv), self.semantics):
                raise NeedsUpgrade
        except CommandError as error:
            return encode(error, resp)
        self._begin()
        if command.flags & SPECULATIVE:
            return encode(self._run_script(command, argv), resp)
        outer = keyspace.context.enter(IN_TRANSACTION)  # there is no client to block
        keyspace.context.enter(WRITING if command.flags & WRITE else READING)
        before = _state(keyspace) if self._proves and keyspace.size() < 100 else []
        expired = keyspace.local.stats.expired
        try:
            reply = command.handler(keyspace, argv)
        except CommandError as error:
            if (
                before and keyspace.local.stats.expired == expired
            ):  # looking up an expired key removes it
                assert _state(keyspace) == before, f"{argv} failed and changed the keyspace"
            reply = error
        assert keyspace.db_index == self._db, f"{argv} left another database selected"
        keyspace.context.leave(outer)
        if command.flags & WRITE:
            self._replicate(argv)
        return encode(reply, resp)

    def call_for(self, argv: Argv, time_checks: int) -> bytes:
        """Like `call`, but kill a script after it has checked the time `time_checks` times."""
        left = iter(range(time_checks))
        return self.call_while(argv, lambda: next(left, None) is None)

    def call_while(self, argv: Argv, is_time_up: Callable[[], bool]) -> bytes:
        """Like `call`, but kill a script as soon as `is_time_up` returns true."""
        run = Task(lambda: self.call(argv), is_time_up)
        while not run.resume():
            run.must_abort = True
        return run.result

    def check_replicas(self) -> None:
        """Check that the leader, the follower and a snapshot of the follower have equal states."""
        state = _state(self.keyspace)
        self._follower.begin_entry(1, self._index, self.keyspace.now_ms)
        assert _state(self._follower) == state
        self._follower = _with_other_options(load_state(list(dump_state(self._follower))))
        assert _state(self._follower) == state

    def _run_script(self, command: Command, argv: Argv) -> Reply:
        """Run a script as a leader does: once, replicating its effects to the follower."""
        keyspace = self.keyspace
        outer = keyspace.context.enter(IN_TRANSACTION)
        effects = EffectRecorder(keyspace, self._db)
        try:
            if command.flags & READONLY:
                with contextlib.suppress(ScriptTooSlow):
                    return command.handler(keyspace, argv)
            keyspace.context.effects = effects
            return command.handler(keyspace, argv)
        except CommandError as error:
            return error
        finally:
            keyspace.context.effects = None
            assert keyspace.db_index == self._db, f"{argv} left another database selected"
            assert not keyspace.context.applying
            keyspace.context.leave(outer)
            if effects.commands:
                self._replicate(*effects.commands)

    def _replicate(self, *commands: Argv) -> None:
        if not self.is_followed:
            return
        lines = [[b"MULTI"], [b"SELECT", b"%d" % self._db], *commands, [b"EXEC"]]
        payload = b"".join(map(encode_command, lines))
        now_ms = self.keyspace.now_ms
        self.follow(
            Entry(1, self._index, now_ms, payload, semantics=self.keyspace.context.semantics)
        )

    def follow(self, entry: Entry) -> None:
        """Apply an entry on the follower."""
        apply_entry(self._follower, entry)

    def set_log_time(self, now_ms: int) -> None:
        """Fix the log time of all later entries."""
        self._now_ms = now_ms

    def _begin(self) -> None:
        self._index += 1
        now_ms = self._now_ms or int(time.time() * 1000)
        self.keyspace.begin_entry(1, self._index, now_ms, self.semantics)
        self.keyspace.node.semantics = self.semantics
        self.keyspace.context.position = 1  # as on the follower, whose entry begins with a SELECT
        self.keyspace.select(self._db)
        self.keyspace.trim_cache()


def _state(keyspace: Keyspace) -> list[bytes]:
    """Return all that the digest covers: comparing it is much faster than hashing it."""
    return list(state_digest_chunks(keyspace))


def _with_other_options(keyspace: Keyspace) -> Keyspace:
    keyspace.node.configure(lambda _: 0)
    keyspace.track_accesses(AccessTracker(counts=True, log_factor=0, decay_minutes=0, since_ms=0))
    return keyspace


_NEEDS_SHLEX = re.compile(r"""['"\\\v\f]""")


def split(line: str) -> Argv:
    r"""Split a line in shell quoting into arguments; \xNN is a byte."""
    if not _NEEDS_SHLEX.search(line):  # shlex reads one character at a time
        return line.encode("latin-1").split()
    return [
        part.encode("latin-1").decode("unicode_escape").encode("latin-1")
        for part in shlex.split(line.replace("\\x", "\\\\x"))
    ]
