"""Planted bugs in ACLs and passwords."""

from tests.planted_bugs.bug import REVOKING, PlantedBug

_CONDITIONAL = "tests/replication/cluster/security/test_conditional_commands.py::"
_MISSED = _CONDITIONAL + "test_a_node_that_missed_a_change_runs_nothing_for_the_old_login"

BUGS = [
    PlantedBug(
        "conditional command runs under a newer ACL",
        "replication/replica/principal.py",
        [("return self.is_conditional and self.version", "return False and self.version")],
        test=_MISSED + "[reconnected-follower]",
    ),
    PlantedBug(
        "conditional command is a stale read",
        "server/node/acl/conditional.py",
        [("if client.reads_followers and flags & (WRITE | MAY_STORE) != WRITE:", "if False:")],
        test=_MISSED + "[follower]",
    ),
    PlantedBug(
        "conditional command runs on the connection",
        "server/node/acl/conditional.py",
        [('return command.name in (b"MULTI", b"WATCH")', "return True")],
        test=_MISSED + "[follower]",
    ),
    PlantedBug(
        "conditional command is a transaction without keys",
        "server/node/acl/conditional.py",
        [("return _has_data_commands_only(client)", "return True")],
        test=_MISSED + "[cluster]",
    ),
    PlantedBug(
        "conditional command is in flight during an ACL change",
        "server/node/acl/conditional.py",
        [("self._drain(DRAIN_MS).then(lambda _: then())", "then()")],
        test=_CONDITIONAL + "test_a_change_does_not_overtake_a_write_that_a_link_has_lost",
    ),
    PlantedBug(
        "deleted user accepted without an ACL check",
        "server/node/acl/access_control.py",
        [
            (
                "acl_state == UNKNOWN else",
                "acl_state == UNKNOWN and not client.permissions else",
            )
        ],
        simulation=REVOKING,
    ),
    PlantedBug(
        "fast path trusts the ACL of a stale replica",
        "server/node/node.py",
        [("            and replica.is_current()\n", "")],
        test="tests/replication/cluster/security/test_users.py::"
        "test_a_cut_off_node_does_not_rely_on_its_last_confirmation_of_the_acl",
    ),
    PlantedBug(
        "permissions rechecked on one replica only",
        "replication/replica/execution/replay.py",
        [("checked(handler, self._principal, keyspace)", "handler")],
        simulation=REVOKING,
    ),
    PlantedBug(
        "node joins without the password",
        "replication/cluster/authentication.py",
        [("(theirs, own) in _OPENING", "False")],
        test="tests/replication/cluster/security/test_passwords.py::"
        "test_a_node_cannot_ask_to_join_until_it_has_a_password",
    ),
    PlantedBug(
        "member restarts without its password",
        "server/member/membership/member_options.py",
        [("raise ForeignDirectory(NO_PASSWORD)", "pass")],
        test="tests/replication/cluster/security/test_passwords.py::"
        "test_a_password_is_introduced_and_changed_node_by_node_but_not_lost",
    ),
    PlantedBug(
        "empty aclfile opens the server",
        "data/acl/file.py",
        [("return not self._words", "return False")],
        test="tests/data/acl/test_empty_file.py",
    ),
    PlantedBug(
        "a confirmation skips a replica that is ahead",
        "server/node/acl/access_control.py",
        [
            (
                "committed_users for replica in self._replicas()]",
                "committed_users for replica in self._replicas() if not replica.is_ahead]",
            )
        ],
        test="tests/replication/cluster/security/test_users.py::"
        "test_a_new_leader_knows_the_last_deletion_while_it_has_uncommitted_scripts",
    ),
]
