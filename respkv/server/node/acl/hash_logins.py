"""Lets the nodes' own HTTP processes log in although their node knows only a password's hash.

A hash alone must never be enough to log in, because the log and the backups hold it. So each node
draws a token at startup, gives it to its HTTP process, and announces the token's digest to its
peers. A known token followed by a hash then stands for the password that has this hash.
"""

from typing import Final, NamedTuple

from respkv.data.acl.user import hash_of

_PREFIX: Final = "respkv-node:"
_OWN: Final = 0  # no member has this number


class Credentials(NamedTuple):
    """The password with which the HTTP process logs in, and the hashes of those that it accepts."""

    login: str
    hashes: list[str]


class HashLogins:
    """This node's token, and the digests of all members' tokens."""

    def __init__(self) -> None:
        self._token = ""
        self._digests: dict[int, str] = {}  # by node number

    def use_token(self, token: str) -> None:
        """Set this node's token, which must be random."""
        self._token = token
        self._digests[_OWN] = hash_of(token.encode()).decode()

    @property
    def own_digest(self) -> str:
        """The digest of this node's token; empty if it has none."""
        return self._digests.get(_OWN, "")

    def set_peer(self, number: int, digest: str) -> None:
        """Accept the token that has this digest in place of the peer's earlier one; "" for none."""
        if number != _OWN:
            self._digests[number] = digest

    def login_for(self, hashed: str) -> str:
        """Return a password that all members treat as the one that has this hash."""
        return f"{_PREFIX}{self._token}:{hashed}"

    def password_hash(self, password: bytes) -> bytes:
        """Return the hash that a client's password stands for."""
        if password.startswith(_PREFIX.encode()):
            token, _, hashed = password[len(_PREFIX) :].partition(b":")
            if hash_of(token).decode() in self._digests.values():
                return hashed
        return hash_of(password)
