"""The HTTP process's own passwords, which the node that runs it can replace at any time."""

import hmac
from hashlib import sha256

from respkv.base.config.tokenizer import to_bytes


class Credentials:
    """`login` is the process's password for `default`; `hashes` are of that user's passwords.

    If there are any, every request needs a password, and these work even while no node answers.
    """

    def __init__(self, login: str = "", hashes: list[str] | None = None) -> None:
        self.replace(login, hashes)

    def replace(self, login: str, hashes: list[str] | None = None) -> None:
        """Use new passwords; by default, `login` is the only one. Safe in any thread."""
        self.hashes = hashes or ([_hash_of(to_bytes(login))] if login else [])
        self.login = to_bytes(login)

    def knows(self, password: bytes) -> bool:
        """Return whether a password has one of the `hashes`."""
        return any([hmac.compare_digest(each, _hash_of(password)) for each in self.hashes])


def _hash_of(password: bytes) -> str:
    """Return a password's hash, as ACL LIST shows it."""
    return sha256(password).hexdigest()
