"""Bugs in the queue in which writers wait while a node is behind."""

from tests.planted_bugs.bug import PlantedBug

BUGS = [
    PlantedBug(
        "admission: the newest writers go first",
        "server/node/admission/queue.py",
        [
            (
                "client, writer in self._waiting.items():",
                "client, writer in reversed(self._waiting.items()):",
            )
        ],
        test="tests/server/node/admission/test_queue.py::test_the_oldest_go_first",
    ),
    PlantedBug(
        "admission: a closed client is dropped",
        "server/node/admission/queue.py",
        [("writer.wait.end()", "client.abort() if client.has_closed else writer.wait.end()")],
        simulation="tests overload",
    ),
]
