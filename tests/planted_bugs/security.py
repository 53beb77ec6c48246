"""Planted bugs in ACLs and passwords."""

from tests.planted_bugs.bug import REVOKING, PlantedBug

BUGS = [
    PlantedBug(
        "deleted user accepted without an ACL check",
        "node/acl/access_control.py",
        [
            (
                "if client.acl_state != UNKNOWN:",
                "if client.acl_state != UNKNOWN or client.permissions:",
            )
        ],
        simulation=REVOKING,
    ),
    PlantedBug(
        "fast path trusts the ACL of a stale replica",
        "node/node.py",
        [("            and replica.is_current()\n", "")],
        test="tests/cluster/security/test_users.py::"
        "test_a_cut_off_node_does_not_rely_on_its_last_confirmation_of_the_acl",
    ),
    PlantedBug(
        "permissions rechecked on one replica only",
        "replica/apply/replay.py",
        [("        handler = checked(handler, principal, keyspace)\n", "")],
        simulation=REVOKING,
    ),
    PlantedBug(
        "node joins without the password",
        "cluster/authentication.py",
        [("(theirs, own) in _OPENING", "False")],
        test="tests/cluster/security/test_passwords.py::"
        "test_a_node_cannot_ask_to_join_until_it_has_a_password",
    ),
    PlantedBug(
        "member restarts without its password",
        "node/cluster/member_options.py",
        [("raise ForeignDirectory(NO_PASSWORD)", "pass")],
        test="tests/cluster/security/test_passwords.py::"
        "test_a_password_is_introduced_and_changed_node_by_node_but_not_lost",
    ),
    PlantedBug(
        "empty aclfile opens the server",
        "acl/file.py",
        [("return not self._words", "return False")],
        test="tests/acl/test_empty_file.py",
    ),
]
