"""Calls to leaders on other nodes, for commands on all keys.

No data is sent. A write runs at the leader. A read runs here, on this node's copy, once the copy
holds all that the leader had committed when it was asked (thesis, section 6.4).
"""

from collections.abc import Callable
from typing import Final

from respkv.clock import Clock
from respkv.cluster.rpc import ANSWERED, ASKED, OUTCOME_UNKNOWN, LeaderCall
from respkv.cluster.view import ClusterView
from respkv.commands.table import Command, resolve_logged
from respkv.errors import CommandError, LeadersChanged
from respkv.node.clients.internal_client import Asker
from respkv.replica.client import Client
from respkv.replica.replica import Replica
from respkv.wire.reply import OK, Reply
from respkv.wire.request import RequestParser
from respkv.wire.run import Argv, encode_command

CHANGE: Final = b"CHANGE-EVERYWHERE"
ANSWER_MS_MAX: Final = 5_000  # until a leader has answered, and the copy here has caught up


class Asked:
    """A question that its leader has not answered, or a read that waits for this node's copy."""

    def __init__(
        self,
        partition: int,
        leader: int,
        until_ms: int,
        client: Client,
        read: Callable[[], None] | None,
    ) -> None:
        self.partition = partition
        self.leader = leader
        self.until_ms = until_ms
        self.client = client
        self.read = read  # None: it is a write
        self.index = 0  # what the copy here has to hold, once the leader has said so


class LeaderCalls:
    """The leader calls of one node. Messages may be lost, come late or twice."""

    def __init__(
        self,
        view: ClusterView,
        replicas: dict[int, Replica],
        send: Callable[[int, LeaderCall], None],
        clock: Clock,
        starts: int,
    ) -> None:
        self._view = view
        self._replicas = replicas
        self._send = send
        self._clock = clock
        self._number = starts << 32  # larger than any number before this start
        self._unanswered: dict[int, Asked] = {}
        self._behind: list[Asked] = []
        self._ran: dict[tuple[int, int], int] = {}  # by asker and partition, their last write
        # Changes for all partitions: by clients here, and by those of other nodes.
        self.change_libraries: Callable[[Argv, Client], None] = lambda *_: None
        self.change_users: Callable[[Argv, Client], None] = lambda *_: None
        self.take_change: Callable[[Argv, bool, Client], None] = lambda *_: None

    # --- asking ------------------------------------------------------------------------------

    @property
    def may_ask(self) -> bool:
        """Whether other nodes know such calls."""
        return self._view.semantics >= 4

    def write(self, partition: int, argv: Argv, client: Client) -> None:
        """Have the leader run a command; the client gets OK, an error, or `close_unknown`."""
        self._ask(partition, encode_command(argv), client, None)

    def change(self, partition: int, argv: Argv, again: bool, client: Client) -> None:
        """Have the leader make a change everywhere; see `spreading.py`."""
        self.write(partition, [CHANGE, b"%d" % again, *argv], client)

    def read(self, replica: Replica, command: Command, argv: Argv, client: Client) -> None:
        """Run a command on a follower here; the client gets what a leader would answer now."""

        def read() -> None:
            replica.submit_stale_read(client, command.handler, [argv])

        self._ask(replica.partition, b"", client, read)

    def read_any(self, command: Command, argv: Argv, client: Client) -> None:
        """Run a command on a copy here that has all that was committed before, whichever it is."""
        for replica in self._replicas.values():
            if replica.serving:
                replica.begin_input()
                replica.submit_read(client, command, [argv])
                return
        for partition, replica in self._replicas.items():
            if self._view.live_leader(partition):
                self.read(replica, command, argv, client)
                return
        client.reply(LeadersChanged())

    def _ask(
        self, partition: int, text: bytes, client: Client, read: Callable[[], None] | None
    ) -> None:
        view = self._view
        leader = view.live_leader(partition)
        if leader in (0, view.own_number):
            client.reply(LeadersChanged())
            return
        self._number += 1
        until_ms = self._clock.monotonic_ms() + ANSWER_MS_MAX
        self._unanswered[self._number] = Asked(partition, leader, until_ms, client, read)
        self._send(partition, LeaderCall(ASKED, view.own_number, leader, self._number, 0, text))

    def look(self) -> None:
        """Run the reads whose copy here has caught up; called once a turn."""
        if self._behind:
            behind, self._behind = self._behind, []
            for asked in behind:
                self._read_or_wait(asked)

    def _read_or_wait(self, asked: Asked) -> None:
        replica = self._replicas.get(asked.partition)
        if replica is None:  # the copy has left this node meanwhile
            asked.client.reply(LeadersChanged())
        elif asked.read is not None and replica.applied_index >= asked.index:
            asked.read()
        else:
            self._behind.append(asked)

    def tick(self) -> None:
        """Give up calls that are late or whose node is unreachable, and reads of a former leader.

        A read can be repeated. Of a write, a former leader may still report the outcome.
        """
        now_ms = self._clock.monotonic_ms()
        view = self._view
        for number, asked in list(self._unanswered.items()):
            is_lost = view.live_leader(asked.partition) != asked.leader
            node = view.nodes.get(asked.leader)
            is_hopeless = asked.until_ms <= now_ms or node is None or not node.up
            if is_hopeless or (is_lost and asked.read is not None):
                del self._unanswered[number]
                if asked.read is None:
                    asked.client.close_unknown()
                else:
                    asked.client.reply(LeadersChanged())
        late = [asked for asked in self._behind if asked.until_ms <= now_ms]
        self._behind = [asked for asked in self._behind if asked.until_ms > now_ms]
        for asked in late:
            asked.client.reply(LeadersChanged())

    # --- both ends ---------------------------------------------------------------------------

    def take(self, partition: int, call: LeaderCall) -> None:
        """Take a question to this node, or an answer."""
        if call.kind == ASKED:
            self._take_question(partition, call)
            return
        asked = self._unanswered.pop(call.number, None)
        if asked is None:
            return
        if call.kind == OUTCOME_UNKNOWN:
            asked.client.close_unknown()
        elif call.text or asked.read is None:
            asked.client.reply(CommandError(call.text) if call.text else OK)
        else:
            asked.index = call.index
            self._read_or_wait(asked)

    def _take_question(self, partition: int, question: LeaderCall) -> None:
        replica = self._replicas.get(partition)
        if replica is None or not replica.leads:
            self._answer(partition, question, ANSWERED, LeadersChanged.default_text)
            return

        def answered(reply: Reply) -> None:
            error = reply.text if isinstance(reply, CommandError) else b""
            self._answer(partition, question, ANSWERED, error, replica.applied_index)

        def lost() -> None:
            self._answer(partition, question, OUTCOME_UNKNOWN)

        asker = Asker(0, answered, lost)
        if not question.text:
            # What it returns does not matter: once it runs, enough is applied.
            replica.submit_watch(asker, [], [b""])
            return
        place = question.sender, partition
        if question.number <= self._ran.get(place, 0):
            return  # it has come twice
        self._ran[place] = question.number
        ((argvs, raw),) = RequestParser().feed(question.text)
        if argvs[0][0] == CHANGE:
            self.take_change(argvs[0][2:], argvs[0][1] == b"1", asker)
        else:
            replica.submit_write(asker, resolve_logged(argvs[0]), argvs, raw)

    def _answer(
        self,
        partition: int,
        question: LeaderCall,
        kind: int,
        error: bytes = b"",
        index: int = 0,
    ) -> None:
        own, asker = question.recipient, question.sender
        self._send(partition, LeaderCall(kind, own, asker, question.number, index, error))
