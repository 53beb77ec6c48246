"""Prefixes of keys, for CLIENT TRACKING: which of many begin a key, and which begin each other."""

from bisect import bisect_left, insort


class PrefixIndex:
    """Which clients asked for which prefixes; a key is looked up once for each prefix length."""

    def __init__(self) -> None:
        self._clients: dict[bytes, set[int]] = {}
        self._lengths: dict[int, int] = {}  # of prefixes, and how many of that length there are

    def __len__(self) -> int:
        """Return how many different prefixes there are."""
        return len(self._clients)

    def add(self, prefix: bytes, client: int) -> None:
        """Remember that a client asks for a prefix."""
        clients = self._clients.get(prefix)
        if clients is None:
            clients = self._clients[prefix] = set()
            self._lengths[len(prefix)] = self._lengths.get(len(prefix), 0) + 1
        clients.add(client)

    def remove(self, prefix: bytes, client: int) -> None:
        """Forget what `add` remembered."""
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
        """Return the clients that ask for a prefix, in order."""
        return sorted(self._clients.get(prefix, ()))

    def beginning(self, key: bytes) -> list[bytes]:
        """Return the prefixes that a key begins with."""
        clients = self._clients
        size = len(key)
        return [
            key[:length] for length in self._lengths if length <= size and key[:length] in clients
        ]


class ClientPrefixes:
    """One client's prefixes, in order; none of them but the empty one begins another."""

    def __init__(self) -> None:
        self.ordered: list[bytes] = []

    def add(self, prefix: bytes) -> None:
        """Add a prefix that overlaps with none. The empty one may, and may be there already."""
        if prefix or not self._has_empty():
            insort(self.ordered, prefix)

    def overlapping(self, prefix: bytes) -> bytes | None:
        """Return the first known one that begins with `prefix`, or that `prefix` begins with.

        No known prefix begins another, so only the neighbours of `prefix` have to be compared.
        """
        if self._has_empty():
            return b""
        at = bisect_left(self.ordered, prefix)
        for known in self.ordered[max(0, at - 1) : at + 1]:
            if overlap(prefix, known):
                return known
        return None

    def _has_empty(self) -> bool:
        return self.ordered[:1] == [b""]


def overlap(prefix: bytes, other: bytes) -> bool:
    """Return whether one of them begins with the other."""
    return prefix.startswith(other) or other.startswith(prefix)


def first_overlapping(prefixes: list[bytes]) -> int:
    """Return the first place whose prefix overlaps with a later one; their number if none does."""
    first = len(prefixes)
    # In sorted order, a prefix comes right after its beginnings and others that share them.
    beginnings: list[tuple[bytes, int]] = []  # each begins with the one before; the lowest place
    for place in sorted(range(len(prefixes)), key=prefixes.__getitem__):
        prefix = prefixes[place]
        while beginnings and not prefix.startswith(beginnings[-1][0]):
            beginnings.pop()
        if beginnings:
            place = min(place, beginnings[-1][1])
            first = min(first, place)
        beginnings.append((prefix, place))
    return first
