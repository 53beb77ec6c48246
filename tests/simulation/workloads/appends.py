"""The list-append workload: transactions on the keys of one slot, checked for cycles."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from respkv.data.commands.table import lookup
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import NULL_ARRAY
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import World
from tests.simulation.checkers.appends import anomalies
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.workloads.append_steps import (
    APPEND,
    KEYS_PER_SLOT,
    READ,
    Step,
    Transaction,
    command_of,
    key_of,
    reads_of,
    record_replies,
)

if TYPE_CHECKING:
    from tests.simulation.workloads.clients import SimulatedClient

SLOTS_IN_USE = 2
APPENDS_PER_SLOT_MAX = 90  # then another slot is used, so that values stay short
STEPS_MAX = 4
RANDOM_KEYS_MIN = 4  # with fewer keys, equal RANDOMKEY replies are too likely
RANDOM_KEYS_SAMPLES = 30  # all pairs are equal by accident once in 4 ** 30 runs


class Appends:
    """The slots of a run, each with its history of transactions."""

    def __init__(self, world: World) -> None:
        self.histories: dict[bytes, list[Transaction]] = {}
        self.slots: list[bytes] = []  # hash tags of the slots in use
        self._world = world
        self._appends: dict[bytes, int] = {}
        self._next_token = 0
        self._picks = 0
        self._equal_picks = 0
        for _ in range(SLOTS_IN_USE):
            self._use_another_slot()

    def _use_another_slot(self) -> None:
        slot = b"s%d" % len(self.histories)
        self.slots.append(slot)
        self.histories[slot] = []
        self._appends[slot] = 0

    def transaction(self, slot: bytes, steps_min: int = 1) -> Transaction:
        """Return a new transaction on a slot that is in use; it counts as refused until sent."""
        world = self._world
        steps = []
        for _ in range(world.between(steps_min, STEPS_MAX)):
            key = key_of(slot, world.rng.below(KEYS_PER_SLOT))
            steps.append(self._append(slot, key) if world.happens(500) else Step(READ, key))
        return self._add(slot, steps)

    def conflicting_transaction(self, slot: bytes) -> Transaction:
        """Like `transaction`, but it appends to every key of the slot."""
        return self._add(slot, [self._append(slot, read.key) for read in reads_of(slot)])

    def _append(self, slot: bytes, key: bytes) -> Step:
        self._next_token += 1
        self._appends[slot] += 1
        return Step(APPEND, key, b"%d" % self._next_token)

    def _add(self, slot: bytes, steps: list[Step]) -> Transaction:
        transaction = Transaction(steps, refused=True)
        self.histories[slot].append(transaction)
        if self._appends[slot] >= APPENDS_PER_SLOT_MAX:
            self.slots.remove(slot)
            self._use_another_slot()
        return transaction

    def submit(
        self, transaction: Transaction, with_picks: bool
    ) -> Callable[[SimulatedConnection], None]:
        """Return a function that sends the transaction, with MULTI and EXEC if it has several
        steps.

        `with_picks` adds DBSIZE and two RANDOMKEYs, which cluster mode refuses in a transaction.
        """
        picks = [[b"DBSIZE"], [b"RANDOMKEY"], [b"RANDOMKEY"]] if with_picks else []
        commands = [command_of(step) for step in transaction.steps]

        def arrive(connection: SimulatedConnection) -> None:
            # The transaction cannot take effect before it arrives, and may from now on.
            transaction.invoked = self._world.now
            transaction.refused = False
            if len(commands) == 1:
                connection.command(0, *commands[0])
            else:
                connection.transaction(0, [*commands, *picks])

        return arrive

    def done(self, transaction: Transaction) -> Callable[[SimulatedClient, Operation], None]:
        """Return the callback that records the transaction's replies."""

        def on_reply(_: SimulatedClient, operation: Operation) -> None:
            replies = operation.result
            if replies is NULL_ARRAY:  # aborted by a WATCH whose own transaction was never sent
                transaction.refused = True
                return
            if len(transaction.steps) == 1:
                replies = [replies]
            elif any(step.kind == APPEND for step in transaction.steps):
                self._record_picks(replies[len(transaction.steps) :])
            record_replies(transaction, replies, operation.completed)

        return on_reply

    def read_all(self, keyspace_of: Callable[[bytes], Keyspace]) -> None:
        """Read every key at the end of the run, so that any lost append is detected.

        `keyspace_of` returns the keyspace of a key's leader.
        """
        get = lookup(b"GET")
        assert get is not None
        now = self._world.now
        for slot, history in self.histories.items():
            last = Transaction(reads_of(slot), now)
            keyspace = keyspace_of(slot)
            keyspace.select(0)
            values = [get.handler(keyspace, command_of(step)) for step in last.steps]
            record_replies(last, values, now)
            history.append(last)

    def _record_picks(self, picks: list[Any]) -> None:
        """Count equal RANDOMKEY replies: each command of an entry has its own random numbers."""
        if not picks:
            return
        if len(picks) != 3:
            raise Violation(f"replies swapped: {picks} to DBSIZE and RANDOMKEY twice")
        size, one, other = picks
        if size >= RANDOM_KEYS_MIN:
            self._picks += 1
            self._equal_picks += one == other

    def check(self) -> None:
        """Check every slot's history for anomalies.

        Raises:
            Violation: a history is not strictly serializable.
        """
        for slot, history in self.histories.items():
            self._world.count("slots checked for cycles")
            self._world.count("single-slot transactions", sum(t.known for t in history))
            self._world.count(
                "transactions of unknown outcome",
                sum(not (t.known or t.refused) for t in history),
            )
            _drop_refused_steps(history)
            found = anomalies(history)
            if found:
                raise Violation(f"slot {slot!r}: {found[0]}")
        if self._picks >= RANDOM_KEYS_SAMPLES and self._equal_picks == self._picks:
            raise Violation(f"RANDOMKEY twice in a transaction: {self._picks} times the same key")


def _drop_refused_steps(history: list[Transaction]) -> None:
    """A pipeline's commands may fail one by one. Without replies, the final values show which."""
    seen = {token for each in history for step in each.steps for token in step.value or ()}
    for each in history:
        if each.is_pipeline and not each.known:
            each.steps = [step for step in each.steps if step.token in seen]
