"""The list workload: some clients push, while others block to pop.

Each slot in use has two lists. Clients push to the inbox, and move elements to the outbox.
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING

from hiredis import ReplyError

from respkv.data.commands.table import lookup
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.run import Argv
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import World
from tests.simulation.checkers.observed import Observed
from tests.simulation.checkers.queues import Element, History, QueueCall, Step, problem
from tests.simulation.workloads.blocking_calls import call_of, timeout_ms
from tests.simulation.workloads.keys import Call
from tests.simulation.workloads.script_steps import in_script

if TYPE_CHECKING:
    from tests.simulation.workloads.clients import SimulatedClient

SLOTS_IN_USE = 2
ELEMENTS_MAX = 60  # then another slot is used, since the order check compares all pairs
STEPS_MAX = 3
BY_SCRIPT = 250  # per mille of pushes


class Queue:
    """The two lists of a slot, and their history.

    Every second queue is reversed: clients push on the left and pop on the right.
    """

    def __init__(self, tag: bytes, number: int, databases: int) -> None:
        tag = b"{%b%d}" % (tag, number)
        self.inbox, self.outbox = tag + b"in", tag + b"out"
        self.db = number % databases
        self.calls: list[QueueCall] = []
        self.pushed = 0
        self.head, self.tail = (b"L", b"R") if number % 2 else (b"R", b"L")
        self.sides = [b"LEFT", b"RIGHT"] if number % 2 else [b"RIGHT", b"LEFT"]
        self.end = b"MIN" if number % 2 else b"MAX"  # the end from which a sorted set is popped


class Queues:
    """All lists of a run."""

    TAG = b"q"
    NAME = "queues"

    def __init__(self, world: World, databases: int) -> None:
        self._world = world
        self._databases = databases
        self._queues: list[Queue] = []
        self._in_use: list[Queue] = []
        for _ in range(SLOTS_IN_USE):
            self._use_another()

    def _use_another(self) -> None:
        self._in_use.append(Queue(self.TAG, len(self._queues), self._databases))
        self._queues.append(self._in_use[-1])

    def burst(self, client: SimulatedClient) -> list[Call]:
        """Return a few pushes or pops; only the last call may block."""
        world = self._world
        queues = [queue for queue in self._in_use if client.expects_here(queue.inbox)]
        queues = queues or self._in_use
        queue = queues[world.rng.below(len(queues))]
        if world.happens(450):
            calls = [self._pushing(queue) for _ in range(world.between(1, 2))]
        else:
            calls = [self._popping(queue) for _ in range(world.rng.below(2))]
            calls.append(self._call(queue, [self._blocking_pop(queue)]))
        self._replace_if_full(queue)
        return calls

    def pushing_for(self, awaited: Observed) -> list[Call]:
        """Return a push that may serve a blocked call, if that call is on a queue in use."""
        for queue in self._in_use:
            if awaited in queue.calls:
                self._replace_if_full(queue)
                return [self._call(queue, [self._push(queue)])]
        return []

    def _replace_if_full(self, queue: Queue) -> None:
        if queue.pushed >= ELEMENTS_MAX and queue in self._in_use:
            self._in_use.remove(queue)
            self._use_another()

    # --- calls ---------------------------------------------------------------------------------

    def _call(self, queue: Queue, steps: list[Step]) -> Call:
        call = QueueCall(steps=steps)
        queue.calls.append(call)
        commands = [step.argv for step in steps]
        on_reply = partial(self._record_replies, steps)
        waits_ms = steps[0].waits_ms if len(steps) == 1 else 0
        return call_of(self._world, call, queue.inbox, queue.db, commands, on_reply, waits_ms)

    def _record_replies(self, steps: list[Step], replies: list[object]) -> None:
        for step, reply in zip(steps, replies, strict=True):
            if isinstance(reply, ReplyError):  # its script was killed before it pushed
                step.pushed = []
            elif step.sources and reply is not None:
                self._record_popped(step, reply)

    def _pushing(self, queue: Queue) -> Call:
        steps = [self._push(queue)]
        if self._world.happens(300):  # a transaction: blocked clients are served only after its end
            choices = (self._push, self._pop, self._blocking_pop)
            for _ in range(self._world.between(1, STEPS_MAX - 1)):
                steps.append(choices[self._world.rng.below(len(choices))](queue))
        return self._call(queue, steps)

    def _popping(self, queue: Queue) -> Call:
        times = 2 if self._world.happens(200) else 1
        return self._call(queue, [self._pop(queue) for _ in range(times)])

    def _push(self, queue: Queue) -> Step:
        elements = []
        for _ in range(self._world.between(1, 2)):
            queue.pushed += 1
            elements.append(b"e%d" % queue.pushed)
        argv = [queue.tail + b"PUSH", queue.inbox, *elements]
        return Step(self._maybe_by_script(argv), pushed=elements, into=queue.inbox)

    def _maybe_by_script(self, argv: Argv) -> Argv:
        return in_script(argv, self._world) if self._world.happens(BY_SCRIPT) else argv

    def _pop(self, queue: Queue) -> Step:
        inbox, outbox = queue.inbox, queue.outbox
        if self._world.happens(300):
            argv = [b"LMOVE", inbox, outbox, *queue.sides]
            return Step(argv, into=outbox, sources=[inbox])
        key = outbox if self._world.happens(300) else inbox
        return Step([queue.head + b"POP", key], sources=[key])

    def _blocking_pop(self, queue: Queue) -> Step:
        """Return a blocking pop or move."""
        inbox, outbox = queue.inbox, queue.outbox
        waits_ms = timeout_ms(self._world)
        seconds = b"%.3f" % (waits_ms / 1000)
        roll = self._world.rng.below(100)
        if roll < 20:
            argv = [b"BLMOVE", inbox, outbox, *queue.sides, seconds]
            if queue.head == b"R" and roll < 10:
                argv = [b"BRPOPLPUSH", inbox, outbox, seconds]
            return Step(argv, into=outbox, sources=[inbox], waits_ms=waits_ms)
        keys = ([outbox], [inbox], [inbox], [inbox, outbox])[roll % 4]
        if roll < 35:
            argv = [b"BLMPOP", seconds, b"%d" % len(keys), *keys, queue.sides[0], b"COUNT", b"2"]
            return Step(argv, sources=keys, count=2, waits_ms=waits_ms)
        argv = [b"B" + queue.head + b"POP", *keys, seconds]
        return Step(argv, sources=keys, waits_ms=waits_ms)

    # --- final checks --------------------------------------------------------------------------

    def check(self, keyspace_of: Callable[[bytes], Keyspace]) -> None:
        """Check the clients' histories against each other and against the remaining elements.

        Raises:
            Violation: a history is impossible for a queue.
        """
        for queue in self._queues:
            keyspace = keyspace_of(queue.inbox)
            keyspace.select(queue.db)
            left = {key: self._left(keyspace, queue, key) for key in (queue.inbox, queue.outbox)}
            found = problem(queue.calls, left, self._history(queue))
            if found:
                raise Violation(found)
            self._count(queue)

    def _count(self, queue: Queue) -> None:
        count = self._world.count
        count(f"{self.NAME} checked")
        for call in queue.calls:
            pops = sum(bool(step.sources) for step in call.steps)
            if not (call.known or call.refused):
                count("pops of unknown outcome", pops)
            elif call.known:
                taken = sum(len(step.taken) for step in call.steps)
                count(f"elements popped from {self.NAME}", taken)
                count(
                    "blocked pops served" if taken else "blocked pops timed out",
                    call.blocked_at > 0,
                )

    def calls(self) -> Iterator[Observed]:
        """Yield all calls of the run."""
        for queue in self._queues:
            yield from queue.calls

    # --- overridden for sorted sets ------------------------------------------------------------

    def _record_popped(self, step: Step, reply: object) -> None:
        """Record the popped elements, each with its key, from any of the reply formats."""
        if isinstance(reply, bytes):
            step.taken = [(step.sources[0], reply)]
        elif isinstance(reply, list) and isinstance(reply[1], list):
            step.taken = [(reply[0], element) for element in reply[1]]
        elif isinstance(reply, list):
            step.taken = [(reply[0], reply[1])]
        else:
            raise Violation(f"{step.argv} was answered {reply!r}")

    def _left(self, keyspace: Keyspace, queue: Queue, key: bytes) -> list[Element]:
        """Return a key's remaining elements, in the order in which they would be popped."""
        elements = read(keyspace, [b"LRANGE", key, b"0", b"-1"])
        return elements if queue.head == b"L" else elements[::-1]

    def _history(self, queue: Queue) -> Callable[[list[Element]], History]:
        """Return the factory of the checker for one key's history."""
        return History


def read(keyspace: Keyspace, argv: Argv) -> list[bytes]:
    """Run a command that returns a list."""
    command = lookup(argv[0])
    assert command is not None
    reply = command.handler(keyspace, argv)
    assert isinstance(reply, list)
    return [element for element in reply if isinstance(element, bytes)]
