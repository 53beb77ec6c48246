"""CLIENT TRACKING: tells clients which of the keys they have read or asked about were changed.

A key is remembered when the read is *served*, and forgotten once its invalidation is sent, so a
client that caches replies in the order they come never keeps a value that changed unseen.
"""

from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from typing import Final, Protocol

from respkv.commands.table import READONLY, SCRIPT, Command, keys_of
from respkv.config import Config
from respkv.keyspace.keyspace import Change, Keyspace
from respkv.node.clients.session import ClientTracking, Session
from respkv.node.clients.tracking_prefixes import PrefixIndex
from respkv.node.pubsub.broker import CHANNEL
from respkv.node.pubsub.keyspace_notifications import Notifications
from respkv.replica.replica import Replica
from respkv.steps import Steps
from respkv.wire.reply import Push, Reply, encode
from respkv.wire.run import Argv

INVALIDATE: Final = b"invalidate"
INVALIDATION_CHANNEL: Final = b"__redis__:invalidate"


class _Runtime(Protocol):
    before_replies: Callable[[], None] | None

    def run_steps(self, steps: Steps[None]) -> None: ...


class Tracking:
    """The table of one node, whose `clients` are known by their numbers."""

    def __init__(
        self,
        config: Config,
        runtime: _Runtime,
        clients: dict[int, Session],
        replicas: Callable[[], list[Replica]],
        drain: Callable[[Session], None],
        notifications: Notifications,
    ) -> None:
        """`drain` gives a client the replies that are there: messages come behind them."""
        # In a plain dict, finding the oldest key walks over every one that was forgotten before.
        self.readers: OrderedDict[bytes, set[int]] = OrderedDict()
        self.items = 0  # readers of all keys together
        self.prefixes = PrefixIndex()
        self.tracking_clients = 0
        self._config = config
        self._runtime = runtime
        self._clients = clients
        self._replicas = replicas
        self._drain = drain
        self._notifications = notifications
        self._broadcasts: dict[bytes, dict[bytes, int]] = {}  # prefix → key → who changed it

    def update_watching(self) -> None:
        """Have the keyspaces of this node tell what changes, exactly while somebody listens."""
        events = self._notifications.classes
        for replica in self._replicas():
            keyspace = replica.keyspace
            keyspace.events, keyspace.tell_event = events, self._notifications.tell
            if not (self.tracking_clients or events):
                keyspace.changed = None
            elif keyspace.changed is None:
                keyspace.changed = []

    # --- who tracks --------------------------------------------------------------------------

    def enable(self, client: Session, state: ClientTracking, prefixes: list[bytes]) -> None:
        """Turn tracking on, or change it."""
        before = client.tracking
        if before is None:
            self.tracking_clients += 1
        else:
            state.prefixes = before.prefixes
        client.track(state)
        if state.bcast:
            for prefix in prefixes or [b""]:  # as in Redis, even if it has other prefixes
                state.prefixes.add(prefix)
                self.prefixes.add(prefix, client.id)
        self.update_watching()

    def disable(self, client: Session) -> None:
        """Turn tracking off; the keys that the client has read are forgotten when they change."""
        state = client.tracking
        if state is None:
            return
        for prefix in state.prefixes.ordered:
            self.prefixes.remove(prefix, client.id)
        client.track(None)
        self.tracking_clients -= 1
        if not self.tracking_clients:
            self._forget_all()
            self.update_watching()

    # --- what they read ----------------------------------------------------------------------

    def remembering(self, client: Session, command: Command) -> Command:
        """Return the command; for a read whose keys are tracked, one that also remembers them."""
        state = client.tracking
        if state is None or not command.flags & (READONLY | SCRIPT) or not state.remembers():
            return command
        known = state.commands.get(command.name)
        if known is None:

            def read(keyspace: Keyspace, argv: Argv) -> Reply:
                self._reading(keyspace, partial(self._remember, client, keys_of(command, argv)))
                return command.handler(keyspace, argv)

            def run(keyspace: Keyspace, argv: Argv) -> Reply:
                """A script that reads anything reads all of its keys, as Redis sees it."""
                remember = partial(self._remember, client, keys_of(command, argv))
                keyspace.on_script_read = partial(self._reading, keyspace, remember)
                try:
                    return command.handler(keyspace, argv)
                finally:
                    keyspace.on_script_read = None

            handler = run if command.flags & SCRIPT else read
            known = state.commands[command.name] = command.with_handler(handler)
        return known

    @staticmethod
    def _reading(keyspace: Keyspace, remember: Callable[[], None]) -> None:
        """Remember keys only after the earlier changes that clients have still to be told of."""
        changes = keyspace.changed
        if changes is None or not (changes or keyspace.effects is not None):
            remember()
        elif not changes or changes[-1] is not remember:
            changes.append(remember)

    def _remember(self, client: Session, keys: list[bytes]) -> None:
        if client.tracking is None:
            return
        for key in keys:
            readers = self.readers.get(key)
            if readers is None:
                self.readers[key] = {client.id}
                self.items += 1
            elif client.id not in readers:
                readers.add(client.id)
                self.items += 1
        while self._has_surplus():
            self._invalidate(0, next(iter(self.readers)))

    def _has_surplus(self) -> bool:
        keys_max = self._config["tracking-table-max-keys"]
        return bool(0 < keys_max < len(self.readers))

    def forget_surplus(self) -> None:
        """Forget the oldest keys if the limit has been lowered, and tell their readers."""
        if self._has_surplus():
            self._runtime.run_steps(self._forgetting())

    def _forgetting(self) -> Steps[None]:
        while self._has_surplus():
            self._invalidate(0, next(iter(self.readers)))
            yield 0

    # --- what has changed --------------------------------------------------------------------

    def changed(self, writer: int, changes: list[Change]) -> None:
        """Take the changes of one command by client `writer` (0: by no client)."""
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
            for prefix in self.prefixes.beginning(key):
                if not self._broadcasts:
                    self._runtime.before_replies = self._broadcast
                self._broadcasts.setdefault(prefix, {})[key] = writer

    def _forget_all(self) -> None:
        self.readers.clear()
        self.items = 0

    def invalidate_all(self) -> None:
        """Tell every tracking client that any key may have changed."""
        self._forget_all()
        for client in list(self._clients.values()):
            if client.tracking is not None:
                self._send(client, None)

    def _invalidate(self, writer: int, key: bytes) -> None:
        readers = self.readers.pop(key)
        self.items -= len(readers)
        for reader in sorted(readers):
            client = self._clients.get(reader)
            state = None if client is None else client.tracking
            if client is None or state is None or state.bcast:
                continue
            if not (state.noloop and reader == writer):
                self._send(client, [key])

    def _broadcast(self) -> None:
        broadcasts, self._broadcasts = self._broadcasts, {}
        for prefix, keys in broadcasts.items():
            for reader in self.prefixes.clients(prefix):
                client = self._clients.get(reader)
                if client is None or client.tracking is None:
                    continue
                spared = reader if client.tracking.noloop else -1
                wanted = [key for key, writer in keys.items() if writer != spared]
                if wanted:
                    self._send(client, wanted)

    def _send(self, client: Session, keys: list[bytes] | None) -> None:
        state = client.tracking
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
        self._drain(target)  # a client is told of its own changes after the reply
        if target.resp == 3:
            target.push(encode(Push([INVALIDATE, keys]), 3))
        elif target.subscriptions is not None and target is not client:
            # With RESP2 it is a message, to a client that has subscribed to anything at all.
            target.push(encode(Push([CHANNEL.message, INVALIDATION_CHANNEL, keys]), 2))
