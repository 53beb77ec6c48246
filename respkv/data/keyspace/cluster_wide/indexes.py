"""The definitions of search indexes, as replicated state. Each node builds the indexes themselves.

A packed definition is a u32 count followed by that many length-prefixed strings: the arguments of
FT.CREATE. They are not parsed here, so replay does not depend on the package `search`.
"""

from respkv.data.keyspace.cluster_wide.versioned import ALL, DROP, VersionedState
from respkv.data.keyspace.strings.packed import pack_counted, unpack_counted


class IndexDefinitions(VersionedState):
    """The arguments that follow each index's name."""

    def __init__(self) -> None:
        super().__init__(b"X")
        self.by_name: dict[bytes, list[bytes]] = {}  # a list stays until its definition changes
        self.is_copy = False  # of those of partition 0, so no flush of this partition drops them

    def clear(self) -> None:
        """Drop all definitions. State that was never used stays so."""
        if self.by_name:
            self.change(self.version + 1, ALL, [])

    def _apply(self, action: bytes, items: list[bytes]) -> None:
        before = self.by_name
        if action == ALL:
            self.by_name = {}
        for item in items:
            if action == DROP:
                del self.by_name[item]
            else:
                name, *arguments = unpack_counted(item)
                self.by_name[name] = before[name] if before.get(name) == arguments else arguments

    def pack(self) -> list[bytes]:
        return [pack_counted([name, *rest]) for name, rest in self.by_name.items()]
