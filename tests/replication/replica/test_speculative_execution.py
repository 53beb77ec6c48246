"""Speculative execution: scripts run before they are logged, but stay invisible until committed."""

from collections.abc import Callable
from typing import Any

import pytest

from respkv.base.clock import SeededRng
from respkv.base.steps import Steps
from respkv.data.commands.table import resolve
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.state import state_digest
from respkv.data.log.wal import Wal
from respkv.replication.consensus.messages import APPEND_REPLY, Message
from respkv.replication.replica.batch import COMPOSED
from respkv.replication.replica.client import Item
from respkv.replication.replica.core import executor as execution
from respkv.replication.replica.core import reads
from respkv.replication.replica.execution.forwarded_results import encode_items
from respkv.replication.replica.execution.replay import apply_entry
from respkv.replication.replica.execution.transaction import Transaction
from respkv.replication.replica.principal import NODE
from respkv.replication.replica.protocol.forward import BEGUN, ENDED, Forward, ForwardAnswer
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.replication.replica.one_voter import SEGMENT_BYTES, OneVoter, RecordingClient
from tests.replication.replica.test_turns import RecordingVoter

SET = b"return redis.call('SET', KEYS[1], 'new')"


def test_a_batch_cut_within_its_turn_is_not_seen_before_its_sync(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for module in (reads, execution):
        monkeypatch.setattr(module, "ENTRY_BYTES_MAX", 200)
    node = RecordingVoter(FaultyDisk(SeededRng(1)))
    writer, reader = RecordingClient(), RecordingClient()
    node.write(writer, b"SET", b"key", b"old")
    node.syncs = []
    node.submit(writer, b"SET", b"other", b"1")
    node.submit(writer, b"EVAL", SET, b"1", b"key")
    node.submit(writer, b"SET", b"other", b"x" * 200)
    for _ in range(2):  # before and after the script has run
        node.replica.begin_input()
        node.replica.submit_read(reader, resolve([b"GET", b"key"]), [[b"GET", b"key"]])
        node.turns()
    assert (writer.replies, reader.replies) == ([b"+OK\r\n"], [b"$3\r\nold\r\n"])
    node.end_syncs()
    assert reader.replies[1:] == [b"$3\r\nnew\r\n"]


def test_a_read_only_transaction_takes_no_position_in_the_entry() -> None:
    """A blocked call after the transaction must get the same id on every replica."""
    disk = FaultyDisk(SeededRng(1))
    node = OneVoter(disk)
    reader, waiting = RecordingClient(), RecordingClient()
    node.submit(reader, b"EVAL", SET, b"1", b"key")
    transaction = Transaction()
    for argv in ([b"GET", b"key"], [b"TTL", b"key"]):
        transaction.commands.append((resolve(argv).handler, argv, False))
    node.replica.submit_transaction(reader, transaction, [], [b"EXEC"])
    node.write(waiting, b"BLPOP", b"list", b"0")
    assert reader.replies == [b"+OK\r\n", b"*2\r\n$3\r\nnew\r\n:-1\r\n"]
    assert len(waiting.waits) == 1
    follower = Keyspace(1)
    for entry in Wal.open(disk.after_kill(), "data", SEGMENT_BYTES).recovered[0].entries:
        apply_entry(follower, entry)
    assert state_digest(follower) == state_digest(node.replica.keyspace)


class PausingVoter(OneVoter):
    """Pauses a script at every time check, and calls `between` before resuming it."""

    between: Callable[[], None] = staticmethod(lambda: None)

    def is_time_up(self, began_ms: int) -> bool:
        return True

    def run_steps(self, steps: Steps[None]) -> None:
        for _ in steps:
            self.between()


@pytest.mark.parametrize(
    "slow_part", [b"for _ = 1, 20000 do end", b"redis.call('SORT', KEYS[1], 'LIMIT', 0, 1)"]
)
def test_only_the_paused_script_is_killed(slow_part: bytes) -> None:
    """Another script of the batch continues, and the killed script writes nothing afterwards."""
    node = PausingVoter(FaultyDisk(SeededRng(1)))
    client = RecordingClient()
    node.write(client, b"RPUSH", b"list", *[b"%d" % number for number in range(60_000)])
    client.replies.clear()
    ended = slow_part + b" redis.call('SET', KEYS[2], 'never')"
    node.submit(client, b"EVAL", ended, b"2", b"list", b"key")

    def end_once() -> None:
        node.replica.end_script()
        node.between = lambda: None

    node.between = end_once
    node.submit(
        client, b"EVAL", b"redis.call('SET', KEYS[1], 1) for _ = 1, 20000 do end", b"1", b"a"
    )
    node.write(client, b"EXISTS", b"key", b"a")
    killed, *others = client.replies
    assert b"Script killed by user" in killed
    assert others == [b"$-1\r\n", b":1\r\n"]


def test_busy_errors_keep_the_reply_order() -> None:
    node = PausingVoter(FaultyDisk(SeededRng(1)))
    node.replica.busy_after_ms = 50
    writer, other = RecordingClient(), RecordingClient()

    def wait_once() -> None:
        node.between = lambda: None
        node.submit(other, b"SET", b"key", b"1")
        node.replica.answer(other, b"echo")
        node.submit(other, b"SET", b"key", b"2")
        node.tick()

    node.between = wait_once
    node.write(writer, b"EVAL", b"for _ = 1, 20000 do end", b"0")
    first, second, third = other.replies
    assert (first[:6], second, third[:6]) == (b"-BUSY ", b"$4\r\necho\r\n", b"-BUSY ")


class StatusRecorder(OneVoter):
    """Records the statuses that the leader sends for a follower's forwarded batches."""

    def __init__(self, disk: FaultyDisk, follower: int) -> None:
        self.statuses: list[int] = []
        self._queued: list[int] = []
        super().__init__(disk, follower)

    def send(self, message: Any) -> None:
        if isinstance(message, ForwardAnswer):
            self._queued.append(message.status)

    def send_messages(self) -> None:
        self.statuses += self._queued
        self._queued = []


def test_a_follower_is_notified_only_when_its_scripts_begin() -> None:
    """If the leader fails before the scripts begin, the next leader runs them."""
    node = StatusRecorder(FaultyDisk(SeededRng(1)), follower=2)
    node.replica.enable_forwarding(1)
    term, last = node.replica.raft.term, node.replica.raft.last_index
    script = [b"EVAL", SET, b"1", b"key"]
    items = encode_items(
        [Item(RecordingClient(), resolve(script).handler, [script], 0, COMPOSED, NODE)], {}
    )
    node.replica.handle_forward(Forward(2, 1, term, 1, 1, True, items))
    node.turns()
    node.send_messages()
    assert node.statuses == []  # an earlier entry is not committed yet
    node.replica.step(Message(APPEND_REPLY, 2, 1, term, index=last))
    node.turns()
    assert node.statuses == [BEGUN]  # it has left without waiting for the turn's end
    node.send_messages()
    assert node.statuses == [BEGUN, ENDED]
