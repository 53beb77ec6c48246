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
        "admission: a client that closed at once stays in the queue",
        "node/admission/queue.py",
        [("else:\n            self._count(waiter.commands)", "else:\n            return")],
        simulation="tests overload",
    ),
]
