"""DEBUG DIGEST and DIGEST-VALUE as Redis computes them, so that both servers can be compared.

As in debug.c of Redis 7.0: SHA-1 throughout; ordered parts are mixed in, unordered ones are
combined by XOR. Our own `state_digest` covers more, the order of unordered types included.
"""

from collections.abc import Callable
from typing import Final

from respkv.keyspace.type_table.base import hashed, mixed
from respkv.keyspace.type_table.table import TYPES
from respkv.keyspace.types.values import Container, Value, type_name

EMPTY: Final = 0


def value_digest(value: Value, has_deadline: bool, digest: int = EMPTY) -> int:
    """Return the digest of a value, mixed into `digest`."""
    declared = TYPES[type_name(value)]
    digest = mixed(digest, declared.object_type.to_bytes(4, "big"))
    digest = declared.digest(digest, value.unpacked() if isinstance(value, Container) else value)
    if has_deadline:
        digest ^= hashed(b"!!expire!!")
    return digest


def dataset_digest(
    databases: int, keys_of: Callable[[int], list[tuple[bytes, Value, bool]]]
) -> int:
    """Return the digest of all databases; `keys_of(db)` lists (key, value, whether it expires)."""
    total = EMPTY
    for db in range(databases):
        found = keys_of(db)
        if found:
            total = mixed(total, db.to_bytes(4, "big"))
            for key, value, has_deadline in found:
                total ^= hashed(
                    value_digest(value, has_deadline, mixed(EMPTY, key)).to_bytes(20, "big")
                )
    return total


def shown(digest: int) -> str:
    """Return a digest as 40 hexadecimal digits, as DEBUG DIGEST replies."""
    return f"{digest:040x}"
