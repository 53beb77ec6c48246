"""List-append transactions that are sent as plain pipelines, and must be just as atomic."""

from typing import TYPE_CHECKING

from respkv.base.errors import CommandError
from respkv.testing.simulation.world import World
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.workloads import script_sources as sources
from tests.simulation.workloads.append_steps import (
    APPEND,
    Step,
    Transaction,
    command_of,
    record_replies,
)
from tests.simulation.workloads.script_steps import rounds

if TYPE_CHECKING:
    from tests.simulation.workloads.clients import SimulatedClient

CHANNEL = b"pipelines"
BETWEEN_STEPS = ([b"PING"], [b"PUBLISH", CHANNEL, b"x"], [b"CLIENT", b"GETNAME"])
INTERRUPTIONS = 300  # per mille: steps that follow one of those commands
IN_SCRIPTS = 300  # per mille: steps that a script runs, in a run with scripts


class AppendPipeline:
    """The commands of one transaction's steps, with others between them."""

    def __init__(
        self, world: World, transaction: Transaction, with_scripts: bool, with_pauses: bool
    ) -> None:
        self._world = world
        self._transaction, transaction.is_pipeline = transaction, True
        # A pause holds PUBLISH like a write, and so all the steps behind it.
        self._commands: list[list[bytes]] = [[b"PUBLISH", CHANNEL, b"x"]] if with_pauses else []
        self._positions: list[int] = []  # of the steps among the commands
        for step in transaction.steps:
            if world.happens(INTERRUPTIONS):
                self._commands.append(BETWEEN_STEPS[world.rng.below(len(BETWEEN_STEPS))])
            self._positions.append(len(self._commands))
            is_script = with_scripts and world.happens(IN_SCRIPTS)
            self._commands.append(self._script_of(step) if is_script else command_of(step))

    def _script_of(self, step: Step) -> list[bytes]:
        """Only a read may take long: a killed write would leave the transaction half done."""
        name, key, *rest = command_of(step)
        if step.kind == APPEND:
            return sources.eval_of(sources.CALL, [key], name, *rest, b"0")
        return sources.eval_of(sources.CALL, [key], name, rounds(self._world), command=b"EVAL_RO")

    def submit(self, connection: SimulatedConnection) -> None:
        """Send the commands."""
        self._transaction.invoked, self._transaction.refused = self._world.now, False
        connection.pipeline(0, self._commands)

    def done(self, _: SimulatedClient, operation: Operation) -> None:
        """Record the replies. The steps that were refused leave the transaction."""
        transaction, replies = self._transaction, operation.result
        steps = zip(transaction.steps, [replies[at] for at in self._positions], strict=True)
        ran = [(step, reply) for step, reply in steps if not isinstance(reply, CommandError)]
        if ran:
            self._world.count("pipelines checked for interleaving")
            transaction.steps = [step for step, _ in ran]
            record_replies(transaction, [reply for _, reply in ran], operation.completed)
        else:
            transaction.refused = True
