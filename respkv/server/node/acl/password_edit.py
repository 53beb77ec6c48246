"""Decides whether `requirepass` was edited after the user `default` got ACL rules of its own.

Those rules are stored, and hold the user's passwords. An edit must replace them at the restart, and
an unedited option must not undo ACL SETUSER. So the node stores a *record* with its ACL: a digest of
the configured password, and of each password that `default` has lost since the node started.

A configuration that now has one of the lost passwords was edited while that password was in use,
as in a rotation. Its removal came later, and wins.

A file that declares `default` still has the replaced passwords after an edit. The record has their
digest too, so that loading the file does not revive them.
"""

from typing import Final

from respkv.base.config import Config
from respkv.base.config.tokenizer import to_bytes
from respkv.data.acl.file import AclFile
from respkv.data.acl.user import DEFAULT, User, hash_of, user_of

_DIGEST_LENGTH: Final = 16
_NO_PASSWORD: Final = b"-"
_BEFORE_STALE: Final = b" file "


class PasswordEdit:
    """The record of one node, and the edit that its start has found."""

    def __init__(self, config: Config) -> None:
        self.pending = b""  # the hash of the edited password, until the log has it
        self._config = config
        self._earlier = _NO_PASSWORD  # the digest of the last configured password that is no edit
        self._lost: list[bytes] = []
        self._stale = b""  # the digest of the passwords that the file had at the last edit

    def find(
        self,
        record: bytes,
        stored: bytes | None,
        file: AclFile | None,
        is_open: bool,
        has_changed: bool,
    ) -> None:
        """Compare the configuration with the record that the previous process has left.

        `stored` has that process's rules of `default`, and `is_open` says whether the user now needs
        no password. Without a record, `has_changed` is the verdict of the shared options' file.
        """
        hashed = self._configured()
        record, _, self._stale = record.partition(_BEFORE_STALE)
        if record:
            self._earlier, *lost = record.split()
            has_changed = _digest(hashed) != self._earlier
        else:  # a release without records has ignored the option while it left the user open
            lost = []
            has_changed = has_changed or (is_open and stored is not None)
        known = [*lost, *map(_digest, user_of(stored or b"").passwords)]
        if hashed and has_changed and (is_open or _digest(hashed) not in known):
            self.pending = hashed
        if hashed and has_changed and file is not None and DEFAULT in file.rules:
            declared = user_of(file.rules[DEFAULT])
            self._stale = b"" if hashed in declared.passwords else _digest_of_all(declared)

    def keep_passwords(self, file: AclFile, current: User) -> None:
        """Give the file's `default` the current passwords, if it still has those before an edit."""
        declared = User(file.rules.get(DEFAULT, b""))
        if DEFAULT not in file.rules or _digest_of_all(declared) != self._stale:
            self._stale = b""
        elif current.passwords:
            for rule in b"resetpass", *[b"#" + each for each in current.passwords]:
                declared.apply(rule)
            file.rules[DEFAULT] = declared.describe()

    def note_saved(self) -> None:
        """Note that the file has the current passwords again."""
        self._stale = b""

    def rules(self) -> list[bytes]:
        """Return the ACL rules that apply the pending edit."""
        return [b"resetpass", b"#" + self.pending]

    def applied_to(self, stored: bytes) -> bytes:
        """Return the stored rules of `default` with the pending edit, if they lack its password."""
        if not self.pending or self.pending in user_of(stored).passwords:
            return stored
        user = User(user_of(stored).describe())
        for rule in self.rules():
            user.apply(rule)
        return user.describe()

    def note_change(self, before: User, after: User) -> None:
        """Remember the passwords that a change of `default` has removed."""
        self._lost += [_digest(each) for each in before.passwords if each not in after.passwords]

    def record(self, default: User) -> bytes:
        """Return the record for the next start."""
        hashed = self._configured()
        # A start that has forgotten the option must not make the next one look like an edit.
        if not self.pending and (hashed or default.without_password):
            self._earlier = _digest(hashed)
        record = b" ".join([self._earlier, *dict.fromkeys(self._lost)])
        return record + _BEFORE_STALE + self._stale if self._stale else record

    def _configured(self) -> bytes:
        password = self._config.configured.get("requirepass")
        return hash_of(to_bytes(password)) if password else b""


def _digest(hashed: bytes) -> bytes:
    return hashed[:_DIGEST_LENGTH] or _NO_PASSWORD


def _digest_of_all(user: User) -> bytes:
    return _digest(
        hash_of(b"nopass" if user.without_password else b" ".join(sorted(user.passwords)))
    )
