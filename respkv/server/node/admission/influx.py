"""Recognizes a storm before its first timeout: new connections stay, and send costly writes.

Each of them lengthens the wait of all writers for as long as it goes on. Connections that leave,
fall idle, read or write cheaply do not, however many they are. A storm also goes on, whereas the
workers of a deployment have all arrived at some point.
"""

import socket
from typing import Final

from respkv.base.system import system
from respkv.data.commands.table import WRITE, lookup
from respkv.data.keyspace.command_stats import CommandStats
from respkv.replication.replica.outages import STALL_MS
from respkv.server.node.admission.round_size import ROUND_MS
from respkv.server.node.clients.session import Session
from respkv.server.runtime.node_runtime import NodeRuntime

SLOW_MS: Final = 10  # a node that answers writes sooner is not slow
COSTLY_PER_WAIT: Final = 400  # if more calls fit into the wait, a full group adds little to it
SAMPLE: Final = 256  # the newest clients, which stand for the next ones
COSTLY_MIN: Final = 4  # fewer clients are no influx
HARMLESS_WEIGHT: Final = 4  # against one costly client; an idle one may just be late, and counts 1
PAUSE_BATCHES: Final = 3  # if nobody connects for the time of so many, an influx is over
EBB_MS_MIN: Final = 50  # the clients of a storm may pause for a shorter time
HANDSHAKE: Final = ("auth", "client", "hello", "select")  # these say nothing about a client


class Influx:
    """Reviews the newest clients about once in the time that a write waits."""

    def __init__(
        self,
        runtime: NodeRuntime,
        stats: CommandStats,
        clients: dict[int, Session],
        listeners: set[socket.socket],
    ) -> None:
        self.is_costly = False
        self.is_burst = False  # it has filled a group, and no storm has followed
        self.spare = 0  # so many more costly clients fit before writes are slow
        self.writes = 0  # that were answered between the last two reviews
        self.departures = 0  # since the last review, of clients that have not given up
        self._runtime = runtime
        self._stats = stats
        self._clients = clients
        self._listeners = listeners
        self._peak = self._peak_ms = 0  # the most clients in the listen queues, and when
        self._old_id = 0  # of the last client before this influx
        self._reviewed_ms = self._inputs = self._calls = 0  # at the last review
        self._seconds = 0.0
        self._advanced_ms = 0  # when the influx began, or a write was last seen to be answered
        self._idle_serial = 0  # the last input before the review before that

    def note_attempt(self, after_ms: int, oldest_ms: float) -> None:
        """Note that clients try to connect, this long after the last ones."""
        if after_ms > PAUSE_BATCHES * max(self._batch_ms() or oldest_ms, float(SLOW_MS)):
            self._old_id = next(reversed(self._clients), 0)
            self.is_costly = self.is_burst = False
            self._advanced_ms = self._runtime.monotonic_ms()

    def review(self, now_ms: int, oldest_ms: float, is_storm: bool) -> None:
        """Judge the influx if that is due, given the age of the oldest unanswered write.

        While clients give up, it `is_storm`, and harmless ones do not count.
        """
        # A node that runs a batch within one turn has no unanswered write when it accepts.
        wait_ms = max(oldest_ms, self._batch_ms())
        slow_ms = max(wait_ms, float(SLOW_MS))
        if not self.is_costly and 2 * (now_ms - self._reviewed_ms) < slow_ms:
            return
        waits = self._stats.waits.write
        if waits.calls != self._calls:
            self._advanced_ms = now_ms
        self.is_burst &= not is_storm
        # In an outage, a write must not wait in the listen queue, undated.
        is_exempt = self.is_burst or now_ms - self._advanced_ms >= STALL_MS
        is_exempt |= self._is_ebbing(now_ms, wait_ms, is_storm)
        cost_ms = 0.0 if is_exempt else self._cost_ms(slow_ms / COSTLY_PER_WAIT, is_storm)
        commit_ms = self._runtime.behind_ms // 2 - ROUND_MS  # what the disk and the peers add
        self.is_costly = cost_ms > 0
        self.spare = int(max(SLOW_MS + commit_ms - wait_ms, 0.0) / cost_ms) if cost_ms else 0
        self.writes, self.departures = max(waits.calls - self._calls, 0), 0
        self._reviewed_ms, self._calls, self._seconds = now_ms, waits.calls, waits.seconds
        self._idle_serial, self._inputs = self._inputs, self._runtime.inputs

    def _is_ebbing(self, now_ms: int, wait_ms: float, is_storm: bool) -> bool:
        """Return whether the listen queues shrink, so that nobody follows those who wait there."""
        queued = sum(system.queued_connections(listener) for listener in self._listeners)
        if is_storm or not self.is_costly or queued >= self._peak:
            self._peak, self._peak_ms = queued, now_ms
        is_shorter = queued < self._peak - self._peak // 32  # a full queue's length varies a little
        return is_shorter and now_ms - self._peak_ms >= max(wait_ms, float(EBB_MS_MIN))

    def _batch_ms(self) -> float:
        """Return how long the writes since the last review have waited for their batches."""
        waits = self._stats.waits.write
        calls = waits.calls - self._calls
        return 1000 * (waits.seconds - self._seconds) / calls if calls > 0 else 0.0

    def _cost_ms(self, costly_ms: float, is_storm: bool) -> float:
        """Return the mean time of the new clients' writes, or 0 if many clients are harmless."""
        costly, harmless, total_ms = 0, HARMLESS_WEIGHT * self.departures, 0.0
        for position, client in enumerate(reversed(self._clients.values())):
            if position == SAMPLE or client.id <= self._old_id:
                break
            runs = client.inbox.runs
            name = self._stats.name_of(None, runs[-1][0][0]) if runs else client.last_command
            is_idle = client.input_serial <= self._idle_serial and not runs and client.is_answered
            if not name or (name.startswith(HANDSHAKE) and not is_idle):
                continue
            write_ms = 0.0 if is_idle or client.blocked is not None else self._write_ms(name)
            if write_ms > costly_ms:
                costly, total_ms = costly + 1, total_ms + write_ms
            else:
                harmless += 1 if is_idle else HARMLESS_WEIGHT
        is_costly = costly >= COSTLY_MIN and (is_storm or costly > harmless)
        return total_ms / costly if is_costly else 0.0

    def _write_ms(self, name: str) -> float:
        """Return the mean time of a command, or 0 if it does not write."""
        command, spent = lookup(name.encode()), self._stats.spent.get(name)
        if command is None or spent is None or not (command.flags & WRITE or name == "exec"):
            return 0.0
        return 1000 * spent.seconds / max(spent.calls, 1)
