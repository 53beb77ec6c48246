"""Decides whether an edited `requirepass` replaces the passwords in the ACL rules of `default`.

An edit must replace them at the restart, and an unedited option must not undo ACL SETUSER. So the
node stores a *record* with its ACL: a digest of the configured password, and of each password that
a command has removed. Without clocks, an edit may be older than any change, so it has no effect if

- a command has removed that password, or
- the passwords have changed in a way that this node had not seen when it started.

Neither holds while `default` needs no password, because any password is safer than none.

A file that declares `default` still has the replaced passwords after an edit. The record has their
digest too, so that loading the file does not revive them.
"""

import logging
from collections.abc import Iterable
from typing import Final

from respkv.base.config import Config
from respkv.base.config.tokenizer import to_bytes
from respkv.data.acl.file import AclFile
from respkv.data.acl.user import DEFAULT, User, digest_of, hash_of, unrestricted_rules, user_of
from respkv.server.node.shared_settings import SharedSettings

logger = logging.getLogger("respkv")

NO_EFFECT: Final = (
    "requirepass has no effect: %s. To replace the passwords of the user default, run "
    "ACL SETUSER default resetpass >PASSWORD, or restart with a requirepass that is new"
)
_OTHERS: Final = "the user default has ACL rules with other passwords"
_REMOVED: Final = "a command has removed this password"
_MISSED: Final = "the passwords were changed while this node was down, perhaps after the edit"
_UNDATED: Final = "the passwords were changed before the upgrade, perhaps after the edit"

_NO_PASSWORD: Final = b"-"
_BEFORE_STALE: Final = b" file "
# Among the digests. 0.9.0 listed only the passwords that its node had seen since it started.
_COMPLETE: Final = b"+"


class PasswordEdit:
    """The record of one node, and the edit that its start has found."""

    def __init__(self, config: Config, settings: SharedSettings) -> None:
        self.pending = b""  # the hash of the edited password, until the log has it
        self._config = config
        self._settings = settings
        self._earlier = _NO_PASSWORD  # the digest of the last configured password that is no edit
        self._removed: dict[bytes, None] = {}
        self._seen: list[set[bytes]] = []  # the passwords that `pending` may replace
        self._stale = b""  # the digest of the passwords that the file had at the last edit
        self._has_warned = False

    def find(self, record: bytes, stored: bytes | None, file: AclFile | None, now: User) -> None:
        """Compare the configuration with the record that the previous process has left.

        `stored` has that process's rules of `default`. `now` is the user that this start enforces,
        which a changed ACL file may have replaced.
        """
        hashed, is_open = self._configured(), now.without_password
        record, _, self._stale = record.partition(_BEFORE_STALE)
        self._earlier, *removed = record.split() or [_NO_PASSWORD]
        self.note_removed(each for each in removed if each != _COMPLETE)
        passwords = user_of(stored or b"").passwords
        if record:
            is_edited = digest_of(hashed) != self._earlier
        elif stored is None:  # `default` may have got rules while this node was down
            is_edited = self._settings.password_before_edit is not None
            passwords = list(filter(None, [self._settings.password_before_edit]))
        else:  # a release without records has ignored the option while it left the user open
            is_edited = is_open
        if not (hashed and is_edited):
            return
        if file is not None and DEFAULT in file.rules:
            declared = user_of(file.rules[DEFAULT])
            self._stale = b"" if hashed in declared.passwords else _digest_of_all(declared)
        self._seen = [set(passwords), set(now.passwords)]
        if is_open or hashed not in passwords:
            self.pending = hashed
        if self.pending and not is_open and removed and _COMPLETE not in removed:
            self._refuse(_REMOVED if self._is_removed(hashed) else _UNDATED)
        self.review(stored if not is_open else None)

    def review(self, stored: bytes | None) -> bool:
        """Drop the pending edit if it must not replace these rules; return whether it did."""
        user = user_of(stored or b"nopass")
        if not self.pending or user.without_password or self.pending in user.passwords:
            return False
        if self._is_removed(self.pending):
            self._refuse(_REMOVED)
        elif set(user.passwords) not in self._seen:
            self._refuse(_MISSED)
        return not self.pending

    def _refuse(self, cause: str) -> None:
        self.pending, self._has_warned = b"", True
        logger.warning(NO_EFFECT, cause)

    def warn_if_unused(self, default: User) -> None:
        """Log that the option is not among the passwords, unless a refusal has said so."""
        hashed = self._config.password_hash
        if hashed and hashed not in default.passwords and not self._has_warned:
            logger.warning(NO_EFFECT, _OTHERS)

    def note_removed(self, digests: Iterable[bytes]) -> None:
        """Remember passwords that a command has removed."""
        self._removed.update(dict.fromkeys(digests))

    def _is_removed(self, hashed: bytes) -> bool:
        return digest_of(hashed) in self._removed or self._settings.has_removed(hashed)

    def keep_passwords(self, file: AclFile, stored: bytes | None) -> None:
        """Give the file's `default` the current passwords, if it still has those before an edit."""
        declared, current = User(file.rules.get(DEFAULT, b"")), user_of(stored or b"")
        if DEFAULT not in file.rules or _digest_of_all(declared) != self._stale:
            self._stale = b""
        elif current.passwords:
            for rule in b"resetpass", *[b"#" + each for each in current.passwords]:
                declared.apply(rule)
            file.rules[DEFAULT] = declared.describe()
        self.keep_removed_out(file, stored)

    def keep_removed_out(self, file: AclFile, stored: bytes | None) -> None:
        """Keep the passwords if the file would return `default` to a removed `requirepass`."""
        current, hashed = user_of(stored or b"nopass"), self._config.password_hash
        is_kept = not current.without_password and hashed not in current.passwords
        if DEFAULT not in file.rules and is_kept and self._is_removed(hashed):
            logins = [b"#" + each for each in current.passwords]
            file.rules[DEFAULT] = user_of(unrestricted_rules(logins)).describe()
            logger.warning(NO_EFFECT, _REMOVED)

    def note_saved(self) -> None:
        """Note that the file has the current passwords again."""
        self._stale = b""

    def rules(self, stored: bytes) -> list[bytes]:
        """Return the ACL rules that apply the pending edit; they fail if a password is gone."""
        return [*[b"!" + each for each in user_of(stored).passwords], b"#" + self.pending]

    def applied_to(self, stored: bytes) -> bytes:
        """Return the stored rules of `default` with the pending edit, if they lack its password."""
        if not self.pending or self.pending in user_of(stored).passwords:
            return stored
        user = User(user_of(stored).describe())
        for rule in self.rules(stored):
            user.apply(rule)
        return user.describe()

    def record(self, default: User) -> bytes:
        """Return the record for the next start."""
        hashed = self._configured()
        # A start that has forgotten the option must not make the next one look like an edit.
        if not self.pending and (hashed or default.without_password):
            self._earlier = digest_of(hashed) or _NO_PASSWORD
        for each in default.passwords:
            if each != self.pending:
                self._removed.pop(digest_of(each), None)
        record = b" ".join([self._earlier, _COMPLETE, *self._removed])
        return record + _BEFORE_STALE + self._stale if self._stale else record

    def _configured(self) -> bytes:
        password = self._config.configured.get("requirepass")
        return hash_of(to_bytes(password)) if password else b""


def _digest_of_all(user: User) -> bytes:
    return digest_of(
        hash_of(b"nopass" if user.without_password else b" ".join(sorted(user.passwords)))
    )
