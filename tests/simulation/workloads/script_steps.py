"""The commands of the script workload, on counters, accounts, values, lists and locks."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from respkv.data.wire.run import Argv
from respkv.testing.simulation.world import World
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.checkers.scripts import EFFECTS, Failure
from tests.simulation.workloads import script_sources as sources

LONG = 300  # per mille: scripts that run long enough to be suspended
ROUNDS = (6_000, 25_000)  # iterations of an empty loop; a script may yield after about 5,000


@dataclass(slots=True)
class Step:
    """One command: its effect's name and argument, and whether it is sent as EVALSHA."""

    name: str
    argument: Any
    argv: Argv
    by_name: bool = False

    @property
    def is_script(self) -> bool:
        """Whether the command runs a script."""
        return self.argv[0].startswith(b"EVAL")

    @property
    def fails_with(self) -> bytes:
        """The prefix of the expected error, or empty if the command should succeed."""
        [(_, expected), *_] = EFFECTS[self.name](None, self.argument)
        return expected.text if isinstance(expected, Failure) else b""


@dataclass(slots=True)
class ScriptObject:
    """The keys of one slot that make up a lock, counter or other object, and their history."""

    kind: str
    tag: bytes
    db: int
    history: list[Operation] = field(default_factory=list)
    weight: int = 0
    tokens: int = 0
    written: dict[bytes, bytes] = field(default_factory=dict)  # token → the value made from it

    def key(self, name: bytes = b"") -> bytes:
        """Return one of the object's keys."""
        return b"{%b}%b" % (self.tag, name)

    @property
    def accounts(self) -> list[bytes]:
        """The two keys of a pair of accounts."""
        return [self.key(b"from"), self.key(b"to")]

    def token(self) -> bytes:
        """Return a token that is unique for this object."""
        self.tokens += 1
        return b"v%d" % self.tokens


def rounds(world: World) -> bytes:
    """Return the number of busy-loop iterations between a script's calls."""
    return b"%d" % (world.between(*ROUNDS) if world.happens(LONG) else 0)


def in_script(argv: Argv, world: World) -> Argv:
    """Wrap a single-key command in a script."""
    return sources.eval_of(sources.CALL, [argv[1]], argv[0], *argv[2:], rounds(world))


def reading(target: ScriptObject, iterations: bytes = b"0") -> Step:
    """Return a step that reads the object's state; `iterations` applies only to a script."""
    key = target.key()
    if target.kind == "accounts":
        argv = sources.eval_of(
            sources.READ_ACCOUNTS, target.accounts, iterations, command=b"EVAL_RO"
        )
        return Step("read accounts", None, argv)
    if target.kind == "list":
        return Step("read elements", None, [b"LRANGE", key, b"0", b"-1"])
    return Step("read count" if target.kind == "counter" else "read", None, [b"GET", key])


def acquiring(lock: ScriptObject, token: bytes) -> Step:
    """Return a step that acquires a lock if it is free."""
    return Step("acquire", token, [b"SET", lock.key(), token, b"NX"])


def releasing(lock: ScriptObject, token: bytes) -> Step:
    """Return a step that releases a lock if it was acquired with this token."""
    return Step("release", token, sources.eval_of(sources.RELEASE, [lock.key()], token))


def _on_counter(counter: ScriptObject, world: World) -> Step:
    key = counter.key()
    roll = world.rng.below(100)
    if roll < 3:
        argv = sources.eval_of(sources.COUNT_MANY, [key], rounds(world))
        return Step("count many", None, argv)
    if roll < 35:
        amount = 1 + roll % 3
        argv = sources.eval_of(sources.COUNT_UP, [key], b"%d" % amount, rounds(world))
        return Step("count up", amount, argv)
    if roll < 60:
        return Step("count on", None, sources.eval_of(sources.COUNT_ON, [key]))
    if roll < 75:
        return Step("increment", None, [b"INCR", key])
    if roll < 85:
        return Step("forget", None, [b"DEL", key])
    return reading(counter)


def _on_accounts(accounts: ScriptObject, world: World) -> Step:
    roll = world.rng.below(100)
    if roll < 25:
        amount = 1 + roll % 2
        return Step("deposit", amount, [b"INCRBY", accounts.accounts[0], b"%d" % amount])
    if roll < 75:
        most = 1 + roll % 3
        argv = sources.eval_of(sources.MOVE, accounts.accounts, b"%d" % most, rounds(world))
        return Step("move", most, argv)
    return reading(accounts, rounds(world))


def _on_value(value: ScriptObject, world: World) -> Step:
    roll = world.rng.below(100)
    if roll >= 65:
        return reading(value)
    token = value.token()
    if roll < 40:
        keys = [value.key(), value.key(b"others")]
        return Step("write", token, sources.eval_of(sources.WRITE, keys, token, rounds(world)))
    argv = sources.eval_of(sources.WRITE_AND_FAIL, [value.key()], token, rounds(world))
    return Step("write and fail", token, argv)


def _on_list(elements: ScriptObject, world: World) -> Step:
    roll = world.rng.below(100)
    if roll < 45:
        token = elements.token()
        argv = sources.eval_of(sources.PUSH, [elements.key()], token, rounds(world))
        return Step("push", token, argv)
    if roll < 90:
        return Step("take", None, sources.eval_of(sources.TAKE, [elements.key()]))
    return reading(elements)


STEPS: dict[str, Callable[[ScriptObject, World], Step]] = {
    "counter": _on_counter,
    "accounts": _on_accounts,
    "value": _on_value,
    "list": _on_list,
}
