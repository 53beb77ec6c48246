"""DEBUG DIGEST and DIGEST-VALUE as Redis computes them, so that both servers can be compared.

As in Redis: SHA-1 throughout; ordered parts are mixed in, unordered ones are
combined by XOR. Our own `state_digest` covers more, the order of unordered types included.
"""

from functools import partial
from typing import Final

from respkv.base.steps import Steps
from respkv.data.keyspace.key_walk import KeyWalk
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.type_table.base import hashed, mixed
from respkv.data.keyspace.type_table.table import TYPES
from respkv.data.keyspace.types.values import Container, Value, type_name

EMPTY: Final = 0


def value_digest(value: Value, has_deadline: bool, digest: int = EMPTY) -> int:
    """Return the digest of a value, mixed into `digest`."""
    declared = TYPES[type_name(value)]
    digest = mixed(digest, declared.object_type.to_bytes(4, "big"))
    whole = value.unpacked() if isinstance(value, Container) else value
    digest = declared.digest(digest, whole)
    if has_deadline:
        digest ^= hashed(b"!!expire!!")
    return digest


def _add_key(totals: dict[int, int], db: int, key: bytes, value: Value, has_deadline: bool) -> bool:
    digest = value_digest(value, has_deadline, mixed(EMPTY, key))
    totals[db] = totals.get(db, EMPTY) ^ hashed(digest.to_bytes(20, "big"))
    return False


def dataset_digest(keyspaces: list[Keyspace], expired_before_ms: int = 0) -> Steps[str]:
    """Return steps that digest the keys which exist now, each with its value at that step."""
    totals: dict[int, int] = {}  # by database number
    new_walk = partial(KeyWalk, expired_before_ms=expired_before_ms, needs_values=True)
    walks = [
        new_walk(keyspace, db, inspect=partial(_add_key, totals, db))
        for keyspace in keyspaces
        for db, database in keyspace.databases.items()
        if database.size()
    ]
    return _digesting(walks, totals)


def _digesting(walks: list[KeyWalk], totals: dict[int, int]) -> Steps[str]:
    for walk in walks:
        while walk.has_more():
            yield from walk.step()
    total = EMPTY
    for db, digest in sorted(totals.items()):
        total = mixed(total, db.to_bytes(4, "big")) ^ digest
    return shown(total)


def shown(digest: int) -> str:
    """Return a digest as 40 hexadecimal digits, as DEBUG DIGEST replies."""
    return f"{digest:040x}"
