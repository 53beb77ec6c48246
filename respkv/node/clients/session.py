"""The session: a client as the rest of the node sees it. `Connection` implements its methods."""

from collections import deque
from collections.abc import Callable
from typing import Final

from respkv.acl.user import User
from respkv.cluster.redirect import ClientEndpoint
from respkv.commands.table import AS_USER, Command
from respkv.config import BufferLimit
from respkv.node.clients.tracking_prefixes import ClientPrefixes
from respkv.node.pubsub.broker import Subscriptions
from respkv.replica.apply.transaction import Transaction
from respkv.replica.client import BlockedCallHandle, Client
from respkv.replica.principal import Principal
from respkv.scripts.as_user import AsUser
from respkv.wire.run import Argv, Run
from respkv.wire.streamed_reply import Encoded

# Values of `Session.acl_state`: whether this node's ACL was current at the client's last input.
UNKNOWN: Final = 0
CURRENT: Final = 1
UNSURE: Final = 2  # no leader could confirm the ACL


class ClientTracking:
    """One client's CLIENT TRACKING options."""

    def __init__(self, *, redirect: int, bcast: bool, optin: bool, optout: bool) -> None:
        self.redirect = redirect  # id of the client that receives invalidations; 0: this client
        self.broken_redirect = False
        self.bcast = bcast
        self.optin = optin
        self.optout = optout
        self.noloop = False
        self.caching = False  # CLIENT CACHING applies to the next command
        self.prefixes = ClientPrefixes()
        self.commands: dict[bytes, Command] = {}  # read commands, wrapped to track their keys

    @property
    def hears_own_writes(self) -> bool:
        """Whether a write of the client may be followed at once by its invalidation."""
        return not (self.bcast or self.noloop or self.redirect)

    def tracks_next_read(self) -> bool:
        """Return whether the keys of the next read are tracked."""
        if self.bcast or (self.optin and not self.caching):
            return False
        return not (self.optout and self.caching)


class AppliedTracking:
    """The options that decide a client's invalidations.

    CLIENT TRACKING changes `Session.tracking` when it is dispatched, for the reads behind it. It
    changes these options only after the commands before it have run.
    """

    def __init__(self) -> None:
        self.options: ClientTracking | None = None
        self.prefixes: set[bytes] = set()  # those in the node's index
        # The calls yet to be applied: serial number, options (None for OFF), added prefixes.
        self.pending: deque[tuple[int, ClientTracking | None, list[bytes]]] = deque()


class Session(Client):
    """The state of one client: identity, user, options, transaction and subscriptions."""

    def __init__(self, number: int, now: float) -> None:
        super().__init__()
        self.id = number
        self.name = b""
        self.library = b""
        self.library_version = b""
        self.created = now
        self.last_input = now
        self.last_waited = now  # for a reply, or read a long one; only for `timeout`
        self.last_command = ""
        self.is_unix = False
        self.is_tls = False
        self.is_local = False
        self.peer = ""
        self.local = ""
        self.closing = False
        self.is_aborted = False  # its buffers are about to be freed
        self.no_evict = False
        self.rdb_content = ""  # what REPLCONF has asked SYNC to send: "keys" or "functions"
        self.export: object = None  # the `KeyExport` that RESPKV.EXPORT has opened
        self.no_touch = False
        self.capabilities = ""  # the letters of those that CLIENT CAPA has declared
        self.streamed_commands: list[Argv] = []  # COMMANDLOG waits for the size of their replies
        self.transaction: Transaction | None = None  # the commands queued since MULTI
        self.tracking: ClientTracking | None = None
        self.applied_tracking: AppliedTracking | None = None  # None: off, and nothing is pending
        self.subscriptions: Subscriptions | None = None
        self.blocked: BlockedCallHandle | None = None  # the call that the client is blocked in
        self.last_search: Argv | None = None  # if it may be run again
        self.monitors = False  # the client has sent MONITOR
        self.user_name = b"default"
        self.permissions: User | None = None  # None: unrestricted
        self.limited_user = b""  # the user whose permissions limit its scripts; empty: no limit
        self._as_user: dict[Command, Command] = {}  # the results of `as_user`
        self.authenticated = False
        self.password = b""  # hash of the password that the client authenticated with
        self.login = 0  # sequence number of that login on this node
        self.acl_state = UNKNOWN
        # Its ACL change is pending, and is answered even if that deletes its user
        self.changes_users = False
        # Replicated mode: the report with its last change of subscriptions, until all peers have it.
        self.awaited_report = 0
        self.barrier_input = 0  # the last `input_serial` that waited for the messages in flight

    @property
    def host(self) -> str:
        """The client's IP address, or the path of the Unix socket."""
        return self.peer.rpartition(":")[0]

    @property
    def endpoint(self) -> ClientEndpoint:
        """The endpoint that the client connected to, which selects the advertised addresses."""
        raise NotImplementedError

    @property
    def is_tracking(self) -> bool:
        """Whether the client has CLIENT TRACKING on, at least for a command in flight."""
        return self.applied_tracking is not None

    def as_user(self, command: Command) -> Command:
        """Return the command, wrapped so that a script or a search runs with the client's permissions."""
        if not (command.flags & AS_USER and self.limited_user):
            return command
        wrapped = self._as_user.get(command)
        if wrapped is None:
            handler = AsUser(self.limited_user, command.handler)
            wrapped = self._as_user[command] = command.with_handler(handler)
        return wrapped

    def passes_checks(self, command: Command, argvs: list[Argv]) -> bool:
        """Return whether every call of a run is certain to pass the dispatcher's checks."""
        raise NotImplementedError

    def authenticate(self) -> None:
        """Mark the client as authenticated."""
        raise NotImplementedError

    def switch_user(self, principal: Principal, user: User) -> None:
        """Run later commands as this user, with its permissions."""
        raise NotImplementedError

    def set_tracking(self, state: ClientTracking | None) -> None:
        """Set the client's CLIENT TRACKING options. None turns tracking off."""
        raise NotImplementedError

    def set_subscriptions(self, subscriptions: Subscriptions | None) -> None:
        """Enter subscriber mode, or leave it if `subscriptions` is None."""
        raise NotImplementedError

    def watched_keys(self) -> set[tuple[int, bytes]]:
        """Return the database and name of each key that the client watches."""
        raise NotImplementedError

    def input_bytes(self) -> int:
        """Return the size of the input that is not parsed yet."""
        raise NotImplementedError

    def request_bytes(self) -> int:
        """Estimate the parsed requests that wait, or that are being forwarded or logged."""
        return 0

    def transaction_bytes(self) -> int:
        """Estimate the commands that are queued since MULTI."""
        return 0

    def buffer_bytes(self) -> int:
        """Estimate all memory of the client beyond that of an idle connection."""
        return 0

    def read_ahead_bytes(self) -> int:
        """Return the part of `buffer_bytes` that the server need not have read yet."""
        return 0

    def unfinished_bytes(self) -> int:
        """Return the size of the command or transaction that the client is still sending."""
        return 0

    def note_stall(self, began_ms: int, is_long: bool) -> None:
        """Date the unread input to the start of a stall. A long one can make its writes late."""

    # --- suspending requests -----------------------------------------------------------------

    def wait(self) -> None:
        """Suspend the client's next requests, and the handling of its EOF, until `resume`."""
        raise NotImplementedError

    def wait_with(self, argvs: list[Argv]) -> None:
        """Suspend the connection, and run these requests first on `resume`."""
        raise NotImplementedError

    def call_when_answered(self, call: Callable[[], None]) -> None:
        """Suspend the next requests until all earlier ones are answered, then invoke `call`."""
        raise NotImplementedError

    def block_when_answered(self, call: Callable[[], None]) -> None:
        """Suspend the next requests, and invoke `call` once all earlier ones are answered.

        `call` must arrange for `resume`. EOF is not deferred, so a disconnect is detected at once.
        """
        raise NotImplementedError

    def resume(self) -> None:
        """Run the suspended requests, until one of them suspends the connection again."""
        raise NotImplementedError

    def admit(self) -> None:
        """Run the requests that wait in the admission queue."""
        raise NotImplementedError

    def end_prefetch(self) -> None:
        """Run the requests that wait for cold records, if there are any."""

    @property
    def is_waiting(self) -> bool:
        """Whether requests are suspended until `resume`."""
        raise NotImplementedError

    @property
    def is_reported_blocked(self) -> bool:
        """Whether Redis would call the client blocked: in a blocking command, WAIT or a pause.

        A blocking command that is not applied yet does not count: a push could still precede it.
        """
        return False

    def requests_waiting(self) -> list[Run] | None:
        """Return the requests that wait for `resume`, or None if none are suspended."""
        raise NotImplementedError

    # --- output ------------------------------------------------------------------------------

    def push(self, message: bytes) -> None:
        """Send an out-of-band message, such as a pub/sub message or an invalidation."""
        raise NotImplementedError

    def release_output(self, message: int) -> None:
        """Send the output that was withheld until the leader had ordered this message."""
        raise NotImplementedError

    def release_confirmations(self, report: int) -> None:
        """Send the output that was withheld until the peers had this report of subscriptions."""
        raise NotImplementedError

    def append_encoded(self, replies: list[Encoded]) -> None:
        """Append replies that are already encoded and counted."""
        raise NotImplementedError

    def send_some(self) -> bool:
        """Send one slice of the streamed reply. Return whether more can be sent at once."""
        raise NotImplementedError

    def fd(self) -> int:
        """Return the socket's file descriptor, or -1 if it is closed."""
        raise NotImplementedError

    @property
    def output_limit(self) -> BufferLimit:
        """The client-output-buffer-limit of this client's class: normal or pubsub."""
        raise NotImplementedError

    def output_bytes(self) -> int:
        """Return the size of the unsent output. A streamed reply's share is an estimate."""
        raise NotImplementedError

    def check_output(self) -> None:
        """Close the client if its output buffer exceeds client-output-buffer-limit."""
        raise NotImplementedError

    def check_reader(self) -> None:
        """Note whether a slow reader has advanced. Called once a second.

        If it has not, its paced requests run until client-output-buffer-limit closes it.
        """

    # --- closing -----------------------------------------------------------------------------

    @property
    def is_answered(self) -> bool:
        """Whether every command has been answered, and no streamed reply is outstanding."""
        raise NotImplementedError

    def quit(self) -> None:
        """Close once all earlier commands have been answered."""
        raise NotImplementedError

    def close_now(self) -> None:
        """Send the replies that are ready, then close."""
        raise NotImplementedError

    def end_output(self) -> None:
        """Send the replies that are ready and then EOF, and discard input until `close_now`."""
        self.close_now()

    def abort(self) -> None:
        """Close at once, and discard unsent output."""
        raise NotImplementedError
