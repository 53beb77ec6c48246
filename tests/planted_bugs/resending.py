"""Bugs that let an abandoned write come back, or let planned work double a write."""

from tests.planted_bugs.bug import PlantedBug

_DELAYS = "tests resending --only delays"
_PLANNED = "tests resending --only planned"

BUGS = [
    PlantedBug(
        "planned: transfer with writes in flight",
        "node/replicated/write_hold.py",
        [("return self._is_drained", "return True")],
        simulation=_PLANNED,
    ),
    PlantedBug(
        "planned: held writes run before clients close",
        "node/replicated/write_hold.py",
        [("yield self._closing_ms() / 1000", "pass")],
        simulation=_PLANNED,
    ),
    PlantedBug(
        "planned: a stopping node drops its replies",
        "node/frontend/draining.py",
        [("if not client.is_answered:", "if False:")],
        simulation=_PLANNED,
    ),
]
