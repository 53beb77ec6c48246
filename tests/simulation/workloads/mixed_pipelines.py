"""Pipelines of scripts, transactions, plain writes and reads, which must have no holes.

Every write appends the name of its pipeline and its position to a list. The final list thus shows
which commands took effect, how often, and in which order. Some scripts reach a limit after they have
written, also to a key of another workload, whose checker must not notice that.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Any

from hiredis import ReplyError

from respkv.base.errors import CommandError
from respkv.data.commands.table import lookup
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.run import Argv
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.resending.history import LATE, Attempt, check_no_hole, check_replies
from tests.simulation.workloads import script_sources as sources
from tests.simulation.workloads.keys import Call
from tests.simulation.workloads.script_steps import rounds

if TYPE_CHECKING:
    from tests.simulation.model.cluster import Cluster
    from tests.simulation.workloads.clients import SimulatedClient

SLOTS = 6
PIPELINES_PER_GENERATION = 60  # then new lists are used
PAUSE_MS, HEALED_PAUSE_MS = 100, 2000  # before a pipeline
PARTS_MAX = 3  # of a pipeline; they may arrive separately
STEPS_MAX = 3  # in a part
TRANSACTIONS = 200  # per mille of steps
OVER_LIMIT = 40  # per mille of commands, in a run with a low limit
SLOW = 250  # per mille of scripts
SLOW_ROUNDS = b"150000"
UNDONE = "The script was undone"
PASSING = ("TRYAGAIN", "MASTERDOWN")
PASSING_IN_CLUSTER = (LATE, "another command of this pipeline")  # clients retry the others singly


@dataclass
class Pipeline:
    """The commands that one connection sends without waiting for a reply."""

    name: bytes
    key: bytes
    commands: list[Argv] = field(default_factory=list)
    attempts: list[Attempt] = field(default_factory=list)  # one for each command
    reads: dict[int, list[int]] = field(default_factory=dict)  # position → the writes it saw

    def positions_in(self, words: list[bytes]) -> list[int]:
        """Return the positions of those words that are elements of this pipeline."""
        return [int(word[len(self.name) :]) for word in words if word.startswith(self.name)]


class MixedPipelines:
    """Generates and checks the pipelines."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self._pipelines: list[Pipeline] = []
        self._busy_words: list[
            bytes
        ] = []  # of the last such commands, if no other replica was busy

    def became_busy(self, commands: list[Argv]) -> None:
        """Record the commands of the client whose script makes a replica reply BUSY."""
        nodes = [node for node in self._cluster.nodes.values() if node.booted]
        busy = [each for node in nodes for each in node.replicas() if each.refusals.busy]
        self._busy_words = [word for argv in commands for word in argv] if len(busy) == 1 else []

    def burst(self, client: SimulatedClient) -> list[Call]:
        """Return the parts of one pipeline."""
        slots = [b"{p%d}" % number for number in range(SLOTS)]
        slots = [slot for slot in slots if client.expects_here(slot)] or slots
        slot = slots[self._world.rng.below(len(slots))]
        number = len(self._pipelines)
        key = b"%bpipelines%d" % (slot, number // PIPELINES_PER_GENERATION)
        pipeline = Pipeline(b"p%d#" % number, key)
        self._pipelines.append(pipeline)
        parts = [self._part(pipeline) for _ in range(self._world.between(1, PARTS_MAX))]
        parts[0].after_ms = HEALED_PAUSE_MS if self._cluster.faults.over else PAUSE_MS
        return parts

    def _part(self, pipeline: Pipeline, steps_max: int = STEPS_MAX) -> Call:
        world = self._world
        commands: list[Argv] = []
        steps: list[list[int]] = []  # the positions of a command, or of a transaction's commands
        for _ in range(world.between(1, steps_max)):
            step = [self._add(pipeline) for _ in range(2 if world.happens(TRANSACTIONS) else 1)]
            commands += self._commands_of(pipeline, step)
            steps.append(step)

        def submit(connection: SimulatedConnection) -> None:
            for attempt in pipeline.attempts[steps[0][0] : steps[-1][-1] + 1]:
                attempt.sent = world.now
            connection.pipeline(0, commands)

        call = Call("pipeline", pipeline.key, None, submit, partial(self._done, pipeline, steps))
        call.is_pipeline = True
        return call

    def _commands_of(self, pipeline: Pipeline, step: list[int]) -> list[Argv]:
        argvs = [pipeline.commands[position] for position in step]
        return [[b"MULTI"], *argvs, [b"EXEC"]] if len(step) > 1 else argvs

    def _add(self, pipeline: Pipeline) -> int:
        """Add a random command to a pipeline; return its position."""
        world, key, position = self._world, pipeline.key, len(pipeline.commands)
        element, roll = b"%b%d" % (pipeline.name, position), world.rng.below(100)
        if self._cluster.faults.with_undone_scripts and world.happens(OVER_LIMIT):
            name, keys = "a script over the limit", [key, *self._foreign_keys(key)]
            argv = sources.eval_of(sources.OVER_LIMIT, keys, element, rounds(world))
        elif roll < 45:
            name, iterations = "a script", SLOW_ROUNDS if world.happens(SLOW) else b"0"
            argv = sources.eval_of(sources.CALL, [key], b"RPUSH", element, iterations)
        elif roll < 80:
            name, argv = "RPUSH", [b"RPUSH", key, element]
        else:
            name, argv = "LRANGE", [b"LRANGE", key, b"0", b"-1"]
        pipeline.commands.append(argv)
        pipeline.attempts.append(Attempt(position, 0, 0, f"{name}, {element.decode()}"))
        return position

    def _foreign_keys(self, key: bytes) -> list[bytes]:
        """Return a key on which a client blocks and a register, where a script may use any slot."""
        cluster = self._cluster
        if cluster.databases == 1:
            return []
        registers = list(cluster.workload.histories)[-10:]
        queues = [
            ready_key
            for replica in cluster.leading(cluster.partition_of(key))
            for call in replica.keyspace.blocked.by_id.values()
            for ready_key in call.keys
        ]
        return [keys[self._world.rng.below(len(keys))] for keys in (registers, queues) if keys]

    # --- replies -------------------------------------------------------------------------------

    def _done(
        self, pipeline: Pipeline, steps: list[list[int]], _: SimulatedClient, operation: Operation
    ) -> None:
        replies = iter(operation.result)
        for step in steps:
            results = [next(replies) for _ in range(1 if len(step) == 1 else len(step) + 2)]
            if len(step) > 1 and isinstance(results[-1], list):
                results = results[-1]
            elif len(step) > 1:
                results = [next(filter(_error_of, results))] * len(step)
            for position, reply in zip(step, results, strict=True):
                self._record(pipeline, position, reply)
            is_undone = any([UNDONE in _error_of(reply) for reply in results])
            if is_undone and not any([self._may_be_oversized(pipeline, at) for at in step]):
                raise Violation(f"a call that fits was undone: {pipeline.attempts[step[0]]}")

    def _may_be_oversized(self, pipeline: Pipeline, position: int) -> bool:
        return pipeline.commands[position][1] == sources.OVER_LIMIT

    def _record(self, pipeline: Pipeline, position: int, reply: Any) -> None:
        attempt, argv = pipeline.attempts[position], pipeline.commands[position]
        attempt.ended = self._world.now - MILLISECOND  # the reply has left the node by then
        attempt.refusal = _error_of(reply)
        busy = pipeline.positions_in(self._busy_words)
        is_behind = any([at < position and pipeline.attempts[at].is_acknowledged for at in busy])
        self._world.count("commands behind a busy script", is_behind)
        if is_behind and "BUSY" in attempt.refusal:
            raise Violation(f"BUSY from the connection's own script: {attempt}")
        if attempt.refusal:
            is_passing = any([cause in attempt.refusal for cause in PASSING])
            self._world.count("passing refusals in pipelines", is_passing)
        elif argv[1] == sources.OVER_LIMIT:
            raise Violation(f"a script has passed the limit: {attempt}")
        elif argv[0] == b"LRANGE":
            pipeline.reads[position] = pipeline.positions_in(reply)
        elif pipeline.key in argv:
            attempt.is_acknowledged = True

    # --- final checks --------------------------------------------------------------------------

    def check(self, keyspace_of: Callable[[bytes], Keyspace]) -> None:
        """Compare the replies of each pipeline with its final list.

        Raises:
            Violation: a pipeline has a hole, or a command ran twice, out of order or over the limit.
        """
        lrange = lookup(b"LRANGE")
        assert lrange is not None
        causes = PASSING if self._cluster.databases > 1 else PASSING_IN_CLUSTER
        for pipeline in self._pipelines:
            self._world.count("pipelines checked for holes")
            keyspace, attempts = keyspace_of(pipeline.key), pipeline.attempts
            keyspace.select(0)
            elements: Any = lrange.handler(keyspace, [b"LRANGE", pipeline.key, b"0", b"-1"])
            applied = pipeline.positions_in(elements)
            for position in applied:
                if pipeline.commands[position][1] == sources.OVER_LIMIT:
                    raise Violation(f"an undone script took effect: {attempts[position]}")
            check_replies(attempts, applied)
            check_no_hole(attempts, applied, causes)
            if applied != sorted(applied):
                raise Violation(f"the writes of {pipeline.name!r} ran in the order {applied}")
            for position, seen in pipeline.reads.items():
                if seen != [each for each in applied if each < position]:
                    raise Violation(f"{attempts[position]} returned {seen} of {applied}")


def _error_of(reply: Any) -> str:
    """Return the text of an error reply, or nothing for another reply."""
    if isinstance(reply, CommandError):
        return reply.text.decode()
    return str(reply) if isinstance(reply, ReplyError) else ""
