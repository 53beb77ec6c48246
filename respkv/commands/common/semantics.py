"""The semantics versions at which data commands changed; see "Semantics" in replica/DESIGN.md.

Entries of an older version must replay with the old behaviour, or replicas would diverge.
"""

from typing import Final

# Removing a large part of a set or sorted set rebuilds the rest, instead of removing members one by
# one. The two methods leave the remaining members in a different internal order.
BULK_REMOVAL_SEMANTICS: Final = 2
# A lexicographic range over members with different scores is resolved by a linear scan.
LEX_SCAN_SEMANTICS: Final = 4
