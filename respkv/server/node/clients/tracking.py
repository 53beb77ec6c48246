"""CLIENT TRACKING: sends invalidations for client-side caching, by key or by prefix (BCAST).

A key is tracked from the moment its read is *served* until its invalidation is sent. A client that
processes replies and invalidations in order of arrival therefore never caches a value that has
changed without an invalidation.
"""

from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from sys import getsizeof
from typing import Final, Protocol

from respkv.base.config import Config
from respkv.base.steps import Steps
from respkv.data.commands.table import READONLY, SCRIPT, Command, Handler, keys_of
from respkv.data.keyspace.cache.cache import UNLIMITED
from respkv.data.keyspace.local import Change
from respkv.data.wire.reply import Push, Reply, encode
from respkv.data.wire.run import Argv
from respkv.replication.replica.execution.client_handlers import KnownReply, Track, TrackedRead
from respkv.replication.replica.replica import Replica
from respkv.server.node.clients.session import AppliedTracking, ClientTracking, Session
from respkv.server.node.clients.tracking_prefixes import PrefixIndex
from respkv.server.pubsub.broker import CHANNEL
from respkv.server.pubsub.keyspace_notifications import Notifications

INVALIDATE: Final = b"invalidate"
INVALIDATION_CHANNEL: Final = b"__redis__:invalidate"
KEY_BYTES: Final = 200  # measured: a string's header, and its entry in a table with steady turnover
CLOSED_SHARE: Final = 4  # of the items: when closed clients have more, a sweep removes theirs
STEP_ITEMS: Final = 200

Readers = int | set[int]  # most keys have one reader, and a set would double their memory


class _Runtime(Protocol):
    send_broadcasts: Callable[[], None] | None

    def run_steps(self, steps: Steps[None]) -> None: ...


def _applied_options(client: Session | None) -> ClientTracking | None:
    applied = None if client is None else client.applied_tracking
    return None if applied is None else applied.options


def _tracks(state: ClientTracking, command: Command) -> bool:
    return command.flags & (READONLY | SCRIPT) != 0 and state.tracks_next_read()


def _ids(readers: Readers) -> list[int]:
    return [readers] if isinstance(readers, int) else sorted(readers)


def _set_bytes(readers: Readers) -> int:
    return 0 if isinstance(readers, int) else getsizeof(readers)


class TrackingTable:
    """One node's tracking table: the ids of the clients that have read each key."""

    def __init__(
        self,
        config: Config,
        runtime: _Runtime,
        clients: dict[int, Session],
        replicas: Callable[[], list[Replica]],
        push: Callable[[Session, bytes], None],
        notifications: Notifications,
    ) -> None:
        """`push` sends an invalidation behind the replies to the client's commands that have run."""
        # In a plain dict, finding the oldest key scans the slots of all keys deleted before it.
        self.readers: OrderedDict[bytes, Readers] = OrderedDict()
        self.items = 0  # total number of (key, reader) pairs
        self.memory_bytes = 0  # of `readers`
        self.prefixes = PrefixIndex()
        self.tracking_clients = 0
        self._bytes_max = UNLIMITED
        self._items_of: dict[int, int] = {}  # by the id of an open client
        self._closed_items = 0
        self._is_shrinking = False
        self._requests = 0  # the serial number of the last CLIENT TRACKING
        self._config = config
        self._runtime = runtime
        self._clients = clients
        self._replicas = replicas
        self._push = push
        self._notifications = notifications
        self._broadcasts: dict[bytes, dict[bytes, int]] = {}  # prefix → key → writer's id

    @property
    def has_listeners(self) -> bool:
        """Whether a local client waits for invalidations or keyspace events."""
        return self.tracking_clients > 0 or self._notifications.has_subscribers

    def update_watching(self) -> None:
        """Record changes in the local keyspaces only while tracking or notifications need them."""
        events = self._notifications.classes
        for replica in self._replicas():
            keyspace = replica.keyspace
            keyspace.local.events, keyspace.local.on_event = events, self._notifications.notify
            replica.watch_changes(bool(self.tracking_clients or events))

    # --- tracking clients --------------------------------------------------------------------

    def request(self, client: Session, state: ClientTracking | None, prefixes: list[bytes]) -> None:
        """Set the options for a client's next commands; None is OFF. `replying` must follow."""
        applied, before = client.applied_tracking, client.tracking
        if applied is None:
            if state is None:
                return
            applied = client.applied_tracking = AppliedTracking()
            self.tracking_clients += 1
        if state is not None and state.bcast:
            if before is not None:  # a transaction may be aborted
                is_queued = client.transaction is not None and before is applied.options
                state.prefixes = before.prefixes.copy() if is_queued else before.prefixes
            prefixes = prefixes or [b""]  # as in Redis, even if it has other prefixes
            for prefix in prefixes:
                state.prefixes.add(prefix)
        if state is not None and state.redirect in self._clients:
            self._clients[state.redirect].is_redirect_target = True
        client.set_tracking(state)
        self._requests += 1
        applied.pending.append((self._requests, state, prefixes))
        self.update_watching()

    def replying(self, client: Session, reply: Reply) -> KnownReply:
        """Return a handler that applies the client's requests so far, and returns `reply`."""
        return KnownReply(reply, partial(self._apply, client, self._requests))

    def _apply(self, client: Session, serial: int) -> None:
        applied = client.applied_tracking
        if applied is None:
            return
        while applied.pending and applied.pending[0][0] <= serial:
            _, applied.options, prefixes = applied.pending.popleft()
            for prefix in prefixes:
                applied.prefixes.add(prefix)
                self.prefixes.add(prefix, client.id)
            while applied.options is None and applied.prefixes:
                self.prefixes.remove(applied.prefixes.pop(), client.id)
        if applied.options is None and not applied.pending:
            client.applied_tracking = None
            self.tracking_clients -= 1
            if not self.tracking_clients:
                self._forget_all()
                self.update_watching()

    def apply_requests(self, client: Session) -> None:
        """Apply all of the client's requests now."""
        self._apply(client, self._requests)

    def cancel_requests(self, client: Session) -> None:
        """Return to the applied options, because the client's transaction has not run."""
        applied = client.applied_tracking
        if applied is not None and applied.pending:
            applied.pending.clear()
            client.set_tracking(applied.options)
            if applied.options is not None:
                applied.options.caching = False
            self.apply_requests(client)

    def disable(self, client: Session) -> None:
        """Turn tracking off now. The client's table entries are dropped when their keys change."""
        self.request(client, None, [])
        self.apply_requests(client)

    def forget(self, client: Session) -> None:
        """Like `disable`, for a client that has closed. `fit` removes its entries."""
        self.disable(client)
        self._closed_items += self._items_of.pop(client.id, 0)

    # --- reads -------------------------------------------------------------------------------

    def with_tracking(self, client: Session, command: Command) -> Command:
        """Return the command, wrapped to track its keys if the client tracks this read."""
        state = client.tracking
        if state is None or not _tracks(state, command):
            return command
        known = state.commands.get(command.name)
        if known is None:
            handler = self.wrap(client, command, command.handler)
            known = state.commands[command.name] = command.with_handler(handler)
        return known

    def wrap(self, client: Session, command: Command, handler: Handler) -> Handler:
        """Like `with_tracking`, for any handler of the command, even one that is wrapped."""
        if isinstance(handler, TrackedRead):
            handler = handler.handler
        if client.tracking is None or not _tracks(client.tracking, command):
            return handler

        is_script = command.flags & SCRIPT != 0

        def tracking_of(argv: Argv, key: bytes | None) -> Track:
            keys = [key] if key is not None else [] if is_script else keys_of(command, argv)
            return partial(self._track_keys, client, keys)

        return TrackedRead(handler, is_script, tracking_of)

    def _track_keys(self, client: Session, keys: list[bytes]) -> None:
        if not client.is_tracking:
            return
        reader, added = client.id, 0
        for key in keys:
            readers = self.readers.get(key)
            if readers is None:
                self.readers[key] = reader
                self.memory_bytes += KEY_BYTES + len(key)
            elif isinstance(readers, int):
                if readers == reader:
                    continue
                both = self.readers[key] = {readers, reader}
                self.memory_bytes += getsizeof(both)
            elif reader in readers:
                continue
            else:
                self.memory_bytes -= getsizeof(readers)
                readers.add(reader)
                self.memory_bytes += getsizeof(readers)
            added += 1
        self.items += added
        self._items_of[reader] = self._items_of.get(reader, 0) + added
        self.fit(self._bytes_max)

    # --- the size of the table ---------------------------------------------------------------

    def _has_surplus(self) -> bool:
        keys_max: int = self._config["tracking-table-max-keys"]
        return 0 < keys_max < len(self.readers) or self.memory_bytes > self._bytes_max

    def _needs_sweep(self) -> bool:
        return CLOSED_SHARE * self._closed_items > self.items

    def fit(self, bytes_max: int) -> None:
        """Remove closed clients, and invalidate the oldest keys beyond the limits, in steps.

        Those run later: within a read, the invalidation of its own key would precede its reply.
        """
        self._bytes_max = bytes_max
        if not self._is_shrinking and (self._needs_sweep() or self._has_surplus()):
            self._is_shrinking = True
            self._runtime.run_steps(self._shrinking())

    def _shrinking(self) -> Steps[None]:
        yield 0  # a runtime may take the first step at once
        # Listing the keys in their order would look up each of them.
        keys = list(dict.keys(self.readers)) if self._needs_sweep() else []
        size = self.memory_bytes
        while keys or self._has_surplus():
            work = 0
            while keys and work < STEP_ITEMS:
                work += self._remove_closed(keys.pop())
            # Each step also takes back the growth since the last one, so no reader can outpace it.
            least_bytes = min(size, self.memory_bytes) - STEP_ITEMS * KEY_BYTES
            while self.memory_bytes > least_bytes and self._has_surplus():
                self._invalidate(0, next(iter(self.readers)))
            size = self.memory_bytes
            yield 0
        self._is_shrinking = False

    def _remove_closed(self, key: bytes) -> int:
        """Remove the closed readers of a key, and return the work that this took."""
        readers = self.readers.get(key)
        if readers is None:
            return 1
        ids = _ids(readers)
        kept = [reader for reader in ids if reader in self._items_of]
        if not kept:
            self._invalidate(0, key)
        elif removed := len(ids) - len(kept):
            self.readers[key] = kept[0] if len(kept) == 1 else set(kept)
            self.memory_bytes += _set_bytes(self.readers[key]) - _set_bytes(readers)
            self.items -= removed
            self._closed_items -= removed
        return len(ids)

    # --- invalidation ------------------------------------------------------------------------

    def changed(self, writer: int, changes: list[Change]) -> None:
        """Invalidate the keys that one command changed. `writer` is its client's id, or 0."""
        if None in changes:
            self.invalidate_all()
        for key in changes:
            if key is None:
                continue
            if not isinstance(key, bytes):
                key()
                continue
            if key in self.readers:
                self._invalidate(writer, key)
            for prefix in self.prefixes.matching(key):
                if not self._broadcasts:
                    self._runtime.send_broadcasts = self._broadcast
                self._broadcasts.setdefault(prefix, {})[key] = writer

    def _forget_all(self) -> None:
        self.readers.clear()
        self._items_of.clear()
        self.items = self._closed_items = self.memory_bytes = 0

    def invalidate_all(self) -> None:
        """Send a null invalidation to every tracking client: any key may have changed."""
        self._forget_all()
        for client in list(self._clients.values()):
            if _applied_options(client) is not None:
                self._send(client, None)

    def _invalidate(self, writer: int, key: bytes) -> None:
        readers = self.readers.pop(key)
        self.memory_bytes -= KEY_BYTES + len(key) + _set_bytes(readers)
        for reader in _ids(readers):
            self.items -= 1
            if reader not in self._items_of:
                self._closed_items -= 1
                continue
            self._items_of[reader] -= 1
            client = self._clients.get(reader)
            state = _applied_options(client)
            if client is None or state is None or state.bcast:
                continue
            if not (state.noloop and reader == writer):
                self._send(client, [key])

    def _broadcast(self) -> None:
        self._runtime.send_broadcasts = None
        broadcasts, self._broadcasts = self._broadcasts, {}
        for prefix, keys in broadcasts.items():
            for reader in self.prefixes.clients(prefix):
                client = self._clients.get(reader)
                state = _applied_options(client)
                if client is None or state is None:
                    continue
                spared = reader if state.noloop else -1
                wanted = [key for key, writer in keys.items() if writer != spared]
                if wanted:
                    self._send(client, wanted)

    def _send(self, client: Session, keys: list[bytes] | None) -> None:
        state = _applied_options(client)
        target: Session | None = client
        if state is not None and state.redirect:
            target = self._clients.get(state.redirect)
            if target is None:
                state.broken_redirect = True
                if client.resp == 3:
                    broken = [b"tracking-redir-broken", state.redirect]
                    client.push(encode(Push(broken), 3))
                return
        if target is None:
            return
        if target.resp == 3:
            self._push(target, encode(Push([INVALIDATE, keys]), 3))
        elif target.subscriptions is not None and state is not None and state.redirect:
            # RESP2 has no pushes: send a pub/sub message, whatever the target has subscribed to.
            self._push(target, encode(Push([CHANNEL.message, INVALIDATION_CHANNEL, keys]), 2))
