"""Who may use the Sentinel port, and who may start a failover there.

With `sentinel-password`, that password grants both. Without it the port is open for discovery, and
a failover needs what the user `default`, or that of the client's certificate, needs on a client
port. Otherwise the Sentinel port would be a way around the password, the ACL or the client
certificates of the data.
"""

import hmac
from typing import Final

from respkv.base.config.tokenizer import to_bytes
from respkv.base.errors import CommandError, WrongPassword
from respkv.data.acl.user import DEFAULT, hash_of
from respkv.data.commands.table import resolve
from respkv.server.node.acl.acl_log import PASSWORD
from respkv.server.node.node import Node

_NEEDS_LOGIN: Final = (
    b"NOAUTH SENTINEL FAILOVER needs authentication: send AUTH with sentinel-password or, if that "
    b"is not set, with the password of the default user. Other users must use a client port"
)
_NEEDS_TLS: Final = (
    b"NOPERM this node has no plaintext client port: send SENTINEL FAILOVER over TLS, or set "
    b"sentinel-password"
)


class Login:
    """The credentials of one connection."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._was_logged_in = not node.config["sentinel-password"]
        self._password_hash = b""
        self._user: bytes | None = None  # of the last AUTH
        self.certificate_names: list[bytes] = []

    @property
    def is_logged_in(self) -> bool:
        """Whether the client may run commands. As in Redis, a new password ends no login."""
        return self._was_logged_in or not self._node.config["sentinel-password"]

    def authenticate(self, user: bytes, password: bytes, client: str) -> None:
        """Log in. Without `sentinel-password` this never fails: many clients send the data's.

        `client` describes the connection, for ACL LOG.

        Raises:
            CommandError: the credentials are wrong.
        """
        hashed = hash_of(password) if user == DEFAULT else b""
        if self._node.config["sentinel-password"] and not self._is_sentinel_password(hashed):
            self._node.users.log_sentinel_denial(PASSWORD, b"AUTH", user, client)
            raise WrongPassword()
        self._was_logged_in, self._user, self._password_hash = True, user, hashed

    def check_failover(self, has_tls: bool, client: str) -> None:
        """Check the credentials against the current passwords and permissions.

        Raises:
            CommandError: the client may not start a failover.
        """
        config, users = self._node.config, self._node.users
        if config["sentinel-password"]:
            if not self._is_sentinel_password(self._password_hash):
                raise CommandError(_NEEDS_LOGIN)
            return
        if not (has_tls or config["port"]):
            raise CommandError(_NEEDS_TLS)
        default = users.find(DEFAULT)
        name = DEFAULT if default is not None and default.accepts(self._password_hash) else None
        if name is None or self._user != DEFAULT:
            name = users.certified_user(self.certificate_names) or name
        user = None if name is None else users.find(name)
        if name is None or user is None or users.acl_unverified:
            if self._user is not None:  # as on a client port, only a failed login is logged
                users.log_sentinel_denial(PASSWORD, b"AUTH", self._user, client)
            raise CommandError(_NEEDS_LOGIN)
        denial = user.denial(resolve([b"FAILOVER"]), [b"FAILOVER"])
        if denial is not None:
            users.log_sentinel_denial(denial.kind, denial.target, name, client)
            raise CommandError(denial.message(name))

    def _is_sentinel_password(self, hashed: bytes) -> bool:
        expected = hash_of(to_bytes(self._node.config["sentinel-password"]))
        return hmac.compare_digest(hashed, expected)
