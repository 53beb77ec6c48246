"""Who a client is logged in as, and whether the ACL that says so is known to be current.

`acl_state` returns to UNKNOWN with each input, and after a blocked call. A confirmation that began
later then makes it CURRENT, or UNSURE if no leader answered.
"""

from typing import Final

from respkv.data.acl.prepared import PreparedPermissions
from respkv.data.commands.table import Command
from respkv.replication.replica.principal import NODE

UNKNOWN: Final = 0
CURRENT: Final = 1
UNSURE: Final = 2

LOGIN_ENDED: Final = b"its user, password or permissions have changed"


class Login:
    """The part of a session that `AccessControl` maintains."""

    def __init__(self) -> None:
        self.user_name = b"default"
        self.authenticated = False
        self.is_peer_only = False  # protected mode allows it only requests signed with the secret
        self.was_authenticated = False  # before a RESET
        self.password = b""  # hash of the password that the client authenticated with
        self.certificate_names: list[bytes] | None = None  # if they chose the user, or `default`
        self.number = 0  # of that login on this node
        self.acl_state = UNKNOWN
        self.sees_secrets = False  # the ACL was current when its last CONFIG GET arrived
        self.changes_users = False  # its ACL change is answered even if that deletes its user
        self.prepared: PreparedPermissions | None = None  # those of `Session.permissions`
        self.limited_user = b""  # the user whose permissions limit its scripts; empty: no limit
        self.wrapped: dict[Command, Command] = {}  # the results of `Session.as_user`
        # Takes effect once all commands that were allowed under the older ACL are answered.
        self.next_principal = NODE
        self.conditional_principal = NODE  # the conditional form of `next_principal`
