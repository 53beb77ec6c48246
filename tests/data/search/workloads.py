"""What the clients of the simulator's search workload send, and how they check the replies."""

from collections.abc import Callable
from functools import partial
from itertools import count
from random import Random
from typing import Any

from respkv.base.errors import CommandError
from respkv.data.scripts.lua_state import KILLED
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import World
from tests.data.search.model.changes import KINDS, encoded, random_change, random_document
from tests.data.search.model.documents import KEYS, random_definition
from tests.data.search.model.searches import NO_INDEX, Search, random_search
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.workloads.clients import SimulatedClient
from tests.simulation.workloads.keys import Call

NO_EXTRA = "ERR this node lacks the extra"
_REFUSALS = (NO_EXTRA, "TRYAGAIN this node is still indexing", "ERR this node is still indexing")
COUNTER = "counter"  # a hash, and its index
_CREATE_COUNTER = f"FT.CREATE {COUNTER} PREFIX 1 {COUNTER} SCHEMA n NUMERIC".split()
_CREATIONS = "creations"  # a key that lets WATCH notice FT.CREATE
WATCHED = encoded([_CREATIONS, *KEYS])
_IN_SCRIPT = ["EVAL", "return redis.pcall(unpack(ARGV))", 0]
# Both keep the counter and its index.
_SAVE_COUNTER = f"COPY {COUNTER} {COUNTER} DB 1 REPLACE".split()
_SWAP = [_SAVE_COUNTER, ["SWAPDB", 0, 1]]
_FLUSH = [_SAVE_COUNTER, ["FLUSHDB"], ["SWAPDB", 0, 1], _CREATE_COUNTER]


def call_of(
    commands: list[list[Any]], done: Callable[[Any], object] = id, db: int = 0, fails_with: str = ""
) -> Call:
    """Return one command, or a transaction of several. `done` gets the reply."""

    def submit(connection: SimulatedConnection) -> None:
        if commands[0][0] == "WATCH":
            connection.watch(db, *encoded(commands[0][1:]))
        elif len(commands) == 1:
            connection.command(db, *encoded(commands[0]))
        else:
            connection.transaction(db, list(map(encoded, commands)))

    call = Call("search", b"", None, submit, lambda _, operation: done(_plain(operation.result)))
    call.fails_with = fails_with.encode()
    return call


def _plain(reply: Any) -> Any:
    return Exception(reply.text.decode()) if isinstance(reply, CommandError) else reply


def _creation(rng: Random, kind: str, replaces: bool) -> list[list[Any]]:
    return [["FT.DROPINDEX", kind]] * replaces + [
        ["INCR", _CREATIONS],
        random_definition(rng, kind),
    ]


class Changes:
    """Changes documents and definitions, and ignores the outcome."""

    def __init__(self, rng: Random, may_flush: bool) -> None:
        self._rng = rng
        self._may_flush = may_flush  # otherwise other workloads have keys too
        self._tickets = count(1)

    def burst(self, client: SimulatedClient) -> list[Call]:
        return [self._next() for _ in range(self._rng.randint(1, 5))]

    def create(self, kind: str) -> Call:
        return call_of(_creation(self._rng, kind, replaces=False))

    def _next(self) -> Call:
        rng = self._rng
        roll, kind, db = rng.randrange(200), rng.choice(KINDS), int(rng.random() < 0.15)
        once = ["RESPKV.ONCE", "changes", next(self._tickets)]
        wrapper = rng.choice(([], [], [], _IN_SCRIPT, once))
        if roll < 2 and self._may_flush:
            return call_of(rng.choice((_SWAP, _SWAP, _FLUSH)))
        if roll < 4:
            return call_of([[*wrapper, "FT.DROPINDEX", kind, *["DD"] * (roll % 2)]])
        if roll < 16:
            return self.create(kind)
        if roll < 19:
            return call_of([["FT.ALTER", kind, "SCHEMA", "ADD", f"$.new{rng.randrange(9)}", "TAG"]])
        if roll < 45:
            return call_of([random_change(rng) for _ in range(3)], db=db)
        return call_of([wrapper + random_change(rng)], db=db)


class Scans:
    """Compares searches with full scans of the same state."""

    def __init__(self, world: World, rng: Random) -> None:
        self._world = world
        self._rng = rng

    def burst(self, client: SimulatedClient) -> list[Call]:
        rng = self._rng
        kind, roll = rng.choice(KINDS), rng.random()
        if rng.random() < 0.25:
            calls = self.between_scans(kind, "searches between equal scans")
        else:
            calls = [self._in_transaction(kind)]
        if roll < 0.05:  # the search meets a build
            return [call_of(_creation(rng, kind, replaces=True)), *calls]
        if roll < 0.35:  # it comes just after the deadline of an indexed document
            key, ttl_ms = rng.choice(KEYS), rng.randint(2, 40)
            of_fields = ["HPEXPIRE", key, ttl_ms, "FIELDS", 3, "title", "color", "n"]
            expire = of_fields if kind == "HASH" and roll < 0.25 else ["PEXPIRE", key, ttl_ms]
            write = call_of([["DEL", key], random_document(rng, kind, key), expire])
            calls[0].after_ms = ttl_ms
            return [write, self._in_transaction(kind), *calls]
        return calls

    def _in_transaction(self, kind: str) -> Call:
        rng = self._rng
        search = random_search(rng, kind)
        changes = [random_change(rng) for _ in range(rng.choice((0, 0, 0, 2)))]
        if rng.random() < 0.03:
            changes += _creation(rng, kind, replaces=True)
        is_in_script = rng.random() < 0.15
        argv = _IN_SCRIPT * is_in_script + search.argv

        def done(replies: Any) -> None:
            if isinstance(replies, list):
                reply, *scanned = replies[len(changes) :]
                if not (is_in_script and self._was_killed(reply)):
                    self._compare(search, reply, scanned, "searches in transactions")

        return call_of([*changes, argv, *search.scan], done)

    def _was_killed(self, reply: Any) -> bool:
        """Return whether the reply is the error of a SCRIPT KILL that the simulator has sent."""
        has_killed = self._world.counts.get("scripts killed", 0) > 0
        return has_killed and str(reply).startswith(KILLED.decode())

    def between_scans(self, kind: str, counter: str) -> list[Call]:
        """Send a search by itself. WATCH rules out writes around it, and equal scans expiry."""
        search = random_search(self._rng, kind)
        replies: list[Any] = []

        def done(scanned: Any) -> None:
            is_complete = isinstance(scanned, list) and len(replies) == len(scanned) + 2
            if is_complete and list(map(str, replies[1:-1])) == list(map(str, scanned)):
                self._compare(search, replies[-1], scanned, counter)

        return [
            call_of([["WATCH", *WATCHED]], replies.append),
            *[call_of([read], replies.append, fails_with="WRONGTYPE") for read in search.scan],
            call_of([search.argv], replies.append, fails_with=NO_INDEX),
            call_of(search.scan, done),
        ]

    def _compare(self, search: Search, reply: Any, scanned: list[Any], counter: str) -> None:
        if isinstance(reply, Exception) and str(reply).startswith(_REFUSALS):
            self._world.count("searches refused")
        else:
            self._world.count("documents found", search.check(reply, scanned))
            self._world.count(counter, isinstance(reply, list))


class Counter:
    """Increments a document, and searches for at least the highest value that any client has seen.

    Each increment also stores a unique token. If a search has shown an uncommitted increment,
    that value later appears with another token.
    """

    def __init__(self, world: World, rng: Random) -> None:
        self._world = world
        self._rng = rng
        self._highest = 0
        self._tokens: dict[int, bytes] = {}

    def burst(self, client: SimulatedClient) -> list[Call]:
        return [self._next() for _ in range(self._rng.randint(1, 2))]

    def _next(self) -> Call:
        if self._highest and self._rng.random() < 0.6:
            argv = ["FT.SEARCH", COUNTER, f"@n:[{self._highest} +inf]", "RETURN", 2, "n", "token"]
            return call_of([argv], partial(self._found, self._highest), fails_with=NO_INDEX)
        token = b"%d" % self._rng.getrandbits(60)
        commands = [["HINCRBY", COUNTER, "n", 1], ["HSET", COUNTER, "token", token]]
        if not self._highest:
            commands.append(_CREATE_COUNTER)
        elif self._rng.random() < 0.5:  # makes the leader run it before it is committed
            commands.append([*_IN_SCRIPT, "PING"])
        return call_of(commands, lambda replies: self._seen(replies[0], token))

    def _found(self, lowest: int, reply: Any) -> None:
        if not isinstance(reply, list) or reply[0] != 1 or int(reply[2][1]) < lowest:
            raise Violation(f"a search misses the acknowledged increment {lowest}: {reply}")
        self._world.count("searches for the last write")
        self._seen(int(reply[2][1]), reply[2][3])

    def _seen(self, value: int, token: bytes) -> None:
        self._highest = max(self._highest, value)
        if self._tokens.setdefault(value, token) != token:
            raise Violation(f"an uncommitted increment to {value} was visible")
