"""The declaration of EXEC, and its conditions, which every replica decides for itself."""

from typing import Final

from respkv.base.errors import CommandError, Discarded, WrongType
from respkv.base.semantics import VALKEY_9_2_SEMANTICS
from respkv.data.commands.common.conditions import satisfies
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.sizes.rules import LITTLE
from respkv.data.commands.table import (
    CONNECTION,
    LOADING,
    NO_MANDATORY_KEYS,
    NOSCRIPT,
    SKIP_SLOWLOG,
    STALE,
    Argv,
    command,
)
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.values import Container
from respkv.data.storage.damage import DERIVED
from respkv.data.wire.reply import NULL_ARRAY, Reply

_WORDS: Final = {b"IFEQ": 3, b"IFNE": 3, b"NX": 2, b"XX": 2}  # of each condition


def condition_positions(argv: Argv) -> list[int]:
    """Return the positions of the keys in a call of EXEC; none if a condition is malformed."""
    positions: list[int] = []
    at = 1
    while at < len(argv) and (words := _WORDS.get(argv[at].upper())):
        positions.append(at + 1)
        at += words
    return positions if at == len(argv) else []


def condition_keys(argv: Argv) -> list[bytes]:
    """Return the keys in a call of EXEC."""
    return [argv[at] for at in condition_positions(argv)]


@command(arity=-1, flags=CONNECTION | NOSCRIPT | LOADING | STALE | SKIP_SLOWLOG | NO_MANDATORY_KEYS,
         specs=(KeySpec("RO access", (0, 0, 0), unknown=True, finder=condition_positions),),
         group="transactions", since=VALKEY_9_2_SEMANTICS, former_arity=1, size=LITTLE)  # fmt: skip
def exec_(session: object, argv: Argv) -> Reply:
    """Declare EXEC; the connection runs the transaction itself."""
    raise CommandError(b"ERR EXEC without MULTI")


def failed_condition(keyspace: Keyspace, argv: Argv) -> Reply:
    """Return the reply to an EXEC with conditions if it must not run, and otherwise None.

    As in Valkey, the first condition that fails decides, and no key counts as accessed.

    Raises:
        RecordLost: the answer depends on a lost value.
        LogTimeBehind: not applying, and a key has expired only by the leader's clock.
    """
    positions = condition_positions(argv)
    if not positions:
        return Discarded(b"invalid check condition syntax")
    for at in positions:
        name, key = argv[at - 1].upper(), argv[at]
        compares, exists = name.startswith(b"IF"), keyspace.exists_or_lost(key)
        loss = keyspace.database.loss_of(key) if exists else None
        if loss is not None and (compares or loss.damage.why == DERIVED):
            raise loss
        if compares:
            value = keyspace.database.peek(key) if exists else None
            if isinstance(value, Container):
                return Discarded(WrongType.default_text)
            holds = satisfies(value, name, argv[at + 1])
        else:
            holds = exists == (name == b"XX")
        if not holds:
            return NULL_ARRAY
    return None
