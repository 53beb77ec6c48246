"""Who the clients of a node are, and what they may do.

The users are part of the data. What a client with limited rights sends is checked against the users
as of that moment: a leader that no other can have replaced knows them, and any other node asks first.
So once a change has been acknowledged, no node goes by what was before.
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from respkv.acl.commands import EDITED, NEED_UPGRADE, STARTED, loading
from respkv.acl.denial import CHANNEL, COMMAND, KEY
from respkv.acl.file import Declared
from respkv.acl.sort_patterns import sort_refusal
from respkv.acl.user import DEFAULT, User, hash_of, user_of
from respkv.acl.without_quorum import is_harmless
from respkv.cluster.authentication import ACL, OPEN, OPEN_BY_FILE, REQUIREPASS
from respkv.commands.table import NO_AUTH, SCRIPT, Argv, Command, resolve
from respkv.config import Config, ConfigError
from respkv.config.tokenizer import to_bytes
from respkv.errors import CommandError
from respkv.keyspace.cluster_wide.users import Users
from respkv.node.acl.acl_log import PASSWORD, RefusalLog, Refused
from respkv.node.acl.files import declared_users
from respkv.node.clients.client_info import describe
from respkv.node.clients.internal_client import Asker
from respkv.node.clients.session import CURRENT, UNKNOWN, UNSURE, Session
from respkv.node.pubsub.broker import PATTERN
from respkv.node.runtime.loop import Loop
from respkv.replica.client import Client
from respkv.replica.principal import FOR_GOOD, Author
from respkv.replica.replica import Replica
from respkv.wire.reply import Reply

logger = logging.getLogger("respkv")

# Kept beside the users' rules: the digest of the file that the node had last, and one of the path of
# the configuration if its lines were that file. A node without a mark has never known the users.
MARK: Final = b""
NO_FILE: Final = b"-"
HTTP_CLIENT: Final = b"respkv-http"  # the name of the connections of `respkv http`
ASKING_TICKS: Final = 10  # between two questions of a node that has no copy
ALL_RIGHTS: Final = b"~* &* +@all"
CHANGED: Final = (
    b"NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. "
    b"This command is no longer allowed for the following reason: %b"
)
REASONS_IN_EXEC: Final = {
    COMMAND: b"no permission to execute the command or subcommand",
    KEY: b"no permission to touch the specified keys",
    CHANNEL: b"no permission to access one of the channels used as arguments",
}
AHEAD_SECONDS: Final = 0.005  # until it looks again
NOT_CURRENT: Final = (
    b"TRYAGAIN no leader has confirmed what this user may do now, and nothing was done"
)
EMPTY_FILE: Final = "aclfile %s declares no users: loading it removes all users"
EMPTY_FILE_OPENS: Final = (
    "aclfile {path} declares no users: loading it would remove all users, and let anybody in "
    "without a password. Restore the file, or start without aclfile to keep the stored users. To "
    "remove them on purpose, write this line into it: user default on nopass ~* &* +@all"
)
NOW_OPEN: Final = (
    "the users have changed, and the user default no longer needs a password: whoever reaches this "
    "port is let in. If that is a mistake, set a password with ACL SETUSER default or in the aclfile"
)


class NodeUsers:
    """One node's view of the users; `rules` are those of each by name."""

    def __init__(
        self,
        config: Config,
        clients: dict[int, Session],
        replicas: Callable[[], list[Replica]],
        loop: Loop,
        now_ms: Callable[[], int],
        confirm: Callable[[Callable[[bool], None]], None],
        change: Callable[[Argv, Client], None],
        close: Callable[[Session], None],
        doubt_changed: Callable[[], None],
    ) -> None:
        """`confirm` calls back once a copy here has all that was committed before."""
        self.rules: dict[bytes, bytes] = {}
        self.log = RefusalLog()
        self.keep: Callable[[dict[bytes, bytes]], None] = lambda _: None  # for the next start
        self.are_in_doubt = False  # `rules` never were those of the data: even `default` waits
        self._mark = b""
        self._file: Declared | None = None  # of this start, until the data is known to have had it
        self._waiting_for_file: list[Callable[[bool], None]] = []
        self._file_refusal = b""
        self._told: list[Users] = []  # by another node, if any
        self._logins = 0
        self._logins_confirmed = 0  # up to this one they were right by the users of their time
        self._loads = 0
        self._ticks = 0
        self._is_kept = True
        self._awaits_data = False  # `rules` are those of the last run
        self._version = 0
        self._config = config
        self._clients = clients
        self._replicas = replicas
        self._loop = loop
        self._now_ms = now_ms
        self.confirm = confirm
        self._change = change
        self._doubt_changed = doubt_changed
        self._close = close

    # --- users -------------------------------------------------------------------------------

    def names(self) -> list[bytes]:
        """Return the names of all users in order."""
        return sorted({DEFAULT, *self.rules})

    def rules_of(self, name: bytes) -> bytes | None:
        """Return a user's rules; `default` has requirepass and all rights until it is changed."""
        rules = self.rules.get(name)
        if rules is None and name == DEFAULT:
            password = to_bytes(self._config["requirepass"])
            first = b"#" + hash_of(password) if password else b"nopass"
            return b"on %b %b" % (first, ALL_RIGHTS)
        return rules

    def lines(self, names: list[bytes]) -> list[bytes]:
        """Return these users as ACL LIST shows them."""
        return [b"user %b %b" % (name, self.rules_of(name) or b"") for name in names]

    def find(self, name: bytes) -> User | None:
        """Return a user; None: there is none of that name."""
        rules = self.rules_of(name)
        return None if rules is None else user_of(rules)

    @property
    def asks_password(self) -> bool:
        """Whether a client has to say who it is before it may do anything."""
        if DEFAULT not in self.rules:
            return bool(self._config["requirepass"])
        return not user_of(self.rules[DEFAULT]).is_open

    def authentication(self) -> bytes:
        """Return how this node authenticates `default`; see `cluster/authentication.py`."""
        if self.asks_password:
            return ACL if DEFAULT in self.rules else REQUIREPASS
        return OPEN if self._file is None else OPEN_BY_FILE

    def begin(self, client: Session) -> None:
        """Have a client be `default`, as everybody is at first."""
        user = self.find(DEFAULT)
        if user is not None:
            self._log_in(client, DEFAULT, user, b"")

    def _log_in(self, client: Session, name: bytes, user: User, hashed: bytes) -> None:
        self._logins += 1
        client.login, client.password = self._logins, hashed
        client.become(self._author(name), user)

    def _author(self, name: bytes) -> Author:
        """A file that the log does not have yet holds here, whatever users the log has."""
        by_file = self.are_in_doubt and self._file is not None
        return Author(name, FOR_GOOD if by_file else max(self._version, 0))

    # --- the start ---------------------------------------------------------------------------

    def begin_with(self, kept: dict[bytes, bytes]) -> None:
        """Go by the users of the last run, or of a file that is new here, until the data's are known.

        Raises:
            ConfigError: the file is wrong, or it is empty and would remove the password.
        """
        self.rules = dict(kept)
        self._mark = self.rules.pop(MARK, b"")
        self._awaits_data = True
        self._version = -1  # whatever the data has is newer
        digest, _, place = self._mark.partition(b" ")
        if place and place == self._place_of_lines():  # also if the last of them was removed
            self._config.declares_users = True
        self._file = declared_users(self._config)
        if self._file is not None and self._file.digest != digest:
            asked_password = self.asks_password
            self.rules = self._file.rules
            self.are_in_doubt = True
            opens = asked_password and not self.asks_password
            if self._file.is_empty and self._config["aclfile"]:
                if opens:
                    raise ConfigError(EMPTY_FILE_OPENS.format(path=self._config.acl_path))
                logger.warning(EMPTY_FILE, self._config.acl_path)
            elif opens:
                logger.warning(NOW_OPEN)

    def _place_of_lines(self) -> bytes:
        path = self._config.path
        return b"" if self._config["aclfile"] or not path else hash_of(to_bytes(path))[:16]

    def doubt_if_new(self) -> None:
        """This node has joined others: unless it has known their users before, it trusts nobody."""
        if self._awaits_data and not self._mark:
            self.are_in_doubt = True
            for client in list(self._clients.values()):
                if client.subscriptions is not None or client.monitors:
                    self._close(client)

    def has_file(self, digest: bytes) -> None:
        """This node's file is now one that the data has had."""
        self._mark = b"%b %b" % (digest, self._place_of_lines())
        self._file = None
        self._is_kept = False
        self.look()

    def _load_file(self, file: Declared, done: Callable[[bool], None]) -> None:
        """Make the file of this start the users of all nodes, unless it has been before."""
        is_edited = self._mark.partition(b" ")[0] not in (b"", NO_FILE, file.digest)
        users = self.newest()
        if users is not None and users.has_had(file.digest, is_edited):
            self.has_file(file.digest)
            self._ask(done)
            return

        def answered(reply: Reply) -> None:
            waiting, self._waiting_for_file = self._waiting_for_file, []
            if isinstance(reply, CommandError):
                # Until the log can take the file, it holds here: an operator has to get in.
                lasts = reply.text.startswith((NEED_UPGRADE, b"MISCONF"))
                if lasts and reply.text != self._file_refusal:
                    self._file_refusal = reply.text
                    logger.warning("the users hold on this node only: %s", reply.text.decode())
                for each in waiting:
                    each(lasts)
                return
            logger.info("the users are now those of %s", self._config["aclfile"] or "'user' lines")
            self.has_file(file.digest)
            for each in waiting:
                self._ask(each)

        def soon(reply: Reply) -> None:
            self._loop.call_soon(lambda: answered(reply))

        self._waiting_for_file.append(done)
        if len(self._waiting_for_file) == 1:
            asker = Asker(0, soon, lambda: soon(CommandError(NOT_CURRENT)))
            self._change(loading(file, EDITED if is_edited else STARTED), asker)

    # --- changes -----------------------------------------------------------------------------

    def tick(self) -> None:
        """Go by what the data has, also if nobody has told of a change."""
        self._ticks += 1
        if self._awaits_data or (self._ticks % ASKING_TICKS == 0 and not self._replicas()):
            self.refresh(lambda: None)
        else:
            self.look()

    def learn(self, users: Users) -> None:
        """Another node has told which users there are."""
        self._told = [max([users, *self._told], key=lambda each: each.version)]

    def newest(self) -> Users | None:
        """Return the latest committed users that are known here."""
        users = [replica.keyspace.users for replica in self._replicas() if not replica.is_ahead]
        return max(users + self._told, key=lambda each: each.version, default=None)

    def look(self) -> None:
        """Take over what the copies here know, as far as it is committed."""
        if self._awaits_data:
            return
        newest = self.newest()
        if newest is not None and newest.version > self._version:
            self._take(newest)
        if not (self._is_kept or self.are_in_doubt):
            with suppress(OSError):  # a full disk, perhaps: the next look tries again
                self.keep({**self.rules, MARK: self._mark or NO_FILE})
                self._is_kept = True

    def _take(self, users: Users) -> None:
        is_first = self._version < 0
        is_loaded = users.loads != self._loads and not is_first
        if users.version > self._version + 1:  # a user may have been deleted in between
            self._logins_confirmed = 0
        asked_password = self.asks_password
        before, self.rules = self.rules, dict(users.rules)
        if asked_password and not self.asks_password:
            logger.warning(NOW_OPEN)
        self._version, self._loads = users.version, users.loads
        self._is_kept = self._is_kept and before == self.rules and not self.are_in_doubt
        self.are_in_doubt = False
        self._doubt_changed()
        for client in list(self._clients.values()):
            name = client.user_name
            user = self.find(name)
            is_changed = before.get(name) != self.rules.get(name)
            stays = not (is_loaded and name != DEFAULT) and self.may_stay(client)
            if client.changes_users or (stays and not (is_changed and self._is_shut_out(client))):
                client.become(self._author(name), user or User())
            else:
                client.become(self._author(name), User())  # for what it has sent already
                self._close(client)
        if is_first:
            self._warn_of_requirepass()

    def _warn_of_requirepass(self) -> None:
        password, default = self._config["requirepass"], self.find(DEFAULT)
        if password and default and hash_of(to_bytes(password)) not in default.passwords:
            logger.warning("requirepass has no effect: the user default has rules of its own")

    def _is_shut_out(self, client: Session) -> bool:
        """Return whether a client could not log in any more, and its login does not outlast that.

        In Redis each one does. But this node may have let the client in after the change, unaware
        of it. And a connection of HTTP serves ever new people.
        """
        if client.login <= self._logins_confirmed and client.name != HTTP_CLIENT:
            return False
        user = self.find(client.user_name)
        return client.authenticated and (user is None or not user.accepts(client.password))

    def password_changed(self) -> None:
        """CONFIG SET has changed requirepass."""
        for client in list(self._clients.values()):
            self.close_outdated_http(client)

    def close_outdated_http(self, client: Session) -> None:
        """Close a connection of HTTP that could not log in any more; it says its name after that."""
        if client.name == HTTP_CLIENT and self._is_shut_out(client):
            self._close(client)

    def may_stay(self, client: Session) -> bool:
        """Return whether a client's user exists, and may hear all that it has subscribed to."""
        user = self.find(client.user_name)
        return user is not None and _may_listen(client, user)

    def changed(self) -> None:
        """A copy here has learnt of a change; it may be committed only a moment later."""
        self._loop.call_soon(self._look_until_committed)

    def _look_until_committed(self) -> None:
        self.look()
        if any([replica.is_ahead for replica in self._replicas()]):
            self._loop.call_later(AHEAD_SECONDS, self._look_until_committed)

    def refresh(self, then: Callable[[], None]) -> None:
        """Take over all changes there are; then call `then`."""
        self._ask(lambda _: then())

    def _ask(self, done: Callable[[bool], None]) -> None:
        """Take over all changes; `done` is told whether a leader has confirmed that these are all."""
        file, logins = self._file, self._logins

        def confirmed(are_current: bool) -> None:
            if are_current and file is not None:
                self._loop.call_soon(
                    lambda: self._load_file(file, done) if self._file else self._ask(done)
                )
                return
            self._awaits_data = self._awaits_data and not are_current
            self.look()
            if are_current:
                self._logins_confirmed = max(logins, self._logins_confirmed)
            done(are_current and not self.are_in_doubt)

        self.confirm(confirmed)

    def must_wait(self, client: Session) -> bool:
        """Return whether a client has to wait until this node has all changes; it goes on itself."""
        if client.users_are != UNKNOWN:
            return False
        waits = False

        def confirmed(are_current: bool) -> None:
            client.users_are = CURRENT if are_current else UNSURE
            if waits:
                self._loop.call_soon(client.go_on)

        self._ask(confirmed)
        waits = client.users_are == UNKNOWN
        return waits

    # --- what clients may do -----------------------------------------------------------------

    def authenticate(self, client: Session, name: bytes, password: bytes, command: bytes) -> bool:
        """Have a client be a user from now on; return False if the password is wrong."""
        user, hashed = self.find(name), hash_of(password)
        if user is None or not user.accepts(hashed):
            self.refused(client, PASSWORD, b"toplevel", command, name)
            return False
        self._log_in(client, name, user, hashed)
        client.authenticate()
        return True

    def check(self, client: Session, command: Command, argv: Argv) -> None:
        """Let a client's command pass.

        Raises:
            CommandError: its user may not call it, or not with these arguments.
        """
        user = client.rights
        if command.flags & NO_AUTH:
            return
        if client.users_are == UNSURE and not is_harmless(command, argv):
            raise CommandError(NOT_CURRENT)
        if user is None:
            return
        if self.are_in_doubt and client.limited_user and command.flags & SCRIPT:
            raise CommandError(NOT_CURRENT)  # it would run with the rights that the data has
        refusal = user.refusal(command, argv)
        if refusal is not None:
            client.last_command = command.display_name
            context = b"toplevel" if client.transaction is None else b"multi"
            self.refused(client, refusal.kind, context, refusal.thing, client.user_name)
            raise CommandError(refusal.text())
        sorting = sort_refusal(user, command, argv)
        if sorting and client.transaction is None:  # else EXEC says so, as in Redis
            raise CommandError(sorting)

    def refusal_in_exec(self, client: Session, argv: Argv) -> CommandError | None:
        """Return why a command that MULTI has queued may not be run any more; None: it may."""
        user = client.rights
        if user is None:
            return None
        command = resolve(argv)
        refusal = user.refusal(command, argv)
        if refusal is not None:
            return CommandError(CHANGED % REASONS_IN_EXEC[refusal.kind])
        sorting = sort_refusal(user, command, argv)
        return CommandError(sorting) if sorting else None

    def refused(
        self, client: Session, kind: int, context: bytes, thing: bytes, user: bytes
    ) -> None:
        """Note a refusal for ACL LOG."""
        self._note((kind, context, thing, user), describe(client, self._now_ms() / 1000))

    def script_refused(self, user: bytes, kind: int, thing: bytes) -> None:
        """Note what a script was not allowed to do; who has sent it may be a client elsewhere."""
        self._note((kind, b"lua", thing, user), "")

    def _note(self, what: tuple[int, bytes, bytes, bytes], client: str) -> None:
        refused = Refused(what, self._now_ms(), client.encode())
        self.log.add(refused, self._config["acllog-max-len"])


def _may_listen(client: Session, user: User) -> bool:
    """Return whether a user may hear all that the client has subscribed to."""
    subscriptions = client.subscriptions
    return subscriptions is None or all(
        [
            user.hears(name, kind is PATTERN)
            for kind, names in subscriptions.names.items()
            for name in names
        ]
    )
