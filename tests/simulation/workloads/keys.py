"""The key-value workload, which records a history for every key."""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from hiredis import ReplyError

from respkv.base.errors import CommandError
from respkv.data.keyspace.counters import counter_of
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import NULL_ARRAY
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND, World
from tests.simulation.checkers.aborts import Abort, is_justified, write_intervals
from tests.simulation.checkers.linearizability import UNKNOWN, Operation
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.workloads.append_steps import Transaction
from tests.simulation.workloads.appends import Appends
from tests.simulation.workloads.pipelines import AppendPipeline
from tests.simulation.workloads.script_steps import in_script

if TYPE_CHECKING:
    from tests.simulation.workloads.clients import SimulatedClient

OPERATIONS_PER_KEY_MAX = 280
UNKNOWN_WEIGHT = 8  # an unknown outcome costs the checker as much as this many known ones
NEVER = UNKNOWN + 1
FIELD = b"field"
READ_ONLY = ("get", "exists")


class Call:
    """One operation of a client: how to send it, and the callbacks for each outcome."""

    def __init__(
        self,
        name: str,
        key: bytes,
        argument: object,
        submit: Callable[[SimulatedConnection], None],
        done: Callable[[SimulatedClient, Operation], None],
    ) -> None:
        self.name = name
        self.key = key
        self.argument = argument
        self.submit = submit
        self.done = done
        self.fails_with = b""  # an error with this prefix is the call's result
        self.refused: Callable[[CommandError], object] = lambda _: None
        self.lost: Callable[[Operation], None] = lambda _: None  # called if the outcome is unknown
        self.is_pipeline = False  # its result is a list of replies, which may be refusals
        self.after_ms = 0  # delay after the previous call of the burst

    def is_result(self, error: CommandError) -> bool:
        """Return whether an error is the result of a call that ran, rather than a refusal."""
        return self.fails_with != b"" and error.text.startswith(self.fails_with)


class Workload:
    """Key families: r registers, c counters, t keys with a TTL, w keys swapped under WATCH.

    In the family h, the history is that of a hash field with a TTL.
    """

    def __init__(self, world: World) -> None:
        self.histories: dict[bytes, list[Operation]] = {}
        self.lifetime_ms_max = 4000
        self.exact_expiry = False  # clocks are correct, so keys must expire exactly on time
        self.clients = 5
        self.calls_max = 4  # in a burst
        self.chunks = 300  # per mille: calls that arrive separately from the previous one
        self.late_chunks = 250  # per mille of chunks: delayed much longer
        self.strays = 100  # per mille: calls that ignore which node leads the key
        self.timeouts_ms: tuple[int, ...] = (5000, 600, 2500)  # assigned to clients round-robin
        self.families = b"rrcttw"
        self.databases = 1  # keys are spread over them, so that entries contain SELECT
        self.by_scripts = 0  # per mille: values that a script sets
        self.shares_counters = False  # all these keys have the same modification counter
        self.exact_watch_from = 0  # an EXEC whose keys were watched earlier may abort needlessly
        self.pauses_writes = False  # CLIENT PAUSE WRITE divides a pipeline before its first write
        self.aborts: list[Abort] = []
        self.unrecorded_keys: set[bytes] = set()  # another workload may write them at any time
        self.appends = Appends(world)
        self._world = world
        self._weights: dict[bytes, int] = {}  # key → the cost of checking its history
        self._keys: list[bytes] = []
        self._contested: dict[int, bytes] = {}  # client → the slot that it writes to next
        self._probes: list[bytes] = []
        self._next_key = 0
        self._next_value = 0

    def record(self, key: bytes, operation: Operation) -> None:
        """Append an operation to its key's history."""
        self.histories.setdefault(key, []).append(operation)
        weight = 1 if operation.known else UNKNOWN_WEIGHT
        self._weights[key] = self._weights.get(key, 0) + weight

    def burst(self, client: SimulatedClient) -> list[Call]:
        """Return a client's next few calls."""
        if self._probes:
            return [self._set(self._probes[self._world.rng.below(len(self._probes))])]
        if client.swap is not None:
            return [self._finish_swap(client)]
        slot = self._contested.pop(client.number, b"")
        if slot in self.appends.slots:
            return [self._pipeline(self.appends.conflicting_transaction(slot))]
        roll = self._world.rng.below(100)
        if roll < 15:
            return self._begin_swap(client)
        if roll < 35:  # few other calls, so that the pipeline stays short
            before = [self._random_call(client) for _ in range(self._world.rng.below(2))]
            return [*before, self._contested_pipeline(client)]
        return [self._random_call(client) for _ in range(self._world.between(1, self.calls_max))]

    # --- keys and values -----------------------------------------------------------------------

    def probe(self, partitions: int, partition_of: Callable[[bytes], int]) -> None:
        """From now on, only SET one register in each partition."""
        found: dict[int, bytes] = {}
        while len(found) < partitions:
            key = self._new_key(ord("r"))
            found.setdefault(partition_of(key), key)
        self._probes = list(found.values())

    def _database_of(self, key: bytes) -> int:
        return int(key[1:]) % self.databases

    def _pick_key(self, client: SimulatedClient, families: bytes) -> bytes:
        """Return a key of one of the families; replace it by a new key if its history is long.

        Keys that the client's node leads are preferred, as cluster clients route by slot.
        """
        while len(self._keys) < len(self.families):
            self._keys.append(self._new_key(self.families[len(self._keys)]))
        choices = [n for n, key in enumerate(self._keys) if key[0] in families]
        if not self._world.happens(self.strays):
            choices = [n for n in choices if client.expects_here(self._keys[n])] or choices
        number = choices[self._world.rng.below(len(choices))]
        if self._weights.get(self._keys[number], 0) >= OPERATIONS_PER_KEY_MAX:
            self._keys[number] = self._new_key(self._keys[number][0])
        return self._keys[number]

    def _new_key(self, family: int) -> bytes:
        while True:
            self._next_key += 1
            key = b"%c%d" % (family, self._next_key)
            if not self.shares_counters or counter_of(self._database_of(key), key) == 0:
                return key

    def _unique_value(self) -> bytes:
        self._next_value += 1
        return b"v%d" % self._next_value

    def _maybe_by_script(self, argv: list[bytes]) -> list[bytes]:
        return in_script(argv, self._world) if self._world.happens(self.by_scripts) else argv

    # --- calls ---------------------------------------------------------------------------------

    def _call(self, name: str, key: bytes, argument: object, *argv: bytes) -> Call:
        db = self._database_of(key)

        def submit(connection: SimulatedConnection) -> None:
            connection.command(db, *argv)

        def done(_: SimulatedClient, operation: Operation) -> None:
            self.record(key, operation)

        return self._recorded_if_unknown(Call(name, key, argument, submit, done))

    def _recorded_if_unknown(self, call: Call) -> Call:
        """Make a write enter its key's history even if its outcome is unknown."""
        if call.name not in READ_ONLY:
            call.lost = lambda operation: self.record(call.key, operation)
        return call

    def _random_call(self, client: SimulatedClient) -> Call:
        key = self._pick_key(client, b"rcth")
        roll = self._world.rng.below(100)
        if roll < 3:
            return self._echo()
        if roll == 3:
            return self._dbsize()
        if self._world.happens(150):
            return self._append_and_read(client)
        if key[:1] == b"h":
            return self._field_call(key, roll)
        if roll < 12:
            return self._call("exists", key, None, b"EXISTS", key)
        if roll < 19:
            return self._call("delete", key, None, b"DEL", key)
        if roll < 55:
            return self._get(key)
        if key[:1] == b"c":
            return self._incr(key)
        if key[:1] == b"t" and roll < 80:
            return self._set_expiring(key)
        return self._set(key)

    def _field_call(self, key: bytes, roll: int) -> Call:
        if roll < 12:
            return self._call("exists", key, None, b"HEXISTS", key, FIELD)
        if roll < 19:
            return self._call("delete", key, None, b"HDEL", key, FIELD)
        if roll < 55:
            return self._call("get", key, None, b"HGET", key, FIELD)
        if roll < 80:
            return self._set_expiring(key)
        value = self._unique_value()
        lasting = [b"lasting", b""] if int(key[1:]) % 2 else []  # other keys end with their field
        argv = [b"HSET", key, FIELD, value, *lasting]
        return self._call("set", key, value, *self._maybe_by_script(argv))

    def write_then_read(self, client: SimulatedClient, after_ms: int) -> list[Call]:
        """Write a key and read it later, when its leader may have been deposed without noticing."""
        key = self._pick_key(client, b"rc")
        write = self._incr(key) if key[:1] == b"c" else self._set(key)
        read = self._get(key)
        read.after_ms = after_ms
        return [write, read]

    def _get(self, key: bytes) -> Call:
        return self._call("get", key, None, b"GET", key)

    def _set(self, key: bytes) -> Call:
        value = self._unique_value()
        return self._call("set", key, value, *self._maybe_by_script([b"SET", key, value]))

    def _set_expiring(self, key: bytes) -> Call:
        value = self._unique_value()
        lifetime_ms = self._world.between(30, self.lifetime_ms_max)
        argv = [b"SET", key, value, b"PX", b"%d" % lifetime_ms]
        if key[:1] == b"h":
            argv = [b"HSETEX", key, *argv[3:], b"FIELDS", b"1", FIELD, value]
        call = self._call("set expiring", key, (value, 0, NEVER), *argv)

        def done(_: SimulatedClient, operation: Operation) -> None:
            if self.exact_expiry:
                earliest = operation.invoked + (lifetime_ms - 2) * MILLISECOND
                latest = operation.completed + (lifetime_ms + 5) * MILLISECOND
                operation.argument = (value, earliest, latest)
            self.record(key, operation)

        call.done = done
        return call

    def _incr(self, key: bytes) -> Call:
        times = 2 if self._world.happens(200) else 1
        db = self._database_of(key)

        def submit(connection: SimulatedConnection) -> None:
            if times == 1:
                connection.command(db, b"INCR", key)
            else:
                connection.transaction(db, [[b"INCR", key]] * times)

        def done(_: SimulatedClient, operation: Operation) -> None:
            if operation.result is NULL_ARRAY:  # aborted by an earlier, leftover WATCH
                self._world.count("transactions aborted")
                return
            if times == 1:
                operation.result = [operation.result]
            self.record(key, operation)

        return self._recorded_if_unknown(Call("incr", key, times, submit, done))

    def _echo(self) -> Call:
        token = self._unique_value()

        def done(_: SimulatedClient, operation: Operation) -> None:
            if operation.result != token:
                raise Violation(f"replies swapped: {operation.result!r} instead of {token!r}")

        return Call("echo", b"", None, lambda connection: connection.echo(token), done)

    def _dbsize(self) -> Call:
        """Return DBSIZE, which fans out over partitions but must be answered in order."""

        def done(_: SimulatedClient, operation: Operation) -> None:
            if not isinstance(operation.result, int):
                raise Violation(
                    f"replies swapped: {operation.result!r} instead of a number of keys"
                )

        return Call("dbsize", b"", None, lambda connection: connection.command(0, b"DBSIZE"), done)

    def _pick_slot(self, client: SimulatedClient) -> bytes:
        """Return a slot for a transaction, usually one that the client's node leads."""
        slots = self.appends.slots
        if not self._world.happens(self.strays):
            slots = [slot for slot in slots if client.expects_here(slot)] or slots
        return slots[self._world.rng.below(len(slots))]

    def _contested_pipeline(self, client: SimulatedClient) -> Call:
        """Return a pipeline, and let another client write to its keys at about the same time."""
        world, slot, rivals = self._world, self._pick_slot(client), client.rivals()
        if rivals and client.connection is not None:
            rival = rivals[world.rng.below(len(rivals))]
            self._contested[rival.number] = slot
            world.after(world.between(0, MILLISECOND), partial(rival.hurry, client.connection.node))
        return self._pipeline(self.appends.transaction(slot, steps_min=2))

    def _pipeline(self, transaction: Transaction) -> Call:
        pipeline = AppendPipeline(self._world, transaction, self.by_scripts > 0, self.pauses_writes)
        call = Call("pipeline", transaction.steps[0].key, None, pipeline.submit, pipeline.done)
        call.is_pipeline = True
        return call

    def _append_and_read(self, client: SimulatedClient) -> Call:
        transaction = self.appends.transaction(self._pick_slot(client))
        submit = self.appends.submit(transaction, with_picks=self.databases > 1)
        call = Call(
            "appends", transaction.steps[0].key, None, submit, self.appends.done(transaction)
        )

        def refused(_: CommandError) -> None:
            transaction.refused = True

        call.refused = refused
        return call

    # --- transactions --------------------------------------------------------------------------

    def check_aborts(self, keyspace_of: Callable[[bytes], Keyspace]) -> None:
        """Check that each nil EXEC had a conflict. `keyspace_of` returns that of a key's leader."""
        writes = {key: [(0, UNKNOWN)] for key in self.unrecorded_keys}
        for key in {key for abort in self.aborts for key in abort.watched} - self.unrecorded_keys:
            last_value = keyspace_of(key).databases[self._database_of(key)].peek(key)
            writes[key] = write_intervals(self.histories.get(key, []), last_value)
        for abort in self.aborts:
            if min(abort.watched.values(), default=abort.completed) >= self.exact_watch_from:
                self._world.count("aborts checked")
                if not is_justified(abort, writes):
                    raise Violation(f"EXEC is nil although no watched key was written: {abort}")

    def _begin_swap(self, client: SimulatedClient) -> list[Call]:
        """WATCH and GET a key; the transaction follows once both are answered."""
        key = self._pick_key(client, b"w")
        db = self._database_of(key)

        def watched(client: SimulatedClient, _: Operation) -> None:
            client.watched = key

        def read(client: SimulatedClient, operation: Operation) -> None:
            self.record(key, operation)
            if client.watched == key:  # not when WATCH itself was refused
                client.swap = (key, operation.result)

        watch = Call("watch", key, None, lambda connection: connection.watch(db, key), watched)
        get = self._get(key)
        get.done = read
        return [watch, get]

    def _finish_swap(self, client: SimulatedClient) -> Call:
        assert client.swap is not None
        key, before = client.swap
        client.swap = None
        client.watched = b""
        after = self._unique_value()
        command = self._maybe_by_script([b"SET", key, after])

        def submit(connection: SimulatedConnection) -> None:
            connection.transaction(self._database_of(key), [command])

        def done(_: SimulatedClient, operation: Operation) -> None:
            if operation.result is NULL_ARRAY:
                self._world.count("transactions aborted")
            # The script was refused, as for lack of memory
            elif isinstance(operation.result[0], ReplyError):
                self._world.count("scripts without effect in transactions")
            else:
                self._world.count("transactions done")
                self.record(key, operation)

        return self._recorded_if_unknown(Call("swap", key, (before, after), submit, done))
