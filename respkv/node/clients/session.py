"""One client, as the rest of its node sees it. `Connection` does what is only declared here."""

from collections.abc import Callable
from typing import Final

from respkv.acl.user import User
from respkv.cluster.redirect import Entrance
from respkv.commands.table import Command
from respkv.config import BufferLimit
from respkv.node.clients.tracking_prefixes import ClientPrefixes
from respkv.node.pubsub.broker import Subscriptions
from respkv.replica.apply.transaction import Transaction
from respkv.replica.client import Client, Wait
from respkv.replica.principal import Author
from respkv.wire.run import Argv, Run
from respkv.wire.streamed_reply import Encoded

# Whether this node knew all changes of the users when the client last sent something.
UNKNOWN: Final = 0
CURRENT: Final = 1
UNSURE: Final = 2  # nobody could say


class ClientTracking:
    """What one client chose with CLIENT TRACKING."""

    def __init__(self, *, redirect: int, bcast: bool, optin: bool, optout: bool) -> None:
        self.redirect = redirect  # the client that gets the messages; 0: the same
        self.broken_redirect = False
        self.bcast = bcast
        self.optin = optin
        self.optout = optout
        self.noloop = False
        self.caching = False  # CLIENT CACHING applies to the next command
        self.prefixes = ClientPrefixes()
        self.commands: dict[bytes, Command] = {}  # reads that also remember their keys

    def remembers(self) -> bool:
        """Return whether the keys of the next read are to be remembered."""
        if self.bcast or (self.optin and not self.caching):
            return False
        return not (self.optout and self.caching)


class Session(Client):
    """Who the client is, what it chose, and what it has subscribed to."""

    def __init__(self, number: int, now: float) -> None:
        super().__init__()
        self.id = number
        self.name = b""
        self.library = b""
        self.library_version = b""
        self.created = now
        self.last_input = now
        self.last_command = ""
        self.is_unix = False
        self.is_tls = False
        self.is_local = False
        self.peer = ""
        self.local = ""
        self.closing = False
        self.no_evict = False
        self.transaction: Transaction | None = None  # what MULTI has queued
        self.tracking: ClientTracking | None = None
        self.subscriptions: Subscriptions | None = None
        self.blocked: Wait | None = None  # in a call that waits for a key
        self.monitors = False  # it has sent MONITOR
        self.user_name = b"default"
        self.rights: User | None = None  # None: it may do everything
        self.limited_user = b""  # with whose rights its scripts run; empty: with all
        self.authenticated = False
        self.password = b""  # the hash of the one that it has logged in with
        self.login = 0  # which of this node's logins that was
        self.users_are = UNKNOWN
        self.changes_users = False  # and is still to be answered, even if its own user is gone

    @property
    def entrance(self) -> Entrance:
        """Where the client has come in, which decides what addresses it is told."""
        raise NotImplementedError

    def authenticate(self) -> None:
        """The client has said who it is."""
        raise NotImplementedError

    def become(self, author: Author, user: User) -> None:
        """Be this user from now on, with these rights."""
        raise NotImplementedError

    def track(self, state: ClientTracking | None) -> None:
        """CLIENT TRACKING with these choices, or off."""
        raise NotImplementedError

    def listen(self, subscriptions: Subscriptions | None) -> None:
        """Become a subscriber, or stop being one (None)."""
        raise NotImplementedError

    # --- its next requests -------------------------------------------------------------------

    def wait(self) -> None:
        """Let the next requests wait until `go_on`, and the end of the client's input as well."""
        raise NotImplementedError

    def wait_with(self, argvs: list[Argv]) -> None:
        """Run these requests, and what follows, once `go_on` is called."""
        raise NotImplementedError

    def call_when_answered(self, call: Callable[[], None]) -> None:
        """Have the next requests wait, and `call` called once all before have been answered."""
        raise NotImplementedError

    def park_when_answered(self, call: Callable[[], None]) -> None:
        """Do the same, but `call` sees to `go_on`; a client that leaves is noticed at once."""
        raise NotImplementedError

    def go_on(self) -> None:
        """Run the requests that waited, up to one that waits again."""
        raise NotImplementedError

    @property
    def is_waiting(self) -> bool:
        """Whether requests wait for `go_on`."""
        raise NotImplementedError

    def requests_waiting(self) -> list[Run] | None:
        """Return the requests that wait for `go_on`; None when nothing does."""
        raise NotImplementedError

    # --- what it is sent ---------------------------------------------------------------------

    def push(self, message: bytes) -> None:
        """Send something that answers no command."""
        raise NotImplementedError

    def take_encoded(self, replies: list[Encoded]) -> None:
        """Append replies that are encoded and counted already."""
        raise NotImplementedError

    def send_some(self) -> bool:
        """Send more of a long reply; return whether it can go on at once."""
        raise NotImplementedError

    def fd(self) -> int:
        """Return the socket's descriptor, -1 when it is closed."""
        raise NotImplementedError

    @property
    def output_limit(self) -> BufferLimit:
        """How much may wait for the client to read it."""
        raise NotImplementedError

    def output_bytes(self) -> int:
        """Return how many bytes wait for the client to read them; an estimate for a long reply."""
        raise NotImplementedError

    def check_output(self) -> None:
        """Close the client if more waits for it than client-output-buffer-limit allows."""
        raise NotImplementedError

    # --- its end -----------------------------------------------------------------------------

    @property
    def is_answered(self) -> bool:
        """Whether every command has been answered, and nothing is still to be sent."""
        raise NotImplementedError

    @property
    def has_left(self) -> bool:
        """Whether it has finished sending, and its requests wait for too long, or for a key."""
        raise NotImplementedError

    def quit(self) -> None:
        """Close once everything before has been answered."""
        raise NotImplementedError

    def close_now(self) -> None:
        """Send the replies that are there, then close."""
        raise NotImplementedError

    def abort(self) -> None:
        """Close at once, whatever is still to be sent."""
        raise NotImplementedError
