"""Calls of one script, of which many are too large, beside other writes to the same keys.

A call's size is an argument, or the length of a list that other clients fill and trim. The calls
are checked as mixed pipelines are, but most are sent alone, as workers send their retries.
"""

from functools import partial
from typing import TYPE_CHECKING, Any

from respkv.data.wire.run import Argv
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import SECOND
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.model.cluster import QUIET_SECONDS
from tests.simulation.resending.history import Attempt
from tests.simulation.workloads import script_sources as sources
from tests.simulation.workloads.keys import Call
from tests.simulation.workloads.mixed_pipelines import UNDONE, MixedPipelines, Pipeline
from tests.simulation.workloads.script_steps import rounds

if TYPE_CHECKING:
    from tests.simulation.model.cluster import Cluster
    from tests.simulation.workloads.clients import SimulatedClient

SLOTS = (b"{a}", b"{b}")  # in different partitions, if there are several
PIPELINES_PER_GENERATION = 100  # then new keys are used
ALONE, ONCE = 700, 250  # per mille of bursts, and of steps
ROUND_MS = 400  # the clients begin their bursts together, so that they share batches
BY_LENGTH = b"length"
TIMEOUT_SECONDS = 5
HEALTHY_SECONDS = QUIET_SECONDS + 6  # at the end of a run


class OversizedCalls(MixedPipelines):
    """Generates and checks the calls."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._sent: dict[tuple[bytes, bytes], list[Attempt]] = {}  # by command and key

    def burst(self, client: SimulatedClient) -> list[Call]:
        """Return one call or transaction, or the parts of a pipeline."""
        world, number = self._world, len(self._pipelines)
        slot = next(filter(client.expects_here, SLOTS), SLOTS[client.number % len(SLOTS)])
        slot = slot if self._cluster.partitions > 1 else SLOTS[0]
        key = b"%bcalls%d" % (slot, number // PIPELINES_PER_GENERATION)
        pipeline = Pipeline(b"p%d#" % number, key)
        self._pipelines.append(pipeline)
        is_alone = world.happens(ALONE)
        parts = [self._part(pipeline, 1 if is_alone else 2) for _ in range(1 if is_alone else 2)]
        parts[0].after_ms = ROUND_MS - world.now * 1000 // SECOND % ROUND_MS
        parts[0].lost = parts[-1].lost = partial(self._lost, pipeline)
        return parts

    def _add(self, pipeline: Pipeline) -> int:
        world, key, position = self._world, pipeline.key, len(pipeline.commands)
        element, roll, due = b"%b%d" % (pipeline.name, position), world.rng.below(100), key + b"due"
        if roll < 70:
            size = b"%d" % sources.CALLS_MAX if roll < 15 else BY_LENGTH if roll < 45 else b"1"
            size = b"1" if self._is_near_end(world.now) else size  # so that the queue can drain
            name = f"a script of the size {size.decode()}"
            argv = sources.eval_of(sources.SIZED, [key, due], element, size, rounds(world))
        elif roll < 80:
            name, argv = "LTRIM", [b"LTRIM", due, b"0", b"1"]
        elif roll < 84:
            name, argv = "a large RPUSH", [b"RPUSH", due, *[b"job"] * sources.CALLS_MAX]
        elif roll < 95:
            name, argv = "RPUSH", [b"RPUSH", key, element]
        else:
            name, argv = "LRANGE", [b"LRANGE", key, b"0", b"-1"]
        pipeline.commands.append(argv)
        pipeline.attempts.append(Attempt(position, 0, 0, f"{name}, {element.decode()}"))
        self._sent.setdefault((argv[0], argv[1]), []).append(pipeline.attempts[-1])
        return position

    def _commands_of(self, pipeline: Pipeline, step: list[int]) -> list[Argv]:
        *first, last = super()._commands_of(pipeline, step)
        once = [b"RESPKV.ONCE", b"%b%d" % (pipeline.name, step[0]), b"1"]
        return [*first, [*once, *last] if self._world.happens(ONCE) else last]

    # --- replies -------------------------------------------------------------------------------

    def _record(self, pipeline: Pipeline, position: int, reply: Any) -> None:
        super()._record(pipeline, position, reply)
        attempt, argv = pipeline.attempts[position], pipeline.commands[position]
        self._world.count("commands answered as undone", UNDONE in attempt.refusal)
        if argv[1] == sources.SIZED and not attempt.refusal:
            self._world.count("calls that fitted")
            if not isinstance(reply, list) or reply[0] != argv[5]:
                raise Violation(f"{attempt} has got another command's reply: {reply}")
            if reply[1] >= sources.CALLS_MAX:
                raise Violation(f"a script has passed the limit: {attempt}")

    def _may_be_oversized(self, pipeline: Pipeline, position: int) -> bool:
        argv, call = pipeline.commands[position], pipeline.attempts[position]
        if argv[1] != sources.SIZED or argv[6] != BY_LENGTH:
            return argv[1] == sources.SIZED and int(argv[6]) >= sources.CALLS_MAX
        trims = [each for each in self._sent.get((b"LTRIM", argv[4]), []) if not each.refusal]
        trimmed = max([each.sent for each in trims if 0 < each.ended < call.sent], default=0)
        fills = [each for each in self._sent.get((b"RPUSH", argv[4]), []) if each.sent]
        return any([not 0 < each.ended < trimmed for each in fills])

    def _is_near_end(self, time: int) -> bool:
        return time > self._cluster.end - HEALTHY_SECONDS * SECOND

    def _lost(self, pipeline: Pipeline, operation: Operation) -> None:
        """Only the pause after undos, in proportion to their cost, justifies a long wait."""
        is_healthy = self._is_near_end(operation.invoked)
        is_long = self._world.now - operation.invoked >= TIMEOUT_SECONDS * SECOND
        if is_healthy and is_long and self._cluster.undo_pause_end < operation.invoked:
            raise Violation(f"after healing a client waits in vain: {pipeline.attempts[0]}")
