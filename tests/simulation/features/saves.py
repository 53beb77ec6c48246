"""An operator sends SAVE and BGSAVE. The final checks compare each checkpoint with the log."""

from respkv.testing.simulation.world import MILLISECOND
from tests.simulation.model.cluster import Cluster
from tests.simulation.workloads.clients import SimulatedClient
from tests.simulation.workloads.keys import Call

REFUSALS = (
    b"ERR Background save already in progress",
    b"ERR the snapshot could not be written; see the log",
)


class Saves:
    """Requests a save every few seconds."""

    def __init__(self) -> None:
        self._next_at = 0

    def burst(self, client: SimulatedClient) -> list[Call]:
        world = client.world
        if world.now < self._next_at:
            return [Call("idle", b"", None, lambda to: to.echo(b""), lambda *_: None)]
        self._next_at = world.now + world.between(500, 4000) * MILLISECOND
        name = b"SAVE" if world.happens(700) else b"BGSAVE"

        def done(*_: object) -> None:
            world.count("saves requested")

        return [Call("save", b"", None, lambda to: to.command(0, name), done)]


def add_saves(cluster: Cluster) -> None:
    """Add the operator."""
    cluster.expected_errors.update(REFUSALS)
    cluster.add_client(Saves())
