"""A client that sends each write again until it is acknowledged, and records every attempt."""

from contextlib import suppress
from typing import Any

import hiredis

from respkv.testing.simulation.host import PORT_BASE
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND, SECOND
from tests.harness.client import NOT_RUN, Client
from tests.harness.simulated import SimulatedCluster, SimulatedNode
from tests.harness.sockets import let_pass
from tests.simulation.resending.history import Attempt

LATENESS_MAX = 7 * SECOND  # "Late writes" in docs/guarantees.md
DELAY_MAX = 1_100 * MILLISECOND  # `late-write-ms` and a tick
SCRIPT = "return redis.call('RPUSH', KEYS[1], ARGV[1])"
FORMS = ("RPUSH", "RPUSH", "LLEN and RPUSH", "MULTI", "WATCH and MULTI", "EVAL")
PIPELINE_LENGTHS = (1, 1, 1, 2, 3)
PAUSE = 900 * MILLISECOND  # at most, between two pipelines
BUSY_PAUSE = 20 * MILLISECOND


class ResendingClient:
    """Appends to its own list. After an error, a timeout or a disconnect it tries another node."""

    forms: tuple[str, ...] = FORMS
    retry_ms = 1, 100  # the pause before it repeats a write

    def __init__(
        self, cluster: SimulatedCluster, key: str, timeout_seconds: float, closes: bool = True
    ) -> None:
        """Unless it `closes`, no node learns that the client has given up a connection."""
        self.key = key
        self.attempts: list[Attempt] = []
        self.is_stopped = False
        self.busy_time = range(0)  # in which it hardly pauses
        self.close_margin = 0  # how long after a close the write may still take effect
        self.master: SimulatedNode | None = None  # of a Sentinel client, which uses no other node
        self._nodes = cluster.nodes
        self._world = cluster.world
        self._timeout_seconds = timeout_seconds
        self._closes = closes
        self._node = self._nodes[self._world.rng.below(len(self._nodes))]
        self._connection: Client | None = None

    def run(self) -> None:
        """Write until `is_stopped`; call this in a task."""
        world = self._world
        while not self.is_stopped:
            first = len(self.attempts)
            length = PIPELINE_LENGTHS[world.rng.below(len(PIPELINE_LENGTHS))]
            writes = list(range(first, first + length))
            while writes := self._attempt(first, writes):
                let_pass(world, world.between(*self.retry_ms) / 1000)
            self._pause()

    def timeout_seconds(self) -> float:
        """Return how long the next attempt waits for each reply."""
        return self._timeout_seconds

    def switch_master(self, master: SimulatedNode) -> None:
        """Handle +switch-master: close the connection to another node, whatever it still awaits."""
        self.master = master
        if self._connection is not None and self._node is not master:
            self._world.count("closes at +switch-master")
            self._connection.close()

    def _pause(self) -> None:
        world = self._world
        pause = world.between(0, BUSY_PAUSE if world.now in self.busy_time else PAUSE)
        if world.now < self.busy_time.start:
            pause = min(pause, self.busy_time.start - world.now)
        let_pass(world, pause / SECOND)
        if self.master is None and world.happens(50):  # so a frozen node gets new connections too
            self._leave()

    def _attempt(self, pipeline: int, writes: list[int]) -> list[int]:
        """Send the writes together, and return those that were not acknowledged."""
        world = self._world
        if self._connection is None:
            self._node = self.master or self._node
            try:
                self._connection = Client(self._node.connect())
            except ConnectionRefusedError:
                self._leave()
                return writes
        requests = [self._new_request(pipeline, write) for write in writes]
        attempts = self.attempts[-len(writes) :]
        self._connection.send_all(*[command for request in requests for command in request])
        self._connection.socket.settimeout(self.timeout_seconds())
        with suppress(TimeoutError):
            for attempt, request in zip(attempts, requests, strict=True):
                self._record(attempt, self._connection.replies(len(request)))
        for attempt in attempts:
            attempt.ended = world.now
        failed = [attempt for attempt in attempts if not attempt.is_acknowledged]
        for attempt in failed:
            if not attempt.refusal:
                world.count("writes unanswered")
                attempt.deadline = attempt.sent + LATENESS_MAX
                if self._closes:
                    dropped = max(world.now, attempt.sent + DELAY_MAX)
                    attempt.deadline = min(attempt.deadline, dropped + self.close_margin)
        if failed:
            self._leave(failed[0].refusal)
        return [attempt.write for attempt in failed]

    def _new_request(self, pipeline: int, write: int) -> list[list[str]]:
        """Record an attempt, and return its commands."""
        form, number = self.forms[self._world.rng.below(len(self.forms))], f"{len(self.attempts)}"
        description = f"{form} {self.key} {number} to node {self._node.machine.id}"
        self.attempts.append(Attempt(write, pipeline, self._world.now, description))
        push = ["RPUSH", self.key, number]
        return {
            "RPUSH": [push],
            "LLEN and RPUSH": [["LLEN", self.key], push],
            "MULTI": [["MULTI"], push, ["EXEC"]],
            "WATCH and MULTI": [["WATCH", f"{{{self.key}}}unused"], ["MULTI"], push, ["EXEC"]],
            "EVAL": [["EVAL", SCRIPT, "1", self.key, number]],
        }[form]

    def _record(self, attempt: Attempt, replies: list[Any]) -> None:
        errors = [str(reply) for reply in replies if isinstance(reply, hiredis.ReplyError)]
        match replies[-1]:
            case "closed":
                pass
            case int() | [int()]:
                attempt.is_acknowledged = True
                self._world.count("writes acknowledged")
            case hiredis.ReplyError() if any(code in errors[0] for code in NOT_RUN):
                attempt.refusal = errors[0]
                self._world.count(f"writes refused with {errors[0].split()[0]}")
            case _:
                raise Violation(f"unexpected replies to {attempt}: {replies}")

    def _leave(self, refusal: str = "") -> None:
        """Give up the connection, and choose the next node."""
        if self._connection is not None and self._closes:
            if self._world.happens(250):
                self._connection.socket.reset()
            self._connection.close()
        self._connection = None
        if refusal.startswith("MOVED"):
            self._node = self._nodes[int(refusal.rpartition(":")[2]) - PORT_BASE - 1]
        elif others := [node for node in self._nodes if node is not self._node]:
            self._node = others[self._world.rng.below(len(others))]
