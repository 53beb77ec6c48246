"""Bugs in the redelivery of jobs, in the order of the rules in replica/REQUESTS.md."""

from tests.planted_bugs.bug import PlantedBug

_SEEDS = "tests redelivery"
_TESTS = "tests/replication/replica/test_redelivery.py::"
_CONFIRMATIONS = "replication/replica/core/confirmations.py"
_HOLD = "server/node/delivery_hold.py"


def _bug(name: str, old: str, new: str, file: str = _CONFIRMATIONS, test: str = "") -> PlantedBug:
    test = test and _TESTS + test
    return PlantedBug(f"redelivery: {name}", file, [(old, new)], simulation=_SEEDS, test=test)


BUGS = [
    _bug("all keys of a call are marked", 'else b"0" for key', 'else b"1" for key'),
    _bug("BLMPOP is not marked", "not in LIST_POPS", 'not in (b"BLPOP", b"BRPOP")'),
    _bug(
        "a pop without a reply is marked",
        " or client.is_muted:",
        ":",
        test="test_other_pops_are_never_redelivered",
    ),
    _bug(
        "input confirms nothing", "session.confirm_pops()", "pass", "server/frontend/connection.py"
    ),
    _bug("input before the reply ends the hold", "_has_ended(replica, pops[0])", "True"),
    _bug("no tick confirms", "if self._unlogged and not self._is_carried:", "if False:"),
    _bug(
        "a lost confirmation is not repeated",
        "if token in table:",
        "if False:",
        test="test_a_confirmation_outlasts_a_time_without_a_leader",
    ),
    _bug(
        "a pipeline holds all its pops",
        "len(pops) >= PIPELINED_MAX",
        "False",
        test="test_a_long_pipeline_keeps_only_its_last_jobs",
    ),
    _bug(
        "a close in a pipeline returns a job",
        "_has_ended(replica, pops[0])",
        "replica.is_idle(client)",
        test="test_a_close_confirms_a_job_although_its_pipeline_goes_on",
    ),
    _bug(
        "a close near a failure confirms",
        "if is_suspect or ",
        "if ",
        test="test_a_close_near_a_failure_returns_the_job_of_a_worker",
    ),
    _bug("a first pop is suspect too", "client.blocking_calls > 1", "client.blocking_calls > 0"),
    _bug("an old failure still counts", "max(time_ms - SUSPECT_MS, self", "max(0, self"),
    PlantedBug(
        "redelivery: an unwritten reply confirms",
        _CONFIRMATIONS,
        [("if reached_bytes < _end_of(pops[0], delivery):", "if False:")],
        test="tests/server/node/frontend/test_closing_consumers.py"
        "::test_a_close_in_the_middle_of_the_reply_loses_no_job",
    ),
    _bug("a close that crosses the reply confirms", "if token in unreceived:", "if False:"),
    _bug(
        "a half-close returns the job",
        "and not is_broken(self.socket.transport)",
        "and False",
        "server/frontend/client_session.py",
    ),
    _bug(
        "silence never confirms",
        "now_ms - pop.received_ms >= SILENT_MS",
        "False",
        test="test_a_confirmed_job_does_not_return[silence]",
    ),
    _bug(
        "silence confirms during a failure",
        " and not self._is_near_failure(replica, now_ms)",
        "",
        test="test_silence_confirms_no_job_whose_copy_a_failure_holds_up",
    ),
    _bug(
        "a slow command is a freeze",
        "replica.runtime.freezes",
        "replica.outages.leader_stalls",
        test="test_a_slow_command_doubles_no_job_of_a_worker_that_exits",
    ),
    _bug(
        "a peer's slow command is a failure",
        "is_silent and ",
        "False and ",
        test="test_a_slow_command_doubles_no_job_of_a_worker_that_exits",
    ),
    _bug(
        "a node keeps jobs that no client holds",
        "if token not in self._closed and token not in self._proven:",
        "if False:",
    ),
    _bug("the leader waits for a lost node", "elif node in lost_nodes and", "elif False and"),
    _bug(
        "a stop does not confirm",
        "replica.confirmations.confirm_before_stop(replica)\n    return",
        "pass\n    return",
        _HOLD,
    ),
    _bug("a peer's stop is a failure", "peer not in self.stopped and ", ""),
    _bug("pops resume before a stop ends the quorum", "and keeps_quorum ", "", _HOLD),
    _bug(
        "a stop does not wait for copies",
        "if not _has_new_delivery(replica):",
        "if True:",
        _HOLD,
        test="test_a_stop_lets_every_job_be_copied_that_was_handed_out",
    ),
    _bug(
        "a removed node confirms nothing",
        "tokens = replica.confirmations.prove_before_stop(replica)",
        "tokens = []",
        _HOLD,
        test="test_the_removal_of_a_node_doubles_nothing",
    ),
    _bug(
        "a job returns to the other end",
        "delivery.is_left)",
        "not delivery.is_left)",
        "data/commands/deliveries.py",
        test="test_a_lost_node_returns_its_jobs_to_their_ends_in_order",
    ),
    _bug(
        "a flush keeps deliveries",
        "if each.db == db]",
        "if False]",
        "data/keyspace/deliveries.py",
        test="test_a_return_after_a_change",
    ),
]
