"""What users do with scripts, and with the keys that those change."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from respkv.simulation.world import World
from respkv.wire.run import Argv
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.checkers.scripts import EFFECTS, Failure
from tests.simulation.workloads import script_sources as texts

LONG = 300  # per mille: scripts that others interrupt, where chance has it
ROUNDS = (6_000, 25_000)  # of an empty loop: others may go on after some 5,000


@dataclass(slots=True)
class Step:
    """One command: what it does, with which argument; a script with its text or by its name."""

    name: str
    argument: Any
    argv: Argv
    by_name: bool = False

    @property
    def is_script(self) -> bool:
        """Whether a script does it."""
        return self.argv[0].startswith(b"EVAL")

    @property
    def fails_with(self) -> bytes:
        """What the error begins with that is its result; empty if it should not fail."""
        [(_, expected), *_] = EFFECTS[self.name](None, self.argument)
        return expected.text if isinstance(expected, Failure) else b""


@dataclass(slots=True)
class Thing:
    """Keys of one slot, and what happened to them."""

    kind: str
    tag: bytes
    db: int
    history: list[Operation] = field(default_factory=list)
    weight: int = 0
    tokens: int = 0
    written: dict[bytes, bytes] = field(default_factory=dict)  # what a script has made of tokens

    def key(self, name: bytes = b"") -> bytes:
        """Return one of its keys."""
        return b"{%b}%b" % (self.tag, name)

    @property
    def accounts(self) -> list[bytes]:
        """Its keys, if it is a pair of accounts."""
        return [self.key(b"from"), self.key(b"to")]

    def token(self) -> bytes:
        """Return a text that nobody else has."""
        self.tokens += 1
        return b"v%d" % self.tokens


def rounds(world: World) -> bytes:
    """Return how long a script takes between its calls."""
    return b"%d" % (world.between(*ROUNDS) if world.happens(LONG) else 0)


def in_script(argv: Argv, world: World) -> Argv:
    """Return the call of a script that does the same as a command of one key."""
    return texts.eval_of(texts.CALL, [argv[1]], argv[0], *argv[2:], rounds(world))


def reading(thing: Thing, takes: bytes = b"0") -> Step:
    """Return what reads all that counts of it; only a script takes so many rounds."""
    key = thing.key()
    if thing.kind == "accounts":
        argv = texts.eval_of(texts.READ_ACCOUNTS, thing.accounts, takes, command=b"EVAL_RO")
        return Step("read accounts", None, argv)
    if thing.kind == "list":
        return Step("read elements", None, [b"LRANGE", key, b"0", b"-1"])
    return Step("read count" if thing.kind == "counter" else "read", None, [b"GET", key])


def acquiring(lock: Thing, token: bytes) -> Step:
    """Return what takes a lock if nobody has it."""
    return Step("acquire", token, [b"SET", lock.key(), token, b"NX"])


def releasing(lock: Thing, token: bytes) -> Step:
    """Return what lets a lock go if it was taken with this token."""
    return Step("release", token, texts.eval_of(texts.RELEASE, [lock.key()], token))


def _on_counter(counter: Thing, world: World) -> Step:
    key = counter.key()
    dice = world.chance.below(100)
    if dice < 3:
        argv = texts.eval_of(texts.COUNT_MANY, [key], rounds(world))
        return Step("count many", None, argv)
    if dice < 35:
        amount = 1 + dice % 3
        argv = texts.eval_of(texts.COUNT_UP, [key], b"%d" % amount, rounds(world))
        return Step("count up", amount, argv)
    if dice < 60:
        return Step("count on", None, texts.eval_of(texts.COUNT_ON, [key]))
    if dice < 75:
        return Step("increment", None, [b"INCR", key])
    if dice < 85:
        return Step("forget", None, [b"DEL", key])
    return reading(counter)


def _on_accounts(accounts: Thing, world: World) -> Step:
    dice = world.chance.below(100)
    if dice < 25:
        amount = 1 + dice % 2
        return Step("deposit", amount, [b"INCRBY", accounts.accounts[0], b"%d" % amount])
    if dice < 75:
        most = 1 + dice % 3
        argv = texts.eval_of(texts.MOVE, accounts.accounts, b"%d" % most, rounds(world))
        return Step("move", most, argv)
    return reading(accounts, rounds(world))


def _on_value(value: Thing, world: World) -> Step:
    dice = world.chance.below(100)
    if dice >= 65:
        return reading(value)
    token = value.token()
    if dice < 40:
        keys = [value.key(), value.key(b"others")]
        return Step("write", token, texts.eval_of(texts.WRITE, keys, token, rounds(world)))
    argv = texts.eval_of(texts.WRITE_AND_FAIL, [value.key()], token, rounds(world))
    return Step("write and fail", token, argv)


def _on_list(elements: Thing, world: World) -> Step:
    dice = world.chance.below(100)
    if dice < 45:
        token = elements.token()
        argv = texts.eval_of(texts.PUSH, [elements.key()], token, rounds(world))
        return Step("push", token, argv)
    if dice < 90:
        return Step("take", None, texts.eval_of(texts.TAKE, [elements.key()]))
    return reading(elements)


STEPS: dict[str, Callable[[Thing, World], Step]] = {
    "counter": _on_counter,
    "accounts": _on_accounts,
    "value": _on_value,
    "list": _on_list,
}
