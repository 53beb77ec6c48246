"""The script workload: locks, counters, pairs of accounts, values, lists and marks.

Like real clients, these send EVALSHA first, and fall back to EVAL after NOSCRIPT.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from hiredis import ReplyError

from respkv.base.errors import CommandError
from respkv.data.commands.table import lookup
from respkv.data.keyspace.keyspace import Keyspace
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import World
from tests.simulation.checkers.linearizability import Operation, explain
from tests.simulation.checkers.scripts import Failure, losing_elements, with_anonymous_tokens
from tests.simulation.checkers.scripts import step as step_of_scripts
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.workloads import script_sources as sources
from tests.simulation.workloads.keys import UNKNOWN_WEIGHT, Call
from tests.simulation.workloads.marks import Marks
from tests.simulation.workloads.script_steps import (
    STEPS,
    ScriptObject,
    Step,
    acquiring,
    reading,
    releasing,
    rounds,
)

if TYPE_CHECKING:
    from tests.simulation.workloads.clients import SimulatedClient

SCRIPT_CLIENTS = 2
KINDS = ("lock", *STEPS)
OBJECTS_PER_KIND = 2
WEIGHT_MAX = 100  # cost of checking a history; then new keys are used
CALLS_MAX = 2  # in a burst
STEPS_MAX = 3  # in a transaction
TRANSACTIONS = 200  # per mille of calls
BY_NAME = 800  # per mille of scripts called
NODE_COMMANDS = 60  # per mille: SCRIPT LOAD, SCRIPT FLUSH and scripts without keys
ON_MARKS = 250  # per mille: bursts on write-once keys
ANYWHERE = 300  # per mille of reads that a follower may answer


class Scripts:
    """Generates and checks the calls of the clients that run scripts."""

    def __init__(self, world: World, databases: int) -> None:
        self._world = world
        self._databases = databases
        self.marks = Marks(world, databases)
        self._objects: list[ScriptObject] = []
        self._in_use = [self._new(kind) for kind in KINDS for _ in range(OBJECTS_PER_KIND)]
        self._held: dict[tuple[int, bytes], bytes] = {}  # (client, lock) → a token it may hold
        self._to_repeat: dict[
            int, tuple[ScriptObject, Step]
        ] = {}  # client → its step that got NOSCRIPT

    def _new(self, kind: str) -> ScriptObject:
        number = len(self._objects)
        tag = b"%b%d" % (kind.encode(), number)
        self._objects.append(ScriptObject(kind, tag, number % self._databases))
        return self._objects[-1]

    def burst(self, client: SimulatedClient) -> list[Call]:
        """Return a few calls on one object."""
        repeated = self._to_repeat.pop(client.number, None)
        if repeated is not None:
            target, step = repeated
            return [self._call(client, target, [step])]
        world = self._world
        if world.happens(NODE_COMMANDS):
            return [self._node_command()]
        if world.happens(ON_MARKS):
            return [self.marks.call(client) for _ in range(world.between(1, CALLS_MAX))]
        targets = [target for target in self._in_use if client.expects_here(target.key())]
        targets = targets or self._in_use
        target = targets[world.rng.below(len(targets))]
        if target.weight >= WEIGHT_MAX:
            self._in_use[self._in_use.index(target)] = target = self._new(target.kind)
        random_call = self._on_lock if target.kind == "lock" else self._on_others
        return [random_call(client, target) for _ in range(world.between(1, CALLS_MAX))]

    # --- operations ----------------------------------------------------------------------------

    def _on_others(self, client: SimulatedClient, target: ScriptObject) -> Call:
        world = self._world
        times = world.between(2, STEPS_MAX) if world.happens(TRANSACTIONS) else 1
        steps = [self._maybe_by_name(STEPS[target.kind](target, world)) for _ in range(times)]
        return self._call(client, target, steps)

    def _on_lock(self, client: SimulatedClient, lock: ScriptObject) -> Call:
        """Return a call on a lock: a read, an acquire, or a release with a right or wrong token."""
        holder = client.number, lock.tag
        held = self._held.get(holder)
        roll = self._world.rng.below(100)
        if roll < 20:
            return self._call(client, lock, [reading(lock)])
        if held is None and roll < 80:
            held = self._held[holder] = lock.token()
            call = self._call(client, lock, [acquiring(lock, held)])
            self._then_forget(call, holder, held, lambda reply: reply is None)
            call.refused = lambda _: self._held.pop(holder, None)
            return call
        token = lock.token() if held is None or roll < 35 else held
        call = self._call(client, lock, [self._maybe_by_name(releasing(lock, token))])
        self._then_forget(call, holder, token, lambda _: True)
        return call

    def _then_forget(
        self, call: Call, holder: tuple[int, bytes], token: bytes, is_gone: Callable[[Any], bool]
    ) -> None:
        """Forget a client's token once a reply shows that it does not hold the lock."""
        done = call.done

        def on_reply(client: SimulatedClient, operation: Operation) -> None:
            done(client, operation)
            if self._held.get(holder) == token and is_gone(operation.result[0]):
                del self._held[holder]

        call.done = on_reply

    def _maybe_by_name(self, step: Step) -> Step:
        step.by_name = step.is_script and self._world.happens(BY_NAME)
        return step

    def _node_command(self) -> Call:
        """Return SCRIPT LOAD, SCRIPT FLUSH, or a script without keys."""
        source = sources.SOURCES[self._world.rng.below(len(sources.SOURCES))]
        expected, argv = sources.name_of(source), [b"SCRIPT", b"LOAD", source]
        roll = self._world.rng.below(100)
        if roll < 40:
            expected, argv = b"OK", [b"SCRIPT", b"FLUSH"]
        elif roll < 60:
            expected, argv = (
                b"echo",
                sources.eval_of(sources.ECHO, [], b"echo", rounds(self._world)),
            )

        def done(_: SimulatedClient, operation: Operation) -> None:
            if operation.result != expected:
                raise Violation(f"{argv} was answered {operation.result!r}")

        return Call("script", b"", None, lambda connection: connection.command(0, *argv), done)

    # --- calls ---------------------------------------------------------------------------------

    def _call(self, client: SimulatedClient, target: ScriptObject, steps: list[Step]) -> Call:
        commands = [sources.by_name(step.argv) if step.by_name else step.argv for step in steps]
        only_reads = all(step.name.startswith("read") for step in steps)
        anywhere = only_reads and self._databases == 1 and self._world.happens(ANYWHERE)

        def submit(connection: SimulatedConnection) -> None:
            if anywhere:
                connection.read_anywhere(commands)
            elif len(commands) == 1:
                connection.command(target.db, *commands[0])
            else:
                connection.transaction(target.db, commands)

        def done(_: SimulatedClient, operation: Operation) -> None:
            replies = operation.result if len(steps) > 1 else [operation.result]
            if not isinstance(replies, list) or len(replies) != len(steps):
                raise Violation(f"{commands} were answered {replies!r}")
            operation.result = [_normalized(target, reply) for reply in replies]
            if anywhere:  # a follower's reply may be arbitrarily stale, but was once true
                operation.invoked = 0
            self._count(steps, operation.result)
            target.history.append(operation)
            target.weight += 1

        def lost(operation: Operation) -> None:
            target.history.append(operation)
            target.weight += UNKNOWN_WEIGHT

        def refused(error: CommandError) -> None:
            if error.text.startswith(b"NOSCRIPT"):
                steps[0].by_name = False
                self._to_repeat[client.number] = target, steps[0]

        name = "read" if only_reads else "script"
        call = Call(name, target.key(), _signature(steps), submit, done)
        call.refused = refused
        if not only_reads:
            call.lost = lost
        if len(steps) == 1:
            call.fails_with = steps[0].fails_with
        return call

    def _count(self, steps: list[Step], replies: list[Any]) -> None:
        count = self._world.count
        for step, reply in zip(steps, replies, strict=True):
            if isinstance(reply, Failure) and not (
                step.fails_with and reply.text.startswith(step.fails_with)
            ):
                count("scripts without effect in transactions")
            elif step.is_script:
                count("scripts called by SHA" if step.by_name else "scripts sent")
                count("scripts failed half-way", isinstance(reply, Failure))

    # --- final checks --------------------------------------------------------------------------

    def check(self, keyspace_of: Callable[[bytes], Keyspace]) -> None:
        """Check the clients' histories against the scripts' model and the final keyspace.

        Raises:
            Violation: a history is not linearizable.
        """
        self.marks.check(keyspace_of)
        now = self._world.now
        for target in self._objects:
            self._world.count("script keys checked")
            keyspace = keyspace_of(target.key())
            keyspace.select(target.db)
            last = reading(target)
            command = lookup(last.argv[0])
            assert command is not None
            reply = _normalized(target, command.handler(keyspace, last.argv))
            history = [*target.history, Operation("read", _signature([last]), now, now, [reply])]
            if target.kind in ("value", "list"):
                history = with_anonymous_tokens(history)
            loses = losing_elements(history) if target.kind == "list" else None
            broken = explain(history, step=step_of_scripts, loses=loses)
            if broken is not None:
                raise Violation(f"the history of {target.tag!r} is not linearizable: {broken}")


def _signature(steps: list[Step]) -> tuple[tuple[str, Any, bool], ...]:
    return tuple([(step.name, step.argument, step.is_script) for step in steps])


def _normalized(target: ScriptObject, reply: Any) -> Any:
    """Convert a reply into the form that the checker expects.

    Raises:
        Violation: clients saw different values for the same token.
    """
    if isinstance(reply, CommandError):
        return Failure(reply.text)
    if isinstance(reply, ReplyError):
        return Failure(str(reply).encode())
    if target.kind != "value" or not isinstance(reply, bytes):
        return reply
    token = reply.partition(b":")[0]
    if target.written.setdefault(token, reply) != reply:
        raise Violation(f"{token!r} was written as {target.written[token]!r}, and as {reply!r}")
    return token
