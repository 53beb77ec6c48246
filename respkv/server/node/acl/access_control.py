"""Authentication and authorization of a node's clients.

ACL users are replicated state. A restricted client's commands are checked against the current ACL:
a leader with a valid lease knows it, and any other node confirms it with a leader, first or along
with the command (`conditional.py`). So once an ACL change is acknowledged, no node enforces the old
rules.
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from respkv.base.config import Config, ConfigError
from respkv.base.errors import CommandError
from respkv.base.semantics import REMOVED_PASSWORDS_SEMANTICS
from respkv.data.acl.commands import EDITED, NAMES_NEWER_COMMAND, STARTED, load_command
from respkv.data.acl.denial import CHANNEL, COMMAND, KEY
from respkv.data.acl.file import AclFile
from respkv.data.acl.sort_patterns import sort_denial
from respkv.data.acl.user import (
    DEFAULT,
    User,
    digest_of,
    hash_of,
    literal_rules,
    unrestricted_rules,
    user_of,
)
from respkv.data.acl.without_quorum import ONLY_LOCAL, allowed_without_quorum, changes_node
from respkv.data.commands.table import NO_AUTH, SCRIPT, Argv, Command, resolve, resolve_logged
from respkv.data.keyspace.cluster_wide.users import Users
from respkv.data.wire.reply import Reply
from respkv.replication.cluster.authentication import ACL, OPEN, OPEN_BY_FILE, REQUIREPASS, SHARED
from respkv.replication.replica.client import Client
from respkv.replication.replica.core.blocked_call import BlockedClientCall
from respkv.replication.replica.principal import NEVER_RECHECKED, NOT_CURRENT, Principal
from respkv.replication.replica.replica import Replica
from respkv.server.node.acl.acl_log import CERTIFICATE, PASSWORD, AclLog, AclLogEntry
from respkv.server.node.acl.confirmations import Confirmations
from respkv.server.node.acl.files import declared_users, is_in_doubt, source_of, without_file
from respkv.server.node.acl.hash_logins import Credentials, HashLogins
from respkv.server.node.acl.password_edit import PasswordEdit
from respkv.server.node.clients.client_info import describe
from respkv.server.node.clients.internal_client import InternalClient
from respkv.server.node.clients.login import CURRENT, UNKNOWN, UNSURE
from respkv.server.node.clients.session import Session
from respkv.server.node.shared_settings import SharedSettings
from respkv.server.node.waiting.inbox import Wait
from respkv.server.pubsub.broker import PATTERN
from respkv.server.runtime.loop import Loop

logger = logging.getLogger("respkv")

# The name of the marker that is persisted with the users' rules. It holds the digest of the ACL
# file that the node loaded last, and that file's source (see `files.py`). A node without a marker
# has never known the cluster's users.
MARKER: Final = b""
BEFORE_RECORD: Final = b" = "  # between the marker and the record of `password_edit.py`, if any
NO_FILE: Final = b"-"
HTTP_CLIENT: Final = b"respkv-http"  # the name of the connections of `respkv http`
FETCH_TICKS: Final = 10  # interval at which a node without replicas fetches the ACL
CHANGED: Final = (
    b"NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. "
    b"This command is no longer allowed for the following reason: %b"
)
REASONS_IN_EXEC: Final = {
    COMMAND: b"no permission to execute the command or subcommand",
    KEY: b"no permission to touch the specified keys",
    CHANNEL: b"no permission to access one of the channels used as arguments",
}
COMMIT_POLL_SECONDS: Final = 0.005  # while a replica has applied entries that are not committed yet
EMPTY_FILE: Final = "aclfile %s declares no users: loading it removes all users"
EMPTY_FILE_OPENS: Final = (
    "aclfile {path} declares no users: loading it would remove all users, and allow access "
    "without a password. Restore the file, or keep the stored users by replacing aclfile with "
    "users-without-aclfile keep. To remove them on purpose, write this line into it: "
    "user default on nopass ~* &* +@all"
)
DROP_OPENS: Final = (
    "users-without-aclfile drop would allow access without a password: set requirepass too. For "
    "open access, start once with users-without-aclfile keep, and change the users with ACL "
    "DELUSER and ACL SETUSER"
)
EMPTY_FILE_STAYS_OPEN: Final = (
    "SECURITY WARNING: aclfile %s is empty (it declares no users), so any client that can connect "
    "has full access without a password. Add users to the file, and run ACL LOAD"
)
NOW_OPEN: Final = (
    "the users have changed, and the user default no longer needs a password: any client that can "
    "connect has access. If that is a mistake, set a password with ACL SETUSER default or in the "
    "aclfile"
)
PASSWORD_EDITED: Final = (
    "requirepass was edited, and is now the only password of the user default. If a file declares "
    "that user, update it with ACL SAVE or CONFIG REWRITE"
)


class AccessControl:
    """The ACL in effect on one node; `rules` maps each user name to its rules."""

    def __init__(
        self,
        config: Config,
        settings: SharedSettings,
        clients: dict[int, Session],
        replicas: Callable[[], list[Replica]],
        loop: Loop,
        now_ms: Callable[[], int],
        confirm: Callable[[Callable[[bool], None]], None],
        change: Callable[[Argv, Client], None],
        semantics_in_use: Callable[[], int],
        persist: Callable[[dict[bytes, bytes]], None],
        close: Callable[[Session], None],
        on_changed: Callable[[], None],
    ) -> None:
        """`confirm` calls back once a local replica has applied everything committed so far.

        `persist` stores the rules for the next start.
        """
        self.rules: dict[bytes, bytes] = {}
        self.log = AclLog()
        self.hash_logins = HashLogins()
        self.acl_unverified = False  # `rules` not yet checked against the log: even `default` waits
        # The ACL version that `synchronize` confirmed last, or -1 if it has had work since. Until
        # a replica applies a newer version, a replica that is current confirms it again.
        self.confirmed_version = -1
        self._marker = b""
        self._file: AclFile | None = None  # read at startup; None once the log has recorded it
        self._waiting_for_file: list[Callable[[bool], None]] = []
        self._file_refusal = b""
        self.password_edit = PasswordEdit(config, settings)
        self._waiting_for_edit: list[Callable[[], None]] = []
        self._fetched: list[Users] = []  # the newest ACL fetched from a peer, if any
        self._confirmations = Confirmations(loop, self.synchronize)
        self._logins = 0
        self.logins_confirmed = 0  # logins up to this one were checked against a current ACL
        self._ticks = 0
        self._is_persisted = True
        self._awaits_data = False  # `rules` still come from the previous process
        self._version = 0
        self._config = config
        self._clients = clients
        self._replicas = replicas
        self._loop = loop
        self._now_ms = now_ms
        self._confirm_acl = confirm
        self._change = change
        self._semantics_in_use = semantics_in_use
        self._persist = persist
        self._on_changed = on_changed
        self._close = close

    # --- users -------------------------------------------------------------------------------

    def names(self) -> list[bytes]:
        """Return the names of all users, sorted."""
        return sorted({DEFAULT, *self.rules})

    def rules_of(self, name: bytes) -> bytes | None:
        """Return a user's rules; until changed, `default` has requirepass and all permissions."""
        rules = self.rules.get(name)
        if name != DEFAULT:
            return rules
        if rules is None:
            hashed = self._config.password_hash
            return unrestricted_rules([b"#" + hashed if hashed else b"nopass"])
        return self.password_edit.applied_to(rules)

    def stored_default(self) -> bytes | None:
        """Return the rules of `default`, if it has its own."""
        return self.rules_of(DEFAULT) if DEFAULT in self.rules else None

    def lines(self, names: list[bytes]) -> list[bytes]:
        """Return these users as ACL LIST shows them."""
        rules = [literal_rules(self.rules_of(name) or b"") for name in names]
        return [b"user %b %b" % line for line in zip(names, rules, strict=True)]

    def find(self, name: bytes) -> User | None:
        """Return the user with this name, or None."""
        rules = self.rules_of(name)
        return None if rules is None else user_of(rules)

    @property
    def _default(self) -> User:
        return user_of(self.rules_of(DEFAULT) or b"")

    @property
    def requires_password(self) -> bool:
        """Whether clients must authenticate before they can run commands."""
        if DEFAULT not in self.rules:
            return bool(self._config["requirepass"] or self._config.shared_password)
        return not self._default.is_open

    def authentication(self) -> bytes:
        """Return how this node authenticates `default`; see `cluster/authentication.py`."""
        if not self.requires_password:
            return OPEN if self._file is None else OPEN_BY_FILE
        if DEFAULT in self.rules:
            return ACL
        return SHARED if self._config.shared_password else REQUIREPASS

    def credentials(self, follows_acl: bool) -> Credentials:
        """Return the credentials of the HTTP process: by default, those of requirepass.

        With `follows_acl`, the passwords in the rules of `default` take their place.
        """
        password: str = self._config["requirepass"]
        hashed = self._config.password_hash
        hashes = [hashed.decode()] if hashed else []
        if follows_acl and DEFAULT in self.rules:
            hashes = [each.decode() for each in self._default.passwords] or hashes
        if not hashes or (password and hashed.decode() in hashes):
            return Credentials(password, hashes)
        return Credentials(self.hash_logins.login_for(hashes[0]), hashes)

    def assign_default_user(self, client: Session) -> None:
        """Assign the user `default` to a new or reset client."""
        user = self.find(DEFAULT)
        if user is not None:
            self._log_in(client, DEFAULT, user, b"")

    def certified_user(self, names: list[bytes]) -> bytes | None:
        """Return the first of a certificate's names that is an enabled user, or None."""
        return next((name for name in names if (user := self.find(name)) and user.is_on), None)

    def log_in_by_certificate(self, client: Session, names: list[bytes]) -> None:
        """Log a new client in as the user that its certificate names. Without one, it is `default`."""
        name = self.certified_user(names)
        if name is None:
            self.log_denial(client, CERTIFICATE, b"toplevel", b"", names[-1])
        else:
            self._log_in(client, name, user_of(self.rules_of(name) or b""), b"")
            client.authenticate()
        client.login.certificate_names = names

    def _log_in(self, client: Session, name: bytes, user: User, hashed: bytes) -> None:
        self._logins += 1
        self.confirmed_version = -1
        client.login.number, client.login.password = self._logins, hashed
        client.login.certificate_names = None
        client.switch_user(self._principal(name), user)

    def _principal(self, name: bytes) -> Principal:
        """Return the principal that a user's commands are logged with.

        Until it is committed, this node's ACL file overrides the replicated ACL.
        """
        by_file = self.acl_unverified and self._file is not None
        return Principal(name, NEVER_RECHECKED if by_file else max(self._version, 0))

    # --- startup -----------------------------------------------------------------------------

    def load_at_startup(self, persisted: dict[bytes, bytes]) -> None:
        """Enforce the previous process's users, or a changed ACL file, until the log has been read.

        Raises:
            ConfigError: the file is invalid, was removed, or is empty and would remove the password.
        """
        self.rules = dict(persisted)
        self._marker, _, record = self.rules.pop(MARKER, b"").partition(BEFORE_RECORD)
        self._awaits_data = True
        self._version = -1  # any version in the log is newer
        digest, _, source = self._marker.partition(b" ")
        self._file = declared_users(self._config, source)
        has_lost_file = self._file is None and bool(self.rules) and is_in_doubt(digest, source)
        if has_lost_file:
            self._file, source = without_file(self._config, source, list(self.rules))
            self._marker = b"%b %b" % (digest, source)
        asked_password, stored = self.requires_password, persisted.get(DEFAULT)
        changed_file = self._file if self._file and self._file.digest != digest else None
        if changed_file is not None:
            self.rules = changed_file.rules
        self.password_edit.find(record, stored, self._file, self._default)
        if self._file is not None:
            self.password_edit.keep_passwords(self._file, stored)
        # An edited password may be one that has leaked, and was replaced while this node was down.
        self.acl_unverified = changed_file is not None or bool(self.password_edit.pending)
        self._is_persisted = record == self._password_record() and not has_lost_file
        if changed_file is not None:
            opens = asked_password and not self.requires_password
            if opens and has_lost_file:
                raise ConfigError(DROP_OPENS)
            if changed_file.is_empty and self._config["aclfile"]:
                if opens:
                    raise ConfigError(EMPTY_FILE_OPENS.format(path=self._config.acl_path))
                if self.requires_password:
                    logger.warning(EMPTY_FILE, self._config.acl_path)
            elif opens:
                logger.warning(NOW_OPEN)
        is_empty = self._file is not None and self._file.is_empty
        if is_empty and self._config["aclfile"] and not self.requires_password:
            logger.warning(EMPTY_FILE_STAYS_OPEN, self._config.acl_path)

    def _password_record(self) -> bytes:
        return self.password_edit.record(self._default) if DEFAULT in self.rules else b""

    def mark_unverified_if_new(self) -> None:
        """Mark the ACL unverified on a joined node that has never known the cluster's users."""
        if self._awaits_data and not self._marker:
            self.acl_unverified, self.confirmed_version = True, -1
            for client in list(self._clients.values()):
                if client.subscriptions is not None or client.monitors:
                    self._close(client)

    def record_file(self, digest: bytes) -> None:
        """Record that the log has seen the ACL file with this digest, which this node now has."""
        self._marker = b"%b %b" % (digest, source_of(self._config))
        self._file = None
        self._is_persisted = False
        self.poll()

    def _load_file(self, file: AclFile, done: Callable[[bool], None]) -> None:
        """Commit the ACL file read at startup for all nodes, unless the log has already seen it."""
        is_edited = self._marker.partition(b" ")[0] not in (b"", NO_FILE, file.digest)
        users = self.newest()
        if users is not None and users.is_known_file(file.digest, is_edited):
            self.record_file(file.digest)
            self.synchronize(done)
            return
        self._waiting_for_file.append(done)
        if len(self._waiting_for_file) == 1:
            if users is not None:
                self.password_edit.note_removed(users.removed)
                self.password_edit.keep_removed_out(file, users.rules.get(DEFAULT))
            argv = load_command(file, EDITED if is_edited else STARTED, self._semantics_in_use())
            self._submit(argv, partial(self._file_answered, file))

    def _file_answered(self, file: AclFile, reply: Reply) -> None:
        waiting, self._waiting_for_file = self._waiting_for_file, []
        if isinstance(reply, CommandError):
            # Enforce the file locally until the log accepts it, so that an operator can log in.
            is_lasting = reply.text.startswith((NAMES_NEWER_COMMAND, b"MISCONF"))
            if is_lasting and reply.text != self._file_refusal:
                self._file_refusal = reply.text
                logger.warning(
                    "the ACL file is in effect on this node only: %s", reply.text.decode()
                )
            for each in waiting:
                each(is_lasting)
            return
        logger.info("the users are now loaded from %s", self._config["aclfile"] or "'user' lines")
        self.record_file(file.digest)
        for each in waiting:
            self.synchronize(each)

    def _commit_edit(self, then: Callable[[], None]) -> None:
        """Give `default` the edited requirepass on all nodes. The ACL must be current.

        After a failure the edit stays in effect on this node, and the next tick tries again.
        """
        self._waiting_for_edit.append(then)
        if len(self._waiting_for_edit) > 1:
            return
        if not self.password_edit.pending or self.rules.get(DEFAULT) in (
            None,
            self.rules_of(DEFAULT),
        ):
            self._finish_edit(True)
            return
        argv = [b"RESPKV.SETUSER", DEFAULT, b"", *self.password_edit.rules(self.rules[DEFAULT])]
        self._submit(argv, self._edit_answered)

    def _edit_answered(self, reply: Reply) -> None:
        if isinstance(reply, CommandError):
            self._finish_edit(False)
            return
        logger.warning(PASSWORD_EDITED)
        self.synchronize(self._finish_edit)

    def _finish_edit(self, is_logged: bool) -> None:
        if is_logged:
            self.password_edit.pending = b""
            self._is_persisted = self._is_persisted and DEFAULT not in self.rules
            self.poll()
            self._on_changed()
        waiting, self._waiting_for_edit = self._waiting_for_edit, []
        for each in waiting:
            each()

    def _submit(self, argv: Argv, answered: Callable[[Reply], None]) -> None:
        """Submit a change of this node's own; an unknown outcome counts as an error."""
        soon = partial(self._answer_soon, answered)
        self._change(argv, InternalClient(0, soon, lambda: soon(CommandError(NOT_CURRENT))))

    def _answer_soon(self, answered: Callable[[Reply], None], reply: Reply) -> None:
        self._loop.call_soon(partial(answered, reply))

    # --- changes -----------------------------------------------------------------------------

    def tick(self) -> None:
        """Pick up committed ACL changes, even if no notification has arrived."""
        self._ticks += 1
        has_edit = self.password_edit.pending and not self._waiting_for_edit
        is_fetch_due = self._ticks % FETCH_TICKS == 0 and not self._replicas()
        if self._awaits_data or has_edit or is_fetch_due:
            self.refresh(lambda: None)
        else:
            self.poll()

    def learn(self, users: Users) -> None:
        """Store an ACL fetched from a peer, unless a newer one is known."""
        self._fetched = [max([users, *self._fetched], key=lambda each: each.version)]

    def newest(self) -> Users | None:
        """Return the newest committed ACL that this node knows."""
        users = [replica.committed_users for replica in self._replicas()]
        return max(users + self._fetched, key=lambda each: each.version, default=None)

    def poll(self) -> None:
        """Apply and persist the newest committed ACL that this node knows."""
        if self._awaits_data:
            return
        newest = self.newest()
        if newest is not None and newest.version > self._version:
            self._apply(newest)
        if not (self._is_persisted or self.acl_unverified):
            parts = filter(None, [self._marker or NO_FILE, self._password_record()])
            with suppress(OSError):  # perhaps a full disk: the next poll retries
                self._persist({**self.rules, MARKER: BEFORE_RECORD.join(parts)})
                self._is_persisted = True

    def _apply(self, users: Users) -> None:
        self.confirmed_version = -1
        is_first = self._version < 0
        if users.version > self._version + 1:  # a user may have been deleted in between
            self.logins_confirmed = 0
        edit = self.password_edit
        edit.note_removed(users.removed)
        has_dropped_edit = edit.review(users.rules.get(DEFAULT))
        asked_password, default = self.requires_password, self._default
        before, self.rules = self.rules, dict(users.rules)
        if self._semantics_in_use() < REMOVED_PASSWORDS_SEMANTICS:  # the leader may keep no digests
            lost = [each for each in default.passwords if each not in self._default.passwords]
            edit.note_removed(map(digest_of, lost))
        if asked_password and not self.requires_password:
            logger.warning(NOW_OPEN)
        self._version = users.version
        self._is_persisted = self._is_persisted and before == self.rules and not self.acl_unverified
        self._is_persisted = self._is_persisted and not (users.removed or has_dropped_edit)
        self.acl_unverified = False
        self._on_changed()
        for client in list(self._clients.values()):
            name = client.login.user_name
            user = self.find(name)
            is_changed = (
                before.get(name) != self.rules.get(name)
                or client.login.certificate_names
                or has_dropped_edit
            )
            if client.login.changes_users or (
                self.may_stay(client) and not (is_changed and self._has_stale_login(client))
            ):
                if is_changed and user is not None:
                    self._recheck_blocked(client, user)
                client.switch_user(self._principal(name), user or User())
            else:
                client.switch_user(
                    self._principal(name), User()
                )  # denies the commands already sent
                self._close(client)
        if is_first:
            edit.warn_if_unused(self._default)

    def _recheck_blocked(self, client: Session, user: User) -> None:
        """End a client's blocked call that the new rules of its user deny."""
        call = client.blocked
        if not isinstance(call, BlockedClientCall) or not call.argv:
            return
        refusal = user.denial(resolve_logged(call.argv), call.argv)
        if refusal is not None:
            name = client.login.user_name
            self.log_denial(client, refusal.kind, b"toplevel", refusal.target, name)
            call.refuse(CommandError(refusal.message(name)))

    def _has_stale_login(self, client: Session) -> bool:
        """Return whether a client must be closed because its credentials are no longer valid.

        In Redis an existing login survives a password change. Here there are two exceptions: this
        node may have accepted the login after the change, unaware of it; and a connection of the
        HTTP server is reused for new callers. The first also ends a login whose certificate now
        names another user, so that a node which lacked that user does not leave it `default`.
        """
        if client.login.number <= self.logins_confirmed and client.name != HTTP_CLIENT:
            return False
        if certified := self.certified_user(client.login.certificate_names or []):
            return certified != client.login.user_name
        if client.login.certificate_names and client.login.user_name != DEFAULT:
            return True
        user = self.find(client.login.user_name)
        return client.login.authenticated and (
            user is None or not user.accepts(client.login.password)
        )

    def password_changed(self, old_hash: bytes) -> None:
        """Handle a CONFIG SET of this node's requirepass: close the outdated HTTP connections."""
        self.password_edit.note_removed(filter(None, [digest_of(old_hash)]))
        for client in list(self._clients.values()):
            self.close_outdated_http(client)

    def close_stale_logins(self) -> None:
        """Close the clients whose login does not survive a change of the shared requirepass."""
        for client in list(self._clients.values()):
            if not client.login.changes_users and self._has_stale_login(client):
                client.switch_user(self._principal(client.login.user_name), User())
                self._close(client)

    def end_old_logins(self, is_named: Callable[[bytes], bool]) -> None:
        """Close these users' clients whose password is gone, now or once the ACL is confirmed."""
        self._logins += 1
        self.confirmed_version = -1
        for client in self._clients.values():
            if is_named(client.login.user_name):
                client.login.number = self._logins
        self.close_stale_logins()

    def close_outdated_http(self, client: Session) -> None:
        """Close a connection of the HTTP server if its credentials are no longer valid.

        Also called when a client sets its name, because the HTTP server does that after AUTH.
        """
        if client.name == HTTP_CLIENT and self._has_stale_login(client):
            self._close(client)

    def may_stay(self, client: Session) -> bool:
        """Return whether a client's user exists and may access all its subscribed channels."""
        user = self.find(client.login.user_name)
        return user is not None and _may_listen(client, user)

    def changed(self) -> None:
        """Handle an ACL change that a local replica has applied, but may not have committed yet."""
        self._loop.call_soon(self._poll_until_committed)

    def _poll_until_committed(self) -> None:
        self.poll()
        if any([replica.is_ahead for replica in self._replicas()]):
            self._loop.call_later(COMMIT_POLL_SECONDS, self._poll_until_committed)

    def refresh(self, then: Callable[[], None]) -> None:
        """Load all committed ACL changes, and commit an edited requirepass; then call `then`.

        Every ACL change begins with this, so the edit cannot overwrite a later change.
        """
        self.synchronize(partial(self._commit_pending_edit, then))

    def _commit_pending_edit(self, then: Callable[[], None], is_current: bool) -> None:
        if is_current and self.password_edit.pending:
            self._loop.call_soon(partial(self._commit_edit, then))
        else:
            then()

    def synchronize(self, done: Callable[[bool], None]) -> None:
        """Load all ACL changes; `done` gets whether a leader has confirmed that none is missing."""
        self._confirm_acl(partial(self._confirmed, done, self._file, self._logins))

    def _confirmed(
        self, done: Callable[[bool], None], file: AclFile | None, logins: int, are_current: bool
    ) -> None:
        """`file` and `logins` are those from before the confirmation."""
        if are_current and file is not None:
            self._loop.call_soon(
                lambda: self._load_file(file, done) if self._file else self.synchronize(done)
            )
            return
        self._awaits_data = self._awaits_data and not are_current
        self.poll()
        if are_current:
            self.logins_confirmed = max(logins, self.logins_confirmed)
            if self.logins_confirmed == self._logins and not self.acl_unverified:
                self.confirmed_version = self._version
        done(are_current and not self.acl_unverified)

    def await_confirmation(self, client: Session) -> Wait | None:
        """Make a client wait until the ACL is confirmed, if that is necessary."""
        return self._confirmations.confirm(client) if client.login.acl_state == UNKNOWN else None

    # --- permission checks -------------------------------------------------------------------

    def authenticate(self, client: Session, name: bytes, password: bytes, command: bytes) -> bool:
        """Log a client in as a user; return False if the credentials are wrong."""
        user = self.find(name)
        hashed = self.hash_logins.password_hash(password) if name == DEFAULT else hash_of(password)
        if user is None or not user.accepts(hashed):
            self.log_denial(client, PASSWORD, b"toplevel", command, name)
            return False
        self._log_in(client, name, user, hashed)
        client.authenticate()
        return True

    def check(self, client: Session, command: Command, argv: Argv) -> None:
        """Check a command against the client's permissions.

        Raises:
            CommandError: the user may not run it with these arguments, or the ACL is unconfirmed.
        """
        user = client.permissions
        if command.flags & NO_AUTH:
            return
        if command.name == b"CONFIG|GET":
            client.login.sees_secrets = client.login.acl_state == CURRENT
        if client.login.acl_state == UNSURE and not allowed_without_quorum(command, argv):
            works_locally = user is None and changes_node(command, argv) and not self.acl_unverified
            raise CommandError(ONLY_LOCAL if works_locally else NOT_CURRENT)
        if user is None:
            return
        if self.acl_unverified and client.login.limited_user and command.flags & SCRIPT:
            # The script would be checked against the replicated ACL.
            raise CommandError(NOT_CURRENT)
        refusal = user.denial(command, argv)
        if refusal is not None:
            client.last_command = command.display_name
            context = b"toplevel" if client.transaction is None else b"multi"
            self.log_denial(client, refusal.kind, context, refusal.target, client.login.user_name)
            raise CommandError(refusal.message(client.login.user_name))
        sorting = sort_denial(user, command, argv)
        if sorting and client.transaction is None:  # otherwise EXEC reports it, as in Redis
            raise CommandError(sorting)

    def refusal_in_exec(self, client: Session, argv: Argv) -> CommandError | None:
        """Return the error for a queued command that is no longer permitted, or None."""
        user = client.permissions
        if user is None:
            return None
        command = resolve(argv)
        refusal = user.denial(command, argv)
        if refusal is not None:
            self.log_denial(client, refusal.kind, b"multi", refusal.target, client.login.user_name)
            return CommandError(CHANGED % REASONS_IN_EXEC[refusal.kind])
        sorting = sort_denial(user, command, argv)
        return CommandError(sorting) if sorting else None

    def log_denial(
        self, client: Session, kind: int, context: bytes, target: bytes, user: bytes
    ) -> None:
        """Record a denial in ACL LOG."""
        self._note((kind, context, target, user), describe(client, self._now_ms() / 1000))

    def log_script_denial(self, client_id: int, user: bytes, kind: int, target: bytes) -> None:
        """Record a script's denial in ACL LOG; the calling client may be on another node."""
        client = self._clients.get(client_id)
        if client is None:
            self._note((kind, b"lua", target, user), "")
        else:
            self.log_denial(client, kind, b"lua", target, user)

    def log_sentinel_denial(self, kind: int, target: bytes, user: bytes, client: str) -> None:
        """Record a denial on the Sentinel port in ACL LOG; `client` describes the connection."""
        self._note((kind, b"toplevel", target, user), client)

    def _note(self, key: tuple[int, bytes, bytes, bytes], client: str) -> None:
        refused = AclLogEntry(key, self._now_ms(), client.encode())
        self.log.add(refused, self._config["acllog-max-len"])


def _may_listen(client: Session, user: User) -> bool:
    """Return whether a user may access all channels and patterns that a client subscribes to."""
    subscriptions = client.subscriptions
    return subscriptions is None or all(
        [
            user.may_subscribe(name, kind is PATTERN)
            for kind, names in subscriptions.names.items()
            for name in names
        ]
    )
