"""The semantics versions at which data commands changed; see "Semantics" in replica/DESIGN.md.

Entries of an older version must replay with the old behaviour, or replicas would diverge.
"""

from typing import Final

from respkv.errors import NeedsUpgrade
from respkv.keyspace.keyspace import Keyspace

# Removing a large part of a set or sorted set rebuilds the rest, instead of removing members one by
# one. The two methods leave the remaining members in a different internal order.
BULK_REMOVAL_SEMANTICS: Final = 2
# A lexicographic range over members with different scores is resolved by a linear scan.
LEX_SCAN_SEMANTICS: Final = 4
# The commands and options that Redis and Valkey added after Redis 7.0.
NEWER_COMMANDS_SEMANTICS: Final = 5


def accepts_newer_option(keyspace: Keyspace) -> bool:
    """Return whether a handler may act on an option that Redis 7.0 does not have.

    Released logs hold calls that failed because of such an option. They must fail on replay too.

    Raises:
        NeedsUpgrade: the option is not enabled yet.
    """
    if keyspace.applying and keyspace.semantics < NEWER_COMMANDS_SEMANTICS:
        raise NeedsUpgrade
    return True
