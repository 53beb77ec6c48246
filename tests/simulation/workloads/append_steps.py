"""List-append transactions as commands: each step appends a unique token to a key or reads it."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

UNKNOWN = 1 << 62  # completion time of a transaction that may run at any time, or never

APPEND = "append"
READ = "read"

KEYS_PER_SLOT = 3
END_OF_TOKEN = b";"

Token = bytes


@dataclass(slots=True)
class Step:
    """One command of a transaction; `value` is the result of a read, or None if unknown."""

    kind: str
    key: bytes
    token: Token = b""
    value: list[Token] | None = None


@dataclass(slots=True)
class Transaction:
    """Steps that take effect atomically; a `refused` transaction has certainly not run."""

    steps: list[Step]
    invoked: int = 0
    completed: int = UNKNOWN
    refused: bool = False
    is_pipeline: bool = False  # sent without MULTI

    @property
    def known(self) -> bool:
        """Whether the client saw results."""
        return self.completed != UNKNOWN

    def appended(self, key: bytes) -> list[Token]:
        """Return the tokens that the transaction appends to a key."""
        return [step.token for step in self.steps if step.kind == APPEND and step.key == key]

    def reads(self) -> Iterator[tuple[Step, list[Token]]]:
        """Yield each read, with the tokens that the transaction appended to its key earlier."""
        own: dict[bytes, list[Token]] = {}
        for step in self.steps:
            if step.kind == APPEND:
                own.setdefault(step.key, []).append(step.token)
            else:
                yield step, own.get(step.key, [])[:]


def key_of(slot: bytes, number: int) -> bytes:
    """Return one of a slot's keys; `slot` is its hash tag."""
    return b"{%b}%d" % (slot, number)


def command_of(step: Step) -> list[bytes]:
    """Return the command for a step."""
    if step.kind == APPEND:
        return [b"APPEND", step.key, step.token + END_OF_TOKEN]
    return [b"GET", step.key]


def tokens_of(value: bytes | bytearray | None) -> list[Token]:
    """Return the tokens that a value is made of."""
    return bytes(value or b"").split(END_OF_TOKEN)[:-1]


def reads_of(slot: bytes) -> list[Step]:
    """Return a read of each of the slot's keys."""
    return [Step(READ, key_of(slot, number)) for number in range(KEYS_PER_SLOT)]


def record_replies(transaction: Transaction, replies: list[Any], completed: int) -> None:
    """Record the completion time and the values that the client read."""
    transaction.completed = completed
    for step, reply in zip(transaction.steps, replies, strict=False):
        if step.kind == READ:
            step.value = tokens_of(reply)
