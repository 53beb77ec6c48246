"""Planted bugs in the options that all nodes share."""

from tests.planted_bugs.bug import PlantedBug

_TESTS = "tests/replication/cluster/settings/"

BUGS = [
    PlantedBug(
        "snapshot forgets the shared options",
        "data/keyspace/snapshots/state.py",
        [('    _versioned(b"G", lambda keyspace: keyspace.settings),\n', "")],
        test=_TESTS + "test_restarts.py::test_snapshots_keep_the_options",
    ),
    PlantedBug(
        "uncommitted edit undoes a later CONFIG SET",
        "server/node/shared_settings.py",
        [
            (
                "for name in changed if name in self.edits}",
                "for name in changed if self.edits.get(name)}",
            )
        ],
        test=_TESTS + "test_restarts.py::test_config_set_wins_over_an_edit_that_was_not_committed",
    ),
    PlantedBug(
        "start without requirepass removes the shared password",
        "server/node/shared_settings.py",
        [("self.edits.pop(PASSWORD, None)", "pass")],
        test=_TESTS + "test_password.py::test_a_restart_changes_the_password_but_never_removes_it",
    ),
]
