"""Cluster mode: every partition has the same users, and the same libraries of functions.

The leader of partition 0 makes all changes, and its log puts them in order. It gives what it has then
to the other partitions' leaders, again and again until all have it, whoever waits for that. A later
leader goes on with it.
"""

from collections.abc import Callable
from typing import Final

from respkv.cluster.view import ClusterView
from respkv.commands.table import Command, resolve_logged
from respkv.errors import CommandError, LeadersChanged
from respkv.keyspace.cluster_wide.versioned import ALL, Everywhere
from respkv.keyspace.keyspace import Keyspace
from respkv.node.clients.internal_client import Asker
from respkv.node.routing.leader_rpc import LeaderCalls
from respkv.replica.client import Client
from respkv.replica.replica import Replica
from respkv.scripts.libraries import NEED_UPGRADE, SEMANTICS, names_changed, texts_of
from respkv.wire.reply import OK, Reply
from respkv.wire.run import Argv, encode_command

FIRST: Final = 0  # the partition that decides
WAIT_MS_MAX: Final = 3_000  # for the other partitions; the client's node waits longer


class _Waiting:
    """A client whose change is made, but not everywhere."""

    def __init__(self, client: Client, version: int, until_ms: int) -> None:
        self.client = client
        self.version = version
        self.until_ms = until_ms


class Spreading:
    """One node's part of it, for what `of` returns of a keyspace; the log changes it with `name`."""

    def __init__(
        self,
        of: Callable[[Keyspace], Everywhere],
        name: bytes,
        view: ClusterView,
        replicas: dict[int, Replica],
        calls: LeaderCalls,
        now_ms: Callable[[], int],
    ) -> None:
        self._of = of
        self._name = name
        self._view = view
        self._replicas = replicas
        self._calls = calls
        self._now_ms = now_ms
        # The rest is used while this node leads the first partition.
        self._version = 0  # of what it has, packed
        self._packed: list[bytes] = []
        self._known: dict[int, int] = {}  # the version that each other partition has
        self._told: set[int] = set()  # partitions that have not answered yet
        self._waiting: list[_Waiting] = []

    def submit(self, argv: Argv, client: Client, again: bool = False) -> None:
        """Have a change made everywhere; the client gets OK or an error."""
        if self._view.live_leader(FIRST) == self._view.own_number:
            self.change(argv, again, client)
        else:
            self._calls.change(FIRST, argv, again, client)

    # --- the leader of the first partition ---------------------------------------------------

    def change(self, argv: Argv, again: bool, client: Client) -> None:
        """Make a change; `again`: the client's node has done the same before."""
        replica = self._replicas.get(FIRST)
        if replica is None or not replica.leads:
            client.reply(LeadersChanged())
            return

        def made(reply: Reply) -> None:
            if isinstance(reply, CommandError) and (again or not self._may_be_made(reply)):
                client.reply(reply)
            else:
                self._read(
                    lambda: self._wait(argv, reply, client), lambda: client.reply(LeadersChanged())
                )

        replica.submit_write(
            Asker(0, made, client.close_unknown),
            resolve_logged(argv),
            [argv],
            encode_command(argv),
        )

    def _may_be_made(self, refusal: CommandError) -> bool:
        """Return whether a change that was refused may have been made by another call."""
        return False

    def _is_made(self, argv: Argv) -> bool:
        """Return whether it has been."""
        return False

    def _read(self, then: Callable[[], None], lost: Callable[[], None]) -> None:
        """Take note of what is committed; `lost`: another node leads."""
        replica = self._replicas.get(FIRST)
        if replica is None or not replica.leads:
            lost()
            return
        takes: list[Callable[[], None]] = []

        def read(keyspace: Keyspace, _: Argv) -> Reply:
            takes.append(self._taking(keyspace))
            return OK

        def answered(reply: Reply) -> None:  # what was read may have waited for its commit
            if reply is OK:
                takes[-1]()
                then()
            else:
                lost()

        replica.begin_input()
        replica.submit_read(
            Asker(0, answered, lost), self._command().with_handler(read), [[self._name]]
        )

    def _taking(self, keyspace: Keyspace) -> Callable[[], None]:
        """Return a function that takes over what the keyspace has now, once that is committed."""
        everywhere = self._of(keyspace)
        version, packed = everywhere.version, everywhere.pack()

        def take() -> None:
            self._version, self._packed = version, packed

        return take

    def _wait(self, argv: Argv, reply: Reply, client: Client) -> None:
        if isinstance(reply, CommandError) and not self._is_made(argv):
            client.reply(reply)
            return
        self._waiting.append(_Waiting(client, self._version, self._now_ms() + WAIT_MS_MAX))
        self._spread()

    def _spread(self) -> None:
        """Tell the partitions that lack the last change, and answer who waits for no more."""
        lacking = self._lacking(self._version)
        if lacking - self._told:
            argv = [self._name, b"%d" % self._version, ALL, *self._packed]
            raw = encode_command(argv)
            for partition in sorted(lacking - self._told):
                self._tell(partition, argv, raw)
        waiting, self._waiting = self._waiting, []
        for each in waiting:
            lacking = self._lacking(each.version)
            if not lacking:
                each.client.reply(OK)
            elif each.until_ms <= self._now_ms():
                numbers = b", ".join([b"%d" % partition for partition in sorted(lacking)])
                each.client.reply(
                    CommandError(
                        b"TRYAGAIN the change is made, but these partitions have not confirmed it "
                        b"yet: %b. It may be sent again" % numbers
                    )
                )
            else:
                self._waiting.append(each)

    def _lacking(self, version: int) -> set[int]:
        """Return the partitions of which nobody knows here that they have this version."""
        return {
            partition
            for partition in range(self._view.partitions)
            if partition != FIRST and self._version_of(partition) < version
        }

    def _version_of(self, partition: int) -> int:
        replica = self._replicas.get(partition)
        known = self._known.get(partition, 0)
        if replica is None or replica.is_ahead:
            return known
        return max(known, self._of(replica.keyspace).version)

    def _tell(self, partition: int, argv: Argv, raw: bytes) -> None:
        version = self._version

        def answered(reply: Reply) -> None:
            self._told.discard(partition)
            if reply is OK:
                self._known[partition] = max(version, self._known.get(partition, 0))
                self._spread()

        asker = Asker(0, answered, lambda: self._told.discard(partition))
        self._told.add(partition)
        replica = self._replicas.get(partition)
        if replica is not None and replica.leads:
            replica.submit_write(asker, self._command(), [argv], raw)
        else:
            self._calls.write(partition, argv, asker)

    def tick(self) -> None:
        """Go on with what has not reached all partitions."""
        replica = self._replicas.get(FIRST)
        if replica is not None and replica.leads:
            if self._of(replica.keyspace).version != self._version:
                self._read(self._spread, lambda: None)
            elif self._version:
                self._spread()
        elif self._waiting:
            self._spread()  # until their time is over

    def _command(self) -> Command:
        return resolve_logged([self._name, b"", b""])


# Cluster mode: changes of the libraries of functions; see `spreading.py`.
#
# In a cluster of Redis each node has libraries of its own, and so clients send a change to all nodes.
# A node that is asked for what another one has just done therefore answers as if it did it.

NAMES_MAX: Final = 10_000  # that are remembered, beyond those of the libraries there are
_NOT_MADE: Final = b"ERR Library"  # begins the errors of changes that may have been made before


class LibrarySpreading(Spreading):
    """One node's part of it."""

    def __init__(
        self,
        view: ClusterView,
        replicas: dict[int, Replica],
        calls: LeaderCalls,
        now_ms: Callable[[], int],
    ) -> None:
        super().__init__(
            lambda keyspace: keyspace.libraries, b"RESPKV.LIBRARIES", view, replicas, calls, now_ms
        )
        self._here: dict[bytes, bool] = {}  # libraries loaded (True) or removed through this node
        # The rest is used while this node leads the first partition.
        self._texts: dict[bytes, bytes] = {}
        self._removed: dict[bytes, None] = {}  # names that were there

    def submit_command(self, argv: Argv, client: Client) -> None:
        """Have a client's FUNCTION command take effect everywhere; the client gets Redis' reply."""
        if self._view.semantics < SEMANTICS:
            client.reply(CommandError(NEED_UPGRADE))
            return
        verb, names = argv[1].upper(), names_changed(argv)
        loads = verb in (b"LOAD", b"RESTORE")
        again = any([self._here.get(name) == loads for name in names])

        def answered(reply: Reply) -> None:
            if reply is OK:
                self._note(list(self._here) if verb == b"FLUSH" else names, loads)
                if verb == b"LOAD":
                    reply = names[0]
            client.reply(reply)

        self.submit(argv, Asker(0, answered, client.close_unknown), again)

    def _note(self, names: list[bytes], loads: bool) -> None:
        if len(self._here) > NAMES_MAX:
            self._here.clear()
        self._here.update(dict.fromkeys(names, loads))

    def _may_be_made(self, refusal: CommandError) -> bool:
        return refusal.text.startswith(_NOT_MADE)

    def _is_made(self, argv: Argv) -> bool:
        if argv[1].upper() == b"DELETE":
            return argv[2] in self._removed
        wanted = texts_of(argv)
        return bool(wanted) and wanted.items() <= self._texts.items()

    def _taking(self, keyspace: Keyspace) -> Callable[[], None]:
        take_packed = super()._taking(keyspace)
        texts = {name: library.code for name, library in keyspace.libraries.by_name.items()}

        def take() -> None:
            take_packed()
            self._removed.update(dict.fromkeys(self._texts.keys() - texts.keys()))
            for name in texts.keys() & self._removed.keys():
                del self._removed[name]
            while len(self._removed) > NAMES_MAX:
                del self._removed[next(iter(self._removed))]
            self._texts = texts

        return take
