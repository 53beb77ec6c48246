"""The passwords of the HTTP process, which the node that runs it can replace at any time."""

import asyncio
import hmac
from hashlib import sha256
from typing import Any, Final

from respkv.config.tokenizer import to_bytes

REVOKED_SECONDS: Final = 1.0  # for which a request may go on after its password was removed


class Credentials:
    """`login` is the password for the nodes. Callers need one of the passwords with these `hashes`.

    Without `hashes`, callers need `login`, or no password if that is empty.
    """

    def __init__(self, login: str = "", hashes: list[str] | None = None) -> None:
        self.login = login
        self.hashes = hashes or ([hash_password(to_bytes(login))] if login else [])
        self.requests: dict[asyncio.Task[Any], str] = {}  # in progress, with the caller's hash

    def accepts(self, hashed: str) -> bool:
        """Return whether the password with this hash gives access."""
        hashes = self.hashes
        return not hashes or any([hmac.compare_digest(each, hashed) for each in hashes])

    def replace(self, login: str, hashes: list[str]) -> None:
        """Use new passwords, and end the requests that they do not allow. Safe in any thread."""
        self.hashes = hashes  # first, so that an old password never gets the new login
        self.login = login
        for task, hashed in self.requests.copy().items():
            if not self.accepts(hashed):
                task.get_loop().call_soon_threadsafe(_cancel_later, task)


def _cancel_later(task: asyncio.Task[Any]) -> None:
    task.get_loop().call_later(REVOKED_SECONDS, task.cancel)


def hash_password(password: bytes) -> str:
    """Return a password's hash, as ACL LIST shows it."""
    return sha256(password).hexdigest()
