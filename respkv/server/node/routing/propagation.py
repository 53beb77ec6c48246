"""Cluster mode: propagates users, libraries, settings and index definitions to every partition.

The leader of partition 0 makes all changes, so its log orders them. It then sends the resulting
versioned state to the other partitions' leaders, and retries until all have it, whether or not a
client still waits. After a failover the next leader continues.

A child inherits the state that its parent had at the split. If the parent gets a change later, its
confirmation adds the child to the view, so the client waits for the child too.
"""

from collections.abc import Callable
from typing import Final

from respkv.base.errors import CommandError, LeadersChanged
from respkv.base.semantics import CLUSTER_SEARCH_SEMANTICS
from respkv.data.commands.table import Command, resolve_logged
from respkv.data.keyspace.cluster_wide.versioned import ALL, PUT, VersionedState
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.scripts.as_user import AsUser
from respkv.data.scripts.libraries import names_changed, sources_of
from respkv.data.wire.reply import OK, Reply
from respkv.data.wire.run import Argv, encode_command
from respkv.replication.cluster.view import ClusterView
from respkv.replication.replica.client import Client
from respkv.replication.replica.replica import Replica
from respkv.server.node.clients.internal_client import InternalClient
from respkv.server.node.routing.leader_rpc import LeaderRpc

SOURCE_PARTITION: Final = 0  # the partition whose log orders the changes
# For the other partitions; less than the RPC timeout on the client's node.
WAIT_MS_MAX: Final = 3_000


class _WaitingClient:
    """A client whose change is committed in partition 0, but not yet in all partitions."""

    def __init__(self, client: Client, version: int, deadline_ms: int) -> None:
        self.client = client
        self.version = version
        self.deadline_ms = deadline_ms


class Propagator:
    """Replicates one kind of cluster-wide state from partition 0 to all other partitions.

    `state_of` selects that state in a keyspace. `name` is the internal command that installs it.
    """

    def __init__(
        self,
        state_of: Callable[[Keyspace], VersionedState],
        name: bytes,
        view: ClusterView,
        replicas: dict[int, Replica],
        calls: LeaderRpc,
        now_ms: Callable[[], int],
    ) -> None:
        self._state_of = state_of
        self._name = name
        self._view = view
        self._replicas = replicas
        self._calls = calls
        self._now_ms = now_ms
        # The remaining fields are used while this node leads partition 0.
        self._version = 0  # the version of `_packed`
        self._packed: list[bytes] = []
        self._known: dict[int, int] = {}  # the version that each other partition has
        self._in_flight: set[int] = set()  # partitions that have not replied yet
        self._waiting: list[_WaitingClient] = []

    def submit(self, argv: Argv, client: Client, is_repeat: bool = False) -> None:
        """Submit a cluster-wide change to partition 0; the client gets OK or an error."""
        if self._view.live_leader(SOURCE_PARTITION) == self._view.own_number:
            self.change(argv, is_repeat, client)
        else:
            self._calls.change(SOURCE_PARTITION, argv, is_repeat, client)

    # --- on the leader of partition 0 --------------------------------------------------------

    def change(self, argv: Argv, is_repeat: bool, client: Client) -> None:
        """Commit a change and propagate it.

        `is_repeat` means that the client's node has made the same change before, so an error such
        as "already exists" is genuine.
        """
        replica = self._replicas.get(SOURCE_PARTITION)
        if replica is None or not replica.leads:
            client.reply(LeadersChanged())
            return

        def committed(reply: Reply) -> None:
            if isinstance(reply, CommandError) and (is_repeat or not self._may_be_applied(reply)):
                client.reply(reply)
            else:
                self._read(
                    lambda: self._wait(argv, reply, client), lambda: client.reply(LeadersChanged())
                )

        replica.submit_write(
            InternalClient(0, committed, client.close_unknown, client.principal.name),
            resolve_logged(argv),
            [argv],
            encode_command(argv),
        )

    def answer_fetch(self, _: int, argv: Argv, answered: Callable[[Reply], None]) -> None:
        """Reply with the version, followed by all items if the caller has an older one."""

        def read() -> None:
            is_newer = self._version > int(argv[1])
            answered([b"%d" % self._version, *(self._packed if is_newer else ())])

        self._read(read, lambda: answered(LeadersChanged()))

    def _may_be_applied(self, refusal: CommandError) -> bool:
        """Return whether an error may mean that another call has already made this change."""
        return False

    def _is_applied(self, argv: Argv) -> bool:
        """Return whether this change is already applied."""
        return False

    def _read(self, then: Callable[[], None], lost: Callable[[], None]) -> None:
        """Capture partition 0's committed state and call `then`; call `lost` if not leading."""
        replica = self._replicas.get(SOURCE_PARTITION)
        if replica is None or not replica.leads:
            lost()
            return
        captures: list[Callable[[], None]] = []

        def read(keyspace: Keyspace, _: Argv) -> Reply:
            captures.append(self._capture(keyspace))
            return OK

        def answered(reply: Reply) -> None:  # the state read may have been uncommitted until now
            if reply is OK:
                captures[-1]()
                then()
            else:
                lost()

        replica.begin_input()
        replica.submit_read(
            InternalClient(0, answered, lost), self._command().with_handler(read), [[self._name]]
        )

    def _capture(self, keyspace: Keyspace) -> Callable[[], None]:
        """Copy the keyspace's state; return a function that adopts the copy after its commit."""
        state = self._state_of(keyspace)
        version, packed = state.version, state.pack()

        def adopt() -> None:
            self._version, self._packed = version, packed

        return adopt

    def _wait(self, argv: Argv, reply: Reply, client: Client) -> None:
        if isinstance(reply, CommandError) and not self._is_applied(argv):
            client.reply(reply)
            return
        version = self._version and max(self._version, self._view.lossy_version)
        self._waiting.append(_WaitingClient(client, version, self._now_ms() + WAIT_MS_MAX))
        self._propagate()

    def _propagate(self) -> None:
        """Send the state to lagging partitions; answer the clients that are done or timed out."""
        lacking = self._lacking(self._version)
        if lacking - self._in_flight:
            argv = [self._name, b"%d" % self._version, ALL, *self._packed]
            raw = encode_command(argv)
            for partition in sorted(lacking - self._in_flight):
                self._send(partition, argv, raw)
        waiting, self._waiting = self._waiting, []
        for each in waiting:
            lacking = self._lacking(each.version)
            if not lacking:
                each.client.reply(OK)
            elif each.deadline_ms <= self._now_ms():
                numbers = b", ".join([b"%d" % partition for partition in sorted(lacking)])
                each.client.reply(
                    CommandError(
                        b"TRYAGAIN the change is committed, but these partitions have not "
                        b"confirmed it yet: %b. It is safe to retry" % numbers
                    )
                )
            else:
                self._waiting.append(each)

    def _lacking(self, version: int) -> set[int]:
        """Return the partitions that are not known to have this version."""
        return {
            partition
            for partition in range(self._view.partitions)
            if partition != SOURCE_PARTITION and self._version_of(partition) < version
        }

    def _version_of(self, partition: int) -> int:
        replica = self._replicas.get(partition)
        known = self._known.get(partition, 0)
        if replica is None or replica.is_ahead:
            return known
        return max(known, self._state_of(replica.keyspace).version)

    def _send(self, partition: int, argv: Argv, raw: bytes) -> None:
        version = self._version

        def answered(reply: Reply) -> None:
            self._in_flight.discard(partition)
            if reply is OK:
                self._known[partition] = max(version, self._known.get(partition, 0))
                self._propagate()

        internal_client = InternalClient(0, answered, lambda: self._in_flight.discard(partition))
        self._in_flight.add(partition)
        replica = self._replicas.get(partition)
        if replica is not None and replica.leads:
            replica.submit_write(internal_client, self._command(), [argv], raw)
        else:
            self._calls.run(partition, argv, internal_client)

    def tick(self) -> None:
        """Retry propagation to the partitions that lack the latest version."""
        replica = self._replicas.get(SOURCE_PARTITION)
        if replica is not None and replica.leads:
            if self._state_of(replica.keyspace).version != self._version:
                self._read(self._propagate, lambda: None)
            elif self._version:
                if self._version < self._view.lossy_version:
                    self._overtake()
                self._propagate()
        elif self._waiting:
            self._propagate()  # until the waiting clients time out

    def _overtake(self) -> None:
        """Raise the version above those of changes that only other partitions have kept."""
        if SOURCE_PARTITION not in self._in_flight:
            argv = [self._name, b"%d" % self._view.lossy_version, PUT]
            self._send(SOURCE_PARTITION, argv, encode_command(argv))

    def _command(self) -> Command:
        return resolve_logged([self._name, b"", b""])


class IndexPropagator(Propagator):
    """Propagates the definitions of search indexes.

    A search waits until all partitions have the same definition. So a committed change gets OK even
    if some have not confirmed it in time; repeating it would only fail.
    """

    def __init__(
        self,
        view: ClusterView,
        replicas: dict[int, Replica],
        calls: LeaderRpc,
        now_ms: Callable[[], int],
    ) -> None:
        super().__init__(
            lambda keyspace: keyspace.indexes, b"RESPKV.SETINDEXES", view, replicas, calls, now_ms
        )

    def change(self, argv: Argv, is_repeat: bool, client: Client) -> None:
        """Run FT.CREATE, FT.ALTER or FT.DROPINDEX. After any error, nothing has changed."""
        replica, user = self._replicas.get(SOURCE_PARTITION), client.principal.name
        if replica is None or not replica.leads:
            client.reply(LeadersChanged())
            return

        def succeed() -> None:
            client.reply(OK)

        def committed(reply: Reply) -> None:
            if isinstance(reply, CommandError):
                client.reply(reply)
            else:
                waiting = InternalClient(0, lambda _: succeed(), succeed)
                self._read(lambda: self._wait(argv, reply, waiting), succeed)

        command = resolve_logged(argv)
        replica.submit_write(
            InternalClient(0, committed, client.close_unknown, user),
            command.with_handler(AsUser(user, command.handler)),
            [argv],
            encode_command(argv),
        )

    def tick(self) -> None:
        if self._view.semantics >= CLUSTER_SEARCH_SEMANTICS:
            super().tick()


# --- function libraries --------------------------------------------------------------------------

NAMES_MAX: Final = 10_000  # limit on the library names remembered besides those that exist
_LIBRARY_ERROR: Final = b"ERR Library"  # prefix of "already exists" and "not found"


class LibraryPropagator(Propagator):
    """Propagates function libraries.

    In Redis Cluster each node has its own libraries, so clients send a change to all nodes. A node
    that is asked for a change that another node has just made therefore replies as if it had made
    the change itself.
    """

    def __init__(
        self,
        view: ClusterView,
        replicas: dict[int, Replica],
        calls: LeaderRpc,
        now_ms: Callable[[], int],
    ) -> None:
        super().__init__(
            lambda keyspace: keyspace.libraries, b"RESPKV.LIBRARIES", view, replicas, calls, now_ms
        )
        self._changed_here: dict[
            bytes, bool
        ] = {}  # libraries loaded (True) or removed through this node
        # The remaining fields are used while this node leads partition 0.
        self._sources: dict[bytes, bytes] = {}
        self._removed: dict[bytes, None] = {}  # names of deleted libraries

    def submit_command(self, argv: Argv, client: Client) -> None:
        """Apply a client's FUNCTION command cluster-wide, and reply as Redis does."""
        subcommand, names = argv[1].upper(), names_changed(argv)
        loads = subcommand in (b"LOAD", b"RESTORE")
        is_repeat = any([self._changed_here.get(name) == loads for name in names])

        def answered(reply: Reply) -> None:
            if reply is OK:
                self._note(list(self._changed_here) if subcommand == b"FLUSH" else names, loads)
                if subcommand == b"LOAD":
                    reply = names[0]
            client.reply(reply)

        user = client.principal.name
        self.submit(argv, InternalClient(0, answered, client.close_unknown, user), is_repeat)

    def _note(self, names: list[bytes], loads: bool) -> None:
        if len(self._changed_here) > NAMES_MAX:
            self._changed_here.clear()
        self._changed_here.update(dict.fromkeys(names, loads))

    def _may_be_applied(self, refusal: CommandError) -> bool:
        return refusal.text.startswith(_LIBRARY_ERROR)

    def _is_applied(self, argv: Argv) -> bool:
        if argv[1].upper() == b"DELETE":
            return argv[2] in self._removed
        wanted = sources_of(argv)
        return bool(wanted) and wanted.items() <= self._sources.items()

    def _capture(self, keyspace: Keyspace) -> Callable[[], None]:
        adopt_packed = super()._capture(keyspace)
        sources = {name: library.code for name, library in keyspace.libraries.by_name.items()}

        def adopt() -> None:
            adopt_packed()
            self._removed.update(dict.fromkeys(self._sources.keys() - sources.keys()))
            for name in sources.keys() & self._removed.keys():
                del self._removed[name]
            while len(self._removed) > NAMES_MAX:
                del self._removed[next(iter(self._removed))]
            self._sources = sources

        return adopt
