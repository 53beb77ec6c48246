"""Bugs in `respkv proxy`: one for each invariant of its design note, and its rules for jobs."""

from tests.planted_bugs.bug import PlantedBug

BUGS = [
    PlantedBug(
        "a proxy's clients stay at the node that it has left",
        "proxy/proxy.py",
        [("session.move(failed_at)", "pass")],
        test="tests/proxy/test_moves.py::test_a_failed_node_is_only_a_pause",
    ),
    PlantedBug(
        "a proxy's batch has a write behind a setting",
        "proxy/batch.py",
        [("if role > LOOSE:", "if False:")],
        test="tests/proxy/test_broken_links.py::test_a_sample_of_bytes",
    ),
    PlantedBug(
        "a proxy repeats a read after a later write",
        "proxy/seal.py",
        [("elif call.role != LOOSE:", "elif call.role == WRITE:")],
        test="tests/proxy/test_sessions.py::test_a_read_is_not_repeated_after_a_later_write",
    ),
    PlantedBug(
        "a proxy lends an id that is still in use",
        "proxy/tickets.py",
        [("self._free_ids.pop() if", "self._free_ids[-1] if")],
        test="tests/proxy/test_moves.py::test_a_failed_node_is_only_a_pause",
    ),
    PlantedBug(
        "a proxy forwards a part of a short reply",
        "proxy/frames.py",
        [("self.held_bytes <= STREAMED_BYTES", "self.held_bytes <= 0")],
        test="tests/proxy/test_broken_links.py::test_a_sample_of_bytes",
    ),
    PlantedBug(
        "a proxy sends its batch again without a seal",
        "proxy/handshake.py",
        [("if batch.sequence:", "if False:")],
        test="tests/proxy/test_broken_links.py::test_a_sample_of_bytes",
    ),
    PlantedBug(
        "a proxy gives up with a mere close",
        "proxy/session.py",
        [("[unknown for call in self._batch.calls.as_list() if not call.is_own]", "[]")],
        test="tests/proxy/test_giving_up.py::test_a_long_outage_gives_errors_in_time",
    ),
    PlantedBug(
        "a proxy does not confirm the job of an idle worker",
        "proxy/session.py",
        [("if was_attached:\n            self._batch.prepare_seal()", "if was_attached:")],
        test="tests/proxy/test_jobs.py::test_a_job_in_progress_is_not_returned_after_its_node_has_died",
    ),
    PlantedBug(
        "a proxy keeps a sealed ticket for its next batch",
        "proxy/batch.py",
        [
            (
                "self.sequence = self._tickets.next_sequence()\n        self.sent_at",
                'self.sequence = b"1"\n        self.sent_at',
            )
        ],
        test="tests/proxy/test_broken_links.py::test_a_sample_of_bytes",
    ),
    PlantedBug(
        "a proxy restores a setting that was refused",
        "proxy/state.py",
        [("if not is_ok:\n            return", "if False:\n            return")],
        test="tests/proxy/test_sessions.py::test_a_refused_setting_is_not_restored",
    ),
    PlantedBug(
        "a proxy's batch goes on behind a blocking call",
        "proxy/batch.py",
        [("if _blocks(call):\n                break", "if False:\n                break")],
        test="tests/proxy/test_jobs.py::test_the_commands_behind_a_blocking_call_wait_for_it",
    ),
    PlantedBug(
        "a proxy lends its address to a client of another host",
        "proxy/handshake.py",
        [(', *[b"remote"] * is_remote', "")],
        test="tests/proxy/test_sessions.py::test_a_client_of_another_host_is_not_local",
    ),
    PlantedBug(
        "a proxy hands over a pop that comes too late",
        "proxy/replies.py",
        [("if is_late and self", "if False and self")],
        test="tests/proxy/test_jobs.py::test_a_late_pop_goes_back_to_its_list_if_it_can",
    ),
    PlantedBug(
        "a proxy leaves a node that serves its clients",
        "proxy/replies.py",
        [("self._nodes.has_served = True", "pass")],
        test="tests/proxy/test_moves.py::test_a_node_that_serves_its_clients_is_kept_although_its_probe_is_late",
    ),
    PlantedBug(
        "a proxy keeps its clients for another deployment",
        "proxy/nodes.py",
        [("self._owner.deployment_changed()", "pass")],
        test="tests/proxy/test_moves.py::test_another_deployment_is_adopted_after_its_clients_have_got_errors",
    ),
]
