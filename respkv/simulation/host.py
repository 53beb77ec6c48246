"""What the product's `Node` runs on: clocks, turns and syncs, on virtual time."""

from collections.abc import Callable
from typing import Any

from respkv.clock import SeededChance
from respkv.config import Config
from respkv.log.apply_marks import ApplyMarks
from respkv.log.wal import Wal
from respkv.node.clients.streamed_replies import LongReplies
from respkv.node.node import Node
from respkv.replica.client import Client
from respkv.replica.log_writer import LogWriter
from respkv.replica.replica import Replica
from respkv.replica.runtime import Runtime
from respkv.simulation.faulty_disk import FaultyDisk
from respkv.simulation.world import MILLISECOND, SECOND, World
from respkv.steps import Steps

WALL_AT_START_MS = 1_700_000_000_000
PORT_BASE = 7000  # a node's port is this and its number


class Timer:
    """A call that is still to come."""

    def __init__(self, call: Callable[[], object]) -> None:
        self._call: Callable[[], object] | None = call

    def cancel(self) -> None:
        """It never comes."""
        self._call = None

    def fire(self) -> None:
        """Its time has come."""
        if self._call is not None:
            self._call()


class SimulatedLongReplies(LongReplies):
    """How much of a reply is made at once is chance, and other things happen in between."""

    def __init__(self, host: "Host") -> None:
        super().__init__(self, host, host.fail)
        self._host = host

    def call_soon(self, call: Callable[[], object]) -> None:
        """Run the next slice: in place of the event loop, where a turn takes its time."""
        self._host.later(self._host.world.between(0, MILLISECOND), call)

    def call_later(self, seconds: float, call: Callable[[], object]) -> Timer:
        """Run something after a while."""
        return self._host.call_later(seconds, call)

    def has_time(self) -> bool:
        """Return whether the slice goes on."""
        return self._host.world.happens(900)


class Host(Runtime):
    """One process on one machine; its subclass says how it lives and dies."""

    def __init__(self, world: World, number: int, options: dict[str, str]) -> None:
        self.world = world
        self.id = number
        self.chance = SeededChance(world.chance.below(1 << 62))
        self.disk = FaultyDisk(SeededChance(world.chance.below(1 << 62)))
        self.skew_ms = 0
        self.speed_per_mille = 1000
        self.sync_us = (50, 2000)
        self.disk_hangs_until = 0  # no sync completes before this time
        self.quick_syncs = 200  # per mille: they are waited for, in the very turn
        self.slow_scripts = 0  # per mille of the times that a script asks whether it may go on
        self.syncs, self.sync_seconds = 0, 0.0  # INFO asks; nobody counts them here
        self.config = Config()
        for name, text in {**options, "port": f"{PORT_BASE + number}"}.items():
            self.config.set(name, text, "simulation")
        self.wal: Wal
        self.apply_marks: ApplyMarks
        self.log_writer: LogWriter
        self.reset()

    def reset(self) -> None:
        """A new process knows nothing of the one before."""
        self.current_client: Client | None = None
        self.before_replies: Callable[[], None] | None = None
        self.check_memory: Callable[[], None] | None = None
        self._turn_requested = self._in_turn = False
        self._ready_clients: list[Client] = []
        self.send_messages: Callable[[], None] = lambda: None
        host: Any = self  # it has what of `NodeRuntime` is asked for
        self.node = Node(self.config, host, host, f"{self.id}", float)
        self.node.config_changed()
        self.node.stop = self.retire
        self.node.long_replies = SimulatedLongReplies(self)

    def retire(self) -> None:
        """The node was removed from its cluster, and ends."""
        raise NotImplementedError

    def later(self, delay: int, call: Callable[[], object]) -> None:
        """Call something of this process, if it still lives by then."""
        raise NotImplementedError

    def adopt(self, replica: Replica) -> None:
        """Tell it this node's options."""
        self.node.adopt(replica)
        replica.take_marks(self.marks_of(replica))

    def marks_of(self, replica: Replica) -> Any:
        """Return where a replica notes which entry it applies."""
        return self.apply_marks.of(replica.partition)

    # --- Runtime -----------------------------------------------------------------------------

    def now_ms(self) -> int:
        """A wall clock that is off, and jumps."""
        return WALL_AT_START_MS + self.world.now // MILLISECOND + self.skew_ms

    def monotonic_ms(self) -> int:
        """A clock that never goes back and runs a little fast or slow."""
        return self.world.now * self.speed_per_mille // (1000 * MILLISECOND)

    def request_end_of_turn(self) -> None:
        """End the turn at this same time, behind what else happens now."""
        if not self._turn_requested:
            self._turn_requested = True
            self.later(0, self.end_turn)

    def request_sending(self) -> None:
        """Have what was queued sent when the turn ends."""
        if not self._in_turn:
            self.request_end_of_turn()

    def end_turn(self) -> None:
        """Everything that came in this turn is written, answered and sent on."""
        self._turn_requested = False
        self._in_turn = True
        self.log_writer.end_turn()
        if self.before_replies is not None:
            tell, self.before_replies = self.before_replies, None
            tell()
        self._in_turn = False
        self.send_messages()
        ready, self._ready_clients = self._ready_clients, []
        for client in ready:
            client.send_replies()
        self.on_end_of_turn()

    def on_end_of_turn(self) -> None:
        """What is done once a turn."""
        raise NotImplementedError

    def start_sync(self, lsn: int) -> None:
        """The disk takes its time; it may crash before it is done."""
        self.send_messages()
        file = self.wal.sync_file
        if self.world.happens(self.quick_syncs) and self.world.now >= self.disk_hangs_until:
            file.datasync()
            self.log_writer.synced(lsn)
            return

        def complete() -> None:
            if self.world.now < self.disk_hangs_until:
                self.later(50 * MILLISECOND, complete)
                return
            file.datasync()
            self._turn_requested = self._in_turn = True
            self.log_writer.synced(lsn)
            self.end_turn()

        self.later(self.world.between(*self.sync_us), complete)

    def is_time_up(self, began_ms: int) -> bool:
        """How far a script comes at once is chance."""
        stops = self.world.happens(self.slow_scripts)
        self.world.count("scripts left in the middle", stops)
        return stops

    def run_steps(self, steps: Steps[None]) -> None:
        """Other things happen between them."""
        if next(steps, None) is not None:
            self.later(self.step_time(), lambda: self.run_steps(steps))

    def step_time(self) -> int:
        """Return how long it is until the next step."""
        return self.world.between(100, MILLISECOND)

    def replies_ready(self, client: Client) -> None:
        """Send when the turn ends."""
        if client is not self.current_client:
            self._ready_clients.append(client)
            self.request_sending()

    def input_answered(self, client: Client) -> None:
        """Send at once: one client is read at a time."""
        client.send_replies()

    def fail(self, error: BaseException) -> None:
        """Nothing is worked around."""
        raise error

    # --- the event loop ----------------------------------------------------------------------

    def call_soon(self, call: Callable[[], object]) -> None:
        """Run something behind what else happens now."""
        self.later(0, call)

    def call_later(self, seconds: float, call: Callable[[], object]) -> Timer:
        """Run something after a while of this machine's clock."""
        timer = Timer(call)
        self.later(int(seconds * SECOND) * 1000 // self.speed_per_mille, timer.fire)
        return timer
