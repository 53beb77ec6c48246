"""The simulated cluster behind `simulate`: event loop, client connections and fault injection."""

import asyncio
import errno
from collections.abc import Sequence
from typing import Any, Final

from respkv.testing.simulation.host import PORT_BASE
from respkv.testing.simulation.loop import VirtualLoop
from respkv.testing.simulation.machine import Machine
from respkv.testing.simulation.machines import Machines, addresses_of
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.wire import Wire
from respkv.testing.simulation.world import MILLISECOND, SECOND, World

FAULTS: Final = ("crashes", "cuts", "disconnects", "leader_changes", "node_pauses", "task_pauses")
ANY_NODE: Final = 6379  # acts as a load balancer
FIRST_CLIENT_PORT: Final = 40_000
BETWEEN_FAULTS_MS: Final = (20, 900)
FAULT_MS: Final = (10, 2000)
SETTLING: Final = 30 * SECOND


class ScenarioCluster(Machines[Machine]):
    """A cluster under a random fault schedule. `events` is the timeline shown to the user."""

    def __init__(self, world: World, count: int, options: dict[str, str]) -> None:
        super().__init__(world, count)
        options = {**options, "cluster-peers": addresses_of(count)}
        self.nodes = {number: Machine(self, number, options) for number in self.machine_of}
        self.loop = VirtualLoop(world, self._connect)
        self.events: list[str] = []
        self._began = self.faults_end = 0
        self._wires: list[Wire] = []
        self._wires_made = 0

    def begin(self, faults: Sequence[str], microseconds: int) -> None:
        """Bootstrap without faults, then schedule the given faults over `microseconds`."""
        for node in self.nodes.values():
            node.boot()
        while not self.is_healthy():
            self.world.run_until(self.world.now + 10 * MILLISECOND)
        self._began = self.world.now
        self.faults_end = self._began + microseconds
        # Swarm testing: each seed uses a subset of the faults, as one kind can mask another.
        kinds = [kind for kind in faults if self.world.happens(600)] or faults
        at = 0
        while kinds and (at := at + self._any_time(BETWEEN_FAULTS_MS)) < microseconds:
            self.world.after(at, getattr(self, f"_{self._any(kinds)}"))

    def is_healthy(self) -> bool:
        """Return whether all nodes are running and agree on leaders that are serving.

        Raises:
            Violation: the cluster has not recovered `SETTLING` after the last fault.
        """
        nodes = self.nodes.values()
        if all(
            node.booted and not node.node.loading and node.member.partitions.knows_leaders()
            for node in nodes
        ):
            seen = {tuple(node.member.view.leaders) for node in nodes}
            if len(seen) == 1 and all(each.serving for node in nodes for each in node.led):
                return True
        if self.world.now > self.faults_end + SETTLING:
            complaints = "".join(
                {f": {node.bootstrap_error}" for node in nodes if node.bootstrap_error}
            )
            raise Violation(f"the simulated cluster did not become healthy{complaints}")
        return False

    def note(self, event: str) -> None:
        """Add a line to `events`."""
        self.events.append(f"{(self.world.now - self._began) / SECOND:7.3f} s  {event}")

    # --- connections -------------------------------------------------------------------------

    def _connect(self, host: str, port: int, protocol: Any) -> asyncio.Transport:
        if port != ANY_NODE and port - PORT_BASE not in self.nodes:
            raise OSError(
                errno.ENETUNREACH, f"{host}:{port} is not in the simulation; use its `url`"
            )
        ready = [
            node
            for node in self.nodes.values()
            if node.booted and port in (ANY_NODE, PORT_BASE + node.id)
        ]
        if not ready:
            raise ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
        self._wires_made += 1
        wire = Wire(self.loop, protocol, FIRST_CLIENT_PORT + self._wires_made, self._any(ready))
        self._wires = [*self._open_wires(), wire]
        return wire.near

    def _open_wires(self) -> list[Wire]:
        return [wire for wire in self._wires if not wire.near.is_closing()]

    def disconnect_clients(self, node: Machine | None = None) -> None:
        """Reset the client connections to one node, or to all nodes."""
        for wire in self._wires:
            if node in (None, wire.machine):
                wire.reset()

    def node_died(self, node: Machine, power_loss: bool) -> None:
        """Reset the node's client connections, and schedule its restart."""
        super().node_died(node, power_loss)
        self.disconnect_clients(node)
        how = "loses power" if power_loss else "is killed"
        self.world.after(
            self._lasting(f"node {node.id} {how} and is down"), lambda: self.restart(node)
        )

    # --- faults: `begin` finds each method by the fault's name --------------------------------

    def _any(self, choices: Sequence[Any]) -> Any:
        return choices[self.world.rng.below(len(choices))]

    def _any_time(self, limits_ms: tuple[int, int]) -> int:
        return self.world.between(*limits_ms) * MILLISECOND

    def _lasting(self, event: str) -> int:
        """Record a fault in the timeline, and return its random duration."""
        lasts = max(0, min(self._any_time(FAULT_MS), self.faults_end - self.world.now))
        self.note(f"{event} for {lasts // MILLISECOND} ms")
        return lasts

    def _victim(self) -> Machine:
        """Return a random node; leaders are twice as likely."""
        nodes = list(self.nodes.values())
        victim: Machine = self._any(nodes + [node for node in nodes if node.led])
        return victim

    def _crashes(self) -> None:
        self._victim().crash(power_loss=self.world.happens(500))

    def _cuts(self) -> None:
        node = self._victim()
        links = self.network.isolate(node.id)
        lasts = self._lasting(f"node {node.id} is isolated from the other nodes")
        self.world.after(lasts, lambda: self.network.heal(links))

    def _disconnects(self) -> None:
        if wires := self._open_wires():
            node = self._any(wires).machine
            self.note(f"client connections to node {node.id} are reset")
            self.disconnect_clients(node)

    def _leader_changes(self) -> None:
        choices = [
            (node, replica.partition, voter)
            for node in self.nodes.values()
            for replica in node.led
            for voter in replica.raft.voters
            if voter != node.number
        ]
        if choices:
            node, partition, successor = self._any(choices)
            self.note(
                f"node {node.id} transfers leadership of partition {partition} to node {successor}"
            )
            node.handle(lambda: node.transfer_leadership(partition, successor))

    def _node_pauses(self) -> None:
        node = self._victim()
        if node.alive and not node.paused:
            node.paused = True
            self.world.after(self._lasting(f"node {node.id} is paused"), node.resume)

    def _task_pauses(self) -> None:
        if self.loop.tasks:
            task = self._any(list(self.loop.tasks))
            name = getattr(task.get_coro(), "__name__", "")
            self.loop.pause(task, self._lasting(f"task {task.number}, {name}(), is paused"))
