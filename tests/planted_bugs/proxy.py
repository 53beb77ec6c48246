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
]
