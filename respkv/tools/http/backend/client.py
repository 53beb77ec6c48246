"""One user's Redis client: slot routing, and retries that never run a command twice.

Every write to data passes through `Nodes._send`. A write that may have run is never resent. A
command that certainly did not run is retried for `RETRY_SECONDS`.
"""

import asyncio
import copy
import time
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Any, Final

from redis.exceptions import ResponseError

import respkv.data.scripts.commands  # noqa: F401  registers EVAL and FCALL, for key extraction
from respkv.base.errors import CommandError
from respkv.data.commands.common.scan_cursor import EXTENDED, decode_cursor
from respkv.data.commands.table import READONLY, Argv, keys_of, resolve, resolve_logged
from respkv.data.keyspace.positions.requests import unwrapped
from respkv.data.keyspace.slots import Layout, slot_of
from respkv.replication.cluster.client_ids import HTTP_CLIENT_NAME
from respkv.tools.http.backend.connection import (
    Login,
    OutcomeUnknown,
    Pool,
    Word,
    as_reply,
    checked,
)
from respkv.tools.http.backend.tickets import Tickets
from respkv.tools.http.backend.topology import Topology
from respkv.tools.http.problems import (
    Problem,
    ScriptError,
    is_denial,
    may_resend,
    refused,
    unavailable,
    unknown_outcome,
)
from respkv.tools.remote.refusals import is_leaderless, is_node_state
from respkv.tools.remote.slot_map import Address

RETRY_SECONDS: Final = 5.0  # total, while a slot has no leader or no node is reachable
PAUSE_SECONDS_MIN: Final = 0.05
PAUSE_SECONDS_MAX: Final = 0.5
GROUP_COMMANDS_MAX: Final = 1_000  # of a pipeline, sent at once
_ALL_KEYS: Final = (b"DBSIZE", b"KEYS", b"SCAN")
_FLUSHES: Final = (b"FLUSHALL", b"FLUSHDB")
_FROM_THE_START: Final = 1 << 40  # a scan position beyond the end of any partition

# Raised by `Nodes.ask_node` if the node is unreachable or replies with an error.
NODE_ERRORS: Final = (ResponseError, OSError)

# For each command that runs a script, a first argument with which it does nothing.
_EMPTY_SCRIPTS: Final = {
    name + suffix: argument
    for name, argument in ((b"EVAL", b"return"), (b"EVALSHA", b"0" * 40), (b"FCALL", b"-"))
    for suffix in (b"", b"_RO")
}

_BATCHED: Final = (b"SET", b"DEL")  # besides scripts, the writes of `store`

_Place = tuple[int, int, bool]  # a database, a partition, and whether the commands write
_Calls = list[tuple[Argv, asyncio.Future[Any]]]


class Nodes:
    """A client for one node or for its whole cluster, with the permissions of `login`."""

    def __init__(
        self,
        topology: Topology,
        login: Login,
        name: str = HTTP_CLIENT_NAME,
        is_observer: bool = False,
    ) -> None:
        self.host, self.port = topology.own_node
        self.topology = topology
        self.login = login
        self.pool = Pool(login, topology.monitor.tls, name, is_observer)
        self.db = 0
        self.permitted: dict[str, bool] = {}  # the nodes' last verdict, by command name
        self.scripts_denied_until: dict[int, float] = {}  # by database; see `store._write`
        self.tickets: Tickets | None = None
        self._unsent: dict[_Place, _Calls] = {}
        self._shares_writes = False
        self._senders: set[asyncio.Task[None]] = set()
        self._is_linearizable = False  # otherwise reads follow the node's `replica-reads`

    def linearizable(self) -> Nodes:
        """Return this client, for reads from which a route concludes something."""
        nodes = copy.copy(self)
        nodes._is_linearizable = True
        return nodes

    def in_database(self, db: int) -> Nodes:
        """Return this client for another database. A missing one fails its commands with a 400."""
        nodes = copy.copy(self)
        nodes.db = db
        return nodes

    def batching(self) -> Nodes:
        """Return a client for one request, whose concurrent writes to single keys share round trips.

        Requests share no writes, because each has its own `Caller`.
        """
        nodes = copy.copy(self)
        nodes._unsent, nodes._shares_writes = {}, True
        return nodes

    def with_tickets(self, tickets: Tickets) -> Nodes:
        """Return a client on the same connections, for one request with an Idempotency-Key."""
        nodes = copy.copy(self)
        nodes.tickets, nodes.scripts_denied_until = tickets, {}
        return nodes

    async def call(self, *argv: Word, is_own_script: bool = False) -> Any:
        """Run a command on the leader of its keys, and return the reply.

        Replies are raw RESP2: bytes, integers, None and lists of them. `is_own_script` promises
        that the script changes nothing if it fails.

        Raises:
            Problem: the login has ended (401), the command could not be run (503), or its outcome
                is unknown (504).
            ResponseError: the node replied with an error.
        """
        words = _words(argv)
        if self._shares_writes and (is_own_script or words[0] in _BATCHED):
            return await self._call_shared(words, words[3] if is_own_script else words[1], True)
        return checked((await self._send([words], is_own_script=is_own_script))[0])

    async def get(self, key: bytes) -> Any:
        """Like `call` for GET. The plain reads of one turn and partition share a round trip."""
        return await self._call_shared([b"GET", key], key, False)

    async def _call_shared(self, argv: Argv, key: bytes, is_write: bool) -> Any:
        """Run a plain command or an own script together with the others of this turn."""
        topology = self.topology
        if topology.partitions and self.tickets is None and not self._is_linearizable:
            loop = asyncio.get_running_loop()
            partition = topology.partition_of(slot_of(key)) if topology.is_cluster else 0
            place = self.db, partition, is_write
            if place not in self._unsent:
                self._unsent[place] = []
                sender = loop.create_task(self._send_shared(place))
                self._senders.add(sender)
                sender.add_done_callback(self._senders.discard)
            arrival = loop.create_future()
            self._unsent[place].append((argv, arrival))
            reply = await arrival
            # `_deliver` retries only the refusals at the end of a pipeline.
            if not (isinstance(reply, ResponseError) and may_resend(reply, is_write)):
                return checked(reply)
        return checked((await self._send([argv], is_own_script=True))[0])

    async def _send_shared(self, place: _Place) -> None:
        calls = self._unsent.pop(place)  # a later request may have to see a later write
        try:
            replies = await self._send([argv for argv, _ in calls], is_own_script=True)
        except Exception as error:
            replies = [error] * len(calls)
        for (_, arrival), reply in zip(calls, replies, strict=True):
            if not arrival.cancelled():
                arrival.set_result(reply)

    async def pipeline(self, commands: Sequence[Sequence[Word]]) -> list[Any]:
        """Run commands in order; return for each the reply, or the error that `call` would raise.

        Consecutive commands for one partition are sent together, and so share an fsync. After a
        `Problem` the rest is not sent: it could overtake a write whose outcome is unknown.
        """
        replies: list[Any] = []
        await self.layout()
        for group in self._groups([_words(argv) for argv in commands]):
            replies += await self._send(group)
            if isinstance(replies[-1], Problem):
                break
        return replies + [not_sent()] * (len(commands) - len(replies))

    async def transaction(self, commands: list[Argv]) -> list[Any]:
        """Run commands in MULTI/EXEC, and return their replies, including error replies.

        Raises:
            Problem, ResponseError: as `call`; after a ResponseError no command was run.
        """
        replies = checked((await self._send(commands, is_atomic=True))[0])
        return [as_reply(reply) for reply in replies]

    async def scan(self, cursor: int, *options: Word) -> tuple[int, list[bytes]]:
        """Run one call of a SCAN over all partitions; return the next cursor and the keys found."""
        initial = (await self.layout()).initial
        if not self.topology.is_cluster:
            following, keys = await self.call("SCAN", cursor, *options)
            return int(following), keys
        # A non-zero position keeps the node from skipping ahead to another partition.
        sent = cursor if cursor >= initial else _FROM_THE_START * initial + cursor
        slot = decode_cursor(sent, initial).slots.start
        (reply,) = await self.call_all(_words(("SCAN", sent, *options)), slot)
        following, keys = checked(reply)
        if int(following) < initial and sent < EXTENDED:  # it names the node's own next partition
            return (sent + 1) % initial, keys
        return int(following), keys

    async def layout(self) -> Layout:
        """Return the partitions, as of about a second ago; raises as `call` does."""
        if self.topology.partitions and time.monotonic() >= self.topology.refresh_due:
            await self.topology.refresh(self.pool)
        deadline = time.monotonic() + RETRY_SECONDS
        while not self.topology.partitions:
            reason = "The node is still loading its data, or waits for other nodes"
            try:
                await self.topology.refresh(self.pool)
            except OSError:
                reason = "No node is reachable"
            if not self.topology.partitions:
                await _pause(deadline, unavailable(reason))
        return self.topology.layout

    async def is_cluster_mode(self) -> bool:
        """Return whether the nodes run in cluster mode."""
        await self.layout()
        return self.topology.is_cluster

    async def call_all(self, argv: Argv, slot: int | None = None) -> list[Any]:
        """Run an idempotent command on every leader in cluster mode, or on that of `slot`.

        Nodes do not redirect a command without keys, so this reloads the slot map, and starts over
        after a failure. The replies may be errors.
        """
        topology = self.topology
        deadline = time.monotonic() + RETRY_SECONDS
        while True:
            address = topology.default_node
            try:
                if slot is None or time.monotonic() >= topology.reload_due:
                    leaders = await topology.load_leaders(self.pool)
                replies: list[Any] = []
                for address in leaders if slot is None else [topology.node_for(slot)]:
                    replies += await self.pool.exchange(address, [argv], db=self.db)
                    if isinstance(last := replies[-1], ResponseError) and may_resend(last, False):
                        raise last
                return replies
            except OSError:
                await topology.avoid(address)
                await _pause(deadline, unavailable("No node is reachable"))
            except ResponseError as error:
                if not may_resend(error, False):
                    raise
                await _pause(deadline, unavailable(_reason_of(error)))

    async def ask_node(self, host: str, port: int, *argv: Word) -> Any:
        """Run a command, such as INFO, on one specific node, without retries.

        Raises:
            Problem: the login has ended (401), or the user may not run the command (403).
            OSError, ResponseError: the node is unreachable, or replies with another error.
        """
        try:
            return await self.pool.call((host, port), *argv, db=self.db)
        except ResponseError as error:
            if is_denial(error):
                raise refused(error) from None
            raise

    async def try_node(self, seconds: float, host: str, port: int, *argv: Word) -> Any:
        """Return the reply of `ask_node`, or None after `seconds` or one of `NODE_ERRORS`."""
        try:
            async with asyncio.timeout(seconds):
                return await self.ask_node(host, port, *argv)
        except NODE_ERRORS:
            return None

    async def _send(
        self,
        commands: list[Argv],
        is_atomic: bool = False,
        is_own_script: bool = False,
    ) -> list[Any]:
        """Run commands of one partition at most once, and return their replies or errors."""
        tickets = self.tickets
        if tickets is None:
            sent = [*commands, [b"EXEC"]] if is_atomic else commands
            return await self._deliver(commands, sent, is_atomic, is_own_script)
        if not tickets.may_send(commands):
            return [not_sent()] * len(commands)
        if is_atomic:
            sent = [*commands, [*tickets.take(commands), b"EXEC"]]
        else:
            sent = [tickets.take([argv]) + argv for argv in commands]
        replies = await self._deliver(commands, sent, is_atomic, is_own_script)
        tickets.note_replies(commands, replies)
        return replies

    async def _deliver(
        self, commands: list[Argv], sent: list[Argv], is_atomic: bool, is_own_script: bool
    ) -> list[Any]:
        """Do the work of `_send`. `sent` has the commands with their tickets, and any EXEC."""
        topology = self.topology
        began = time.monotonic()
        deadline = began + RETRY_SECONDS
        answered: list[Any] = []
        slot = None
        try:
            while True:
                address, is_sent = topology.default_node, False
                try:
                    if time.monotonic() >= topology.refresh_due:
                        await topology.refresh(self.pool)
                    if slot is None and topology.is_cluster:
                        slot = _slot_of(commands)
                    if topology.is_cluster and unwrapped(commands[0])[0].upper() in _FLUSHES:
                        slot = await self._slot_for_flush()
                    address, is_sent = topology.node_for(slot), True
                    write_began = began if topology.has_peers and _may_write(commands) else None
                    replies = await self.pool.exchange(
                        address, sent, is_atomic, self._is_linearizable, write_began, self.db
                    )
                except OSError as error:
                    await topology.avoid(address)
                    if is_sent and isinstance(error, OutcomeUnknown) and _may_write(commands):
                        raise unknown_outcome() from None
                    await _pause(deadline, unavailable("No node is reachable"))
                    continue
                # Only refusals at the end are retried: any other would run out of order.
                done = len(replies)
                while done and isinstance(last := replies[done - 1], ResponseError):
                    argv = commands[done - 1]
                    if not (
                        is_atomic or is_own_script or await self._is_from_node(address, argv, last)
                    ):
                        replies[done - 1] = ScriptError(str(last))
                        break
                    if not may_resend(last, _may_write(commands if is_atomic else [argv])):
                        break
                    done -= 1
                for at in _moved_by_split(commands, replies[:done]):
                    (replies[at],) = await self._deliver([commands[at]], [sent[at]], False, False)
                    if isinstance(replies[at], Problem):
                        return answered + replies[:done] + [not_sent()] * (len(replies) - done)
                if not is_atomic:
                    await self._reject_partial(commands[:done], replies)
                answered += replies[:done]
                if done == len(replies):
                    return answered
                commands, sent, refusal = commands[done:], sent[done:], replies[done]
                if str(refusal).startswith("MOVED ") and time.monotonic() < deadline:
                    slot = topology.follow(str(refusal), address)
                else:
                    if slot is not None and is_leaderless(refusal):
                        topology.forget_leader(slot)
                    await _pause(deadline, unavailable(_reason_of(refusal)))
        except Problem as problem:
            return answered + [problem] * len(commands)

    async def _slot_for_flush(self) -> int:
        """Reload the map and return any slot: a node without replicas would delete nothing."""
        try:
            await self.topology.load_leaders(self.pool)
        except ResponseError as error:
            raise refused(error) if is_denial(error) else unavailable(_reason_of(error)) from None
        return 0

    async def _reject_partial(self, commands: list[Argv], replies: list[Any]) -> None:
        """Replace replies about all keys if `cluster shard` has run, which no MOVED would show."""
        for at, argv in enumerate(commands):
            if argv[0].upper() in _ALL_KEYS and not isinstance(replies[at], ResponseError):
                await self.topology.refresh(self.pool)
                if self.topology.is_cluster:
                    replies[at] = unavailable("The nodes have just changed to cluster mode")

    async def _is_from_node(self, address: Address, argv: Argv, error: ResponseError) -> bool:
        """Return False if an error that describes the node's state may come from a script.

        A script can write, and then return any text. The error counts as the node's only if an
        empty script on the same keys gets the same one.
        """
        empty = _EMPTY_SCRIPTS.get(argv[0].upper())
        if empty is None or not is_node_state(error):
            return True
        try:
            (reply,) = await self.pool.exchange(address, [[argv[0], empty, *argv[2:]]], db=self.db)
        except OSError, Problem:
            return False
        return isinstance(reply, ResponseError) and str(reply) == str(error)

    def _groups(self, commands: list[Argv]) -> Iterator[list[Argv]]:
        """Split a pipeline into the parts that a node runs in order."""

        def partition_of(argv: Argv) -> object:
            slot = _slot_of([argv]) if self.topology.is_cluster else 0
            return object() if slot is None else self.topology.partition_of(slot)

        for first in range(0, len(commands), GROUP_COMMANDS_MAX):
            for _, group in groupby(commands[first : first + GROUP_COMMANDS_MAX], partition_of):
                yield list(group)


def not_sent() -> Problem:
    """Return the error for the commands of a pipeline that follow a `Problem`."""
    return Problem(503, "Not run, because an earlier command of the request got no reply")


async def _pause(deadline: float, problem: Problem) -> None:
    """Wait before another attempt, or raise `problem` if the deadline has passed.

    The pause is a quarter of the wait so far: short in a failover, and cheap in an outage.
    """
    left = deadline - time.monotonic()
    if left < 0:
        raise problem
    pause = min((RETRY_SECONDS - left) / 4, PAUSE_SECONDS_MAX, left)
    await asyncio.sleep(max(pause, PAUSE_SECONDS_MIN))


def _words(argv: Sequence[Word]) -> Argv:
    return [word if isinstance(word, bytes) else str(word).encode() for word in argv]


def _slot_of(commands: list[Argv]) -> int | None:
    """Return the slot of the first key, if there is one."""
    for argv in map(unwrapped, commands):
        try:
            if keys := keys_of(resolve_logged(argv), argv):
                return slot_of(keys[0])
        except CommandError:  # the node will report it
            pass
    return None


def _moved_by_split(commands: list[Argv], replies: list[Any]) -> list[int]:
    """Return the positions of redirected commands that no command on their slot has overtaken.

    They were sent with the others because they were in one partition, which has split since.
    """
    if not any([isinstance(reply, ResponseError) for reply in replies[:-1]]):
        return []
    found: list[int] = []
    served = set()
    for at, reply in reversed(list(enumerate(replies))):
        slot = _slot_of([commands[at]])
        is_moved = isinstance(reply, ResponseError) and str(reply).startswith("MOVED ")
        is_script = unwrapped(commands[at])[0].upper() in _EMPTY_SCRIPTS  # may return any text
        if is_moved and not is_script and slot not in served:
            found.append(at)
        else:
            served.add(slot)
    return found[::-1]


def _may_write(commands: list[Argv]) -> bool:
    try:  # even a read-only script can publish
        return any(
            not resolve(argv).flags & READONLY or argv[0].upper() in _EMPTY_SCRIPTS
            for argv in commands
        )
    except CommandError:
        return True


def _reason_of(refusal: ResponseError) -> str:
    text = str(refusal)
    if text.startswith("LOADING "):
        _, waits, what = text.partition("this node waits ")
        return f"The node waits {what}" if waits else "The node is still loading its data"
    if text.startswith("MOVED "):
        return "The leader of this key keeps changing"
    return "The key's partition has no leader"
