"""Key prefixes of CLIENT TRACKING BCAST: matching keys against them, and detecting overlaps."""


class PrefixIndex:
    """The clients registered for each prefix. Matching a key costs one lookup per prefix length."""

    def __init__(self) -> None:
        self._clients: dict[bytes, set[int]] = {}
        self._lengths: dict[int, int] = {}  # prefix length → number of such prefixes

    def __len__(self) -> int:
        """Return the number of distinct prefixes."""
        return len(self._clients)

    def add(self, prefix: bytes, client: int) -> None:
        """Register a client for a prefix."""
        clients = self._clients.get(prefix)
        if clients is None:
            clients = self._clients[prefix] = set()
            self._lengths[len(prefix)] = self._lengths.get(len(prefix), 0) + 1
        clients.add(client)

    def remove(self, prefix: bytes, client: int) -> None:
        """Unregister a client from a prefix."""
        clients = self._clients[prefix]
        clients.discard(client)
        if not clients:
            del self._clients[prefix]
            left = self._lengths[len(prefix)] - 1
            if left:
                self._lengths[len(prefix)] = left
            else:
                del self._lengths[len(prefix)]

    def clients(self, prefix: bytes) -> list[int]:
        """Return the ids of the clients registered for a prefix, in ascending order."""
        return sorted(self._clients.get(prefix, ()))

    def matching(self, key: bytes) -> list[bytes]:
        """Return the registered prefixes that a key starts with."""
        clients = self._clients
        size = len(key)
        return [
            key[:length] for length in self._lengths if length <= size and key[:length] in clients
        ]


class ClientPrefixes:
    """One client's prefixes, sorted. No prefix starts with another, except with the empty one."""

    def __init__(self) -> None:
        # Imported on first use, to keep it out of the startup time: few clients use tracking.
        from sortedcontainers import SortedList

        self.ordered = SortedList()

    def add(self, prefix: bytes) -> None:
        """Add a prefix that overlaps no other. The empty prefix may overlap, and is stored once."""
        if prefix or not self._has_empty():
            self.ordered.add(prefix)

    def copy(self) -> ClientPrefixes:
        """Return the same prefixes, to be changed independently."""
        copied = ClientPrefixes()
        copied.ordered = self.ordered.copy()
        return copied

    def overlapping(self, prefix: bytes) -> bytes | None:
        """Return the first stored prefix that overlaps `prefix`, or None.

        Stored prefixes do not overlap each other, so only the neighbours of `prefix` in sort order
        can.
        """
        if self._has_empty():
            return b""
        at = self.ordered.bisect_left(prefix)
        neighbours: list[bytes] = self.ordered[max(0, at - 1) : at + 1]
        for known in neighbours:
            if overlap(prefix, known):
                return known
        return None

    def _has_empty(self) -> bool:
        return b"" in self.ordered


def overlap(prefix: bytes, other: bytes) -> bool:
    """Return whether one prefix starts with the other."""
    return prefix.startswith(other) or other.startswith(prefix)


def first_overlapping(prefixes: list[bytes]) -> int:
    """Return the lowest index whose prefix overlaps a later one, or else `len(prefixes)`."""
    first = len(prefixes)
    # In sort order, all strings that start with a given prefix directly follow that prefix.
    # Each entry starts with the one below it, and holds the lowest index in that chain.
    stack: list[tuple[bytes, int]] = []
    for index in sorted(range(len(prefixes)), key=prefixes.__getitem__):
        prefix = prefixes[index]
        while stack and not prefix.startswith(stack[-1][0]):
            stack.pop()
        if stack:
            index = min(index, stack[-1][1])
            first = min(first, index)
        stack.append((prefix, index))
    return first
