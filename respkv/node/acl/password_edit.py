"""Decides whether `requirepass` was edited after the user `default` got ACL rules of its own.

Those rules are stored, and hold the user's passwords. An edit must replace them at the restart, and
an unedited option must not undo ACL SETUSER. So the node stores a *record* with its ACL: a digest of
the configured password, and of each password that `default` has lost since the node started.

A configuration that now has one of the lost passwords was edited while that password was in use,
as in a rotation. Its removal came later, and wins.
"""

from typing import Final

from respkv.acl.user import User, hash_of, user_of
from respkv.config import Config
from respkv.config.tokenizer import to_bytes

_DIGEST_LENGTH: Final = 16
_NO_PASSWORD: Final = b"-"


class PasswordEdit:
    """The record of one node, and the edit that its start has found."""

    def __init__(self, config: Config) -> None:
        self.pending = b""  # the hash of the edited password, until the log has it
        self._config = config
        self._earlier = _NO_PASSWORD  # the digest of the last configured password that is no edit
        self._lost: list[bytes] = []

    def find(self, record: bytes, stored: bytes | None, is_open: bool, has_changed: bool) -> None:
        """Compare the configuration with the record that the previous process has left.

        `stored` has that process's rules of `default`, and `is_open` says whether the user now needs
        no password. Without a record, `has_changed` is the verdict of the shared options' file.
        """
        hashed = self._configured()
        if record:
            self._earlier, *lost = record.split()
            has_changed = _digest(hashed) != self._earlier
        else:  # a release without records has ignored the option while it left the user open
            lost = []
            has_changed = has_changed or (is_open and stored is not None)
        known = [*lost, *map(_digest, user_of(stored or b"").passwords)]
        if hashed and has_changed and (is_open or _digest(hashed) not in known):
            self.pending = hashed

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
        return b" ".join([self._earlier, *dict.fromkeys(self._lost)])

    def _configured(self) -> bytes:
        password = self._config.configured.get("requirepass")
        return hash_of(to_bytes(password)) if password else b""


def _digest(hashed: bytes) -> bytes:
    return hashed[:_DIGEST_LENGTH] or _NO_PASSWORD
