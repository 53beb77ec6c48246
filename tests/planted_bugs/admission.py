"""Bugs in the queue in which writers wait while a node is behind."""

from tests.planted_bugs.bug import PlantedBug

BUGS = [
    PlantedBug(
        "admission: the oldest writers get no share",
        "node/admission/queue.py",
        [("self._take(self._waiting, self._oldest_credit, chosen)", "0")],
        simulation="tests overload",
    ),
    PlantedBug(
        "admission: a closed client loses its place",
        "node/admission/queue.py",
        [("if has_unsubmitted():", "if False:")],
        simulation="tests overload",
    ),
]
