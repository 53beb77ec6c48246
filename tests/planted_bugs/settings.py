"""Planted bugs in the options that all nodes share."""

from tests.planted_bugs.bug import PlantedBug

_TESTS = "tests/cluster/settings/"

BUGS = [
    PlantedBug(
        "snapshot forgets the shared options",
        "keyspace/keyspace.py",
        [("(self.libraries, self.users, self.settings)", "(self.libraries, self.users)")],
        test=_TESTS + "test_restarts.py::test_snapshots_keep_the_options",
    ),
    PlantedBug(
        "repeated edit undoes a later CONFIG SET",
        "node/shared_settings.py",
        [('self.edits[name] = stored["edits"][name]', "self.edits[name] = UNCONFIRMED")],
        test=_TESTS + "test_restarts.py::"
        "test_an_edit_that_a_crash_repeats_does_not_undo_a_later_change",
    ),
    PlantedBug(
        "start without requirepass removes the shared password",
        "node/shared_settings.py",
        [("self.edits.pop(PASSWORD, None)", "pass")],
        test=_TESTS + "test_password.py::test_a_restart_changes_the_password_but_never_removes_it",
    ),
]
