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

    Released logs hold calls that failed because of such an option, and they must fail on replay
    too. Call this exactly where the old error arose, since a lookup before it may remove an expired
    key. If it returns False, raise that old error: a script in a log of 0.1.0 may store its text.

    Raises:
        NeedsUpgrade: the option is not enabled yet.
    """
    if keyspace.limits.in_legacy_script:
        return False
    # A read goes by the cluster's number: the last entry of a quiet partition may be much older.
    semantics = keyspace.semantics if keyspace.applying else keyspace.limits.semantics
    if semantics < NEWER_COMMANDS_SEMANTICS:
        raise NeedsUpgrade
    return True
