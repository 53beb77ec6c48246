"""A simulated cluster for somebody's program: its loop, its connections, and what goes wrong."""

import asyncio
import errno
from collections.abc import Callable, Sequence
from typing import Any, Final

from respkv.errors import CommandError
from respkv.node.runtime.snapshot_scheduler import Snapshots
from respkv.simulation.host import PORT_BASE
from respkv.simulation.loop import VirtualLoop
from respkv.simulation.machine import Machine
from respkv.simulation.machines import Machines, addresses_of
from respkv.simulation.violation import Violation
from respkv.simulation.wire import Wire
from respkv.simulation.world import MILLISECOND, SECOND, World

TROUBLES: Final = ("crashes", "cuts", "disconnects", "leader_changes", "node_pauses", "task_pauses")
ANY_NODE: Final = 6379  # the port of a load balancer
FIRST_CLIENT_PORT: Final = 40_000
BETWEEN_TROUBLES_MS: Final = (20, 900)
TROUBLE_MS: Final = (10, 2000)
SETTLING: Final = 30 * SECOND


class NoSnapshots(Snapshots):
    """INFO asks about them; a simulated node makes its own when they are due."""

    def __init__(self, machine: Any) -> None:
        super().__init__(
            machine.config, machine, list, lambda _: None, machine.disk, "", machine.node.alarms
        )
        self._machine = machine

    def start(self, then: Callable[[bool], None] | None = None) -> None:
        """Refuse BGSAVE, and tell SAVE that there is none."""
        if then is None:
            raise CommandError(b"ERR a simulated node takes no orders for snapshots")
        self._machine.call_soon(lambda: then(False))


class Stage(Machines[Machine]):
    """`events` tells in words what has gone wrong."""

    def __init__(self, world: World, count: int, options: dict[str, str]) -> None:
        super().__init__(world, count)
        options = {**options, "cluster-peers": addresses_of(count)}
        self.nodes = {number: Machine(self, number, options) for number in self.places}
        self.loop = VirtualLoop(world, self._connect)
        self.events: list[str] = []
        self._began = self.troubles_end = 0
        self._wires: list[Wire] = []
        self._wires_made = 0

    def begin(self, troubles: Sequence[str], microseconds: int) -> None:
        """Form the cluster in peace; from then on troubles come for so long."""
        for node in self.nodes.values():
            node.boot()
        while not self.is_whole():
            self.world.run_until(self.world.now + 10 * MILLISECOND)
        self._began = self.world.now
        self.troubles_end = self._began + microseconds
        # Some of the kinds in each seed: with all of them at once, one hides what another would show.
        kinds = [kind for kind in troubles if self.world.happens(600)] or troubles
        at = 0
        while kinds and (at := at + self._any_time(BETWEEN_TROUBLES_MS)) < microseconds:
            self.world.after(at, getattr(self, f"_{self._any(kinds)}"))

    def is_whole(self) -> bool:
        """Return whether all nodes run and agree on leaders that serve.

        Raises:
            Violation: that is not so, long after the last trouble.
        """
        nodes = self.nodes.values()
        if all(node.booted and node.member.partitions.knows_leaders() for node in nodes):
            seen = {tuple(node.member.view.leaders) for node in nodes}
            if len(seen) == 1 and all(each.serving for node in nodes for each in node.led):
                return True
        if self.world.now > self.troubles_end + SETTLING:
            complaints = "".join({f": {node.complaint}" for node in nodes if node.complaint})
            raise Violation(f"the simulated cluster does not come together{complaints}")
        return False

    def note(self, event: str) -> None:
        """Add a line to `events`."""
        self.events.append(f"{(self.world.now - self._began) / SECOND:7.3f} s  {event}")

    # --- connections -------------------------------------------------------------------------

    def _connect(self, host: str, port: int, protocol: Any) -> asyncio.Transport:
        if port != ANY_NODE and port - PORT_BASE not in self.nodes:
            raise OSError(errno.ENETUNREACH, f"a simulation has no {host}:{port}: use its `url`")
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

    def hang_up(self, node: Machine | None = None) -> None:
        """Break the connections of clients with a node, or with all."""
        for wire in self._wires:
            if node in (None, wire.machine):
                wire.break_off()

    def node_joined(self, node: Machine) -> None:
        """Give it what only a program's commands ask for."""
        super().node_joined(node)
        inside = node.node
        inside.listen = lambda: None
        inside.snapshots = NoSnapshots(node)
        inside.tracking.update_watching()

    def node_died(self, node: Machine, power_loss: bool) -> None:
        """Its clients lose their connections; after a while it is back."""
        super().node_died(node, power_loss)
        self.hang_up(node)
        how = "loses power" if power_loss else "is killed"
        self.world.after(
            self._lasting(f"node {node.id} {how}, and is down"), lambda: self.restart(node)
        )

    # --- troubles, by their names ------------------------------------------------------------

    def _any(self, choices: Sequence[Any]) -> Any:
        return choices[self.world.chance.below(len(choices))]

    def _any_time(self, limits_ms: tuple[int, int]) -> int:
        return self.world.between(*limits_ms) * MILLISECOND

    def _lasting(self, event: str) -> int:
        """Note a trouble, and return how long it lasts."""
        lasts = max(0, min(self._any_time(TROUBLE_MS), self.troubles_end - self.world.now))
        self.note(f"{event} for {lasts // MILLISECOND} ms")
        return lasts

    def _victim(self) -> Machine:
        """Return any node; those that lead are twice as likely."""
        nodes = list(self.nodes.values())
        victim: Machine = self._any(nodes + [node for node in nodes if node.led])
        return victim

    def _crashes(self) -> None:
        self._victim().crash(power_loss=self.world.happens(500))

    def _cuts(self) -> None:
        node = self._victim()
        links = self.network.isolate(node.id)
        lasts = self._lasting(f"node {node.id} is cut off from the others")
        self.world.after(lasts, lambda: self.network.mend(links))

    def _disconnects(self) -> None:
        if wires := self._open_wires():
            node = self._any(wires).machine
            self.note(f"the connections of clients with node {node.id} break")
            self.hang_up(node)

    def _leader_changes(self) -> None:
        choices = [
            (node, replica.partition, voter)
            for node in self.nodes.values()
            for replica in node.led
            for voter in replica.raft.voters
            if voter != node.number
        ]
        if choices:
            node, partition, heir = self._any(choices)
            self.note(f"node {node.id} hands the lead of partition {partition} to node {heir}")
            node.handle(lambda: node.hand_over(partition, heir))

    def _node_pauses(self) -> None:
        node = self._victim()
        if node.alive and not node.paused:
            node.paused = True
            self.world.after(self._lasting(f"node {node.id} stands still"), node.resume)

    def _task_pauses(self) -> None:
        if self.loop.tasks:
            task = self._any(list(self.loop.tasks))
            name = getattr(task.get_coro(), "__name__", "")
            self.loop.pause(task, self._lasting(f"task {task.number}, {name}(), stands still"))
