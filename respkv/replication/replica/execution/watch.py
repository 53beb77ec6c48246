"""WATCH: records the state of keys, which EXEC compares when its entry is applied."""

from respkv.data.keyspace.keyspace import Keyspace, Watched
from respkv.data.keyspace.watch.table import WatchedKey
from respkv.data.wire.reply import Reply


class WatchList:
    """The keys that one client watches, until EXEC or UNWATCH.

    A pipelined WATCH may run after its EXEC was dispatched. It still adds to `states`, which the
    transaction shares.
    """

    def __init__(self) -> None:
        self.calls: int = 0  # of WATCH
        self.states: list[Watched] = []
        self.positions: dict[tuple[int, bytes], int] = {}  # in `states`, by database and key
        self._entries: list[WatchedKey] | None = []  # in the keyspaces' tables; None: released

    def record(self, keyspace: Keyspace, db: int, key: bytes) -> Watched:
        """Record and return the present state of a key, in place of any earlier one."""
        watched = keyspace.watched(db, key)
        position = self.positions.setdefault((db, key), len(self.states))
        if position < len(self.states):
            self.states[position] = watched
        else:
            self.states.append(watched)
        if self._entries is not None:
            self._entries.append(keyspace.watch_table.add(db, key, watched[2]))
        return watched

    def release(self) -> None:
        """Remove the keys from the keyspaces' tables, unless other clients watch them too."""
        entries, self._entries = self._entries, None
        if entries is not None:
            for entry in entries:
                entry.release()


class Watch:
    """One call of WATCH: a linearizable read that adds keys to the client's list."""

    def __init__(self, watches: WatchList, db: int) -> None:
        watches.calls += 1
        self._watches = watches
        self._db = db
        # The keys that were not in the list. A speculative run may be discarded and repeated.
        self._added: list[bytes] | None = None

    def run(self, keyspace: Keyspace, argv: list[bytes]) -> Reply:
        """Watch the keys in argv[1:]."""
        keys = argv[1:] if len(argv) == 2 else list(dict.fromkeys(argv[1:]))
        for key in keys:
            keyspace.exists_or_lost(
                key
            )  # raises LogTimeBehind if log time must advance to decide expiry
        if self._added is None:
            known = self._watches.positions
            self._added = [key for key in keys if (self._db, key) not in known]
        for key in self._added:
            self._watches.record(keyspace, self._db, key)
        return "OK"
