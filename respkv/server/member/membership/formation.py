"""Runs `cluster/meeting.py`: a new node's polls, and the requests of CLUSTER MEET."""

import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.config.tokenizer import to_bytes
from respkv.base.errors import CommandError
from respkv.replication.cluster.join import Answer
from respkv.replication.cluster.meeting import Calls, Meeting, Report
from respkv.replication.cluster.storage import Address, MembershipStore
from respkv.replication.cluster.view import ClusterView, NodeInfo, announced_node
from respkv.server.node.node import Node

logger = logging.getLogger("respkv")

ROUND_SECONDS: Final = 0.1
SLOW_ROUND_SECONDS: Final = 0.5  # with peers, once nothing has changed for `FAST_MS`
FAST_MS: Final = 10_000  # from then on, the log also says what blocks the cluster
NEXT_STEPS: Final = (
    "this node is in no cluster yet. Run redis-cli --cluster create or add-node, or, for a cluster "
    "of this node alone, send it CLUSTER ADDSLOTSRANGE 0 16383"
)

type Outcome = Report | str | CommandError | None  # see `Meeting.meet`


class Formation:
    """Takes a new node to its cluster. A member keeps it, to meet new nodes."""

    def __init__(
        self, node: Node, meeting: Meeting, store: MembershipStore, view: ClusterView
    ) -> None:
        """`view` is what clients see while the node is new."""
        self.meeting = meeting
        self._node = node
        self._store = store
        self._view = view
        self._logged: set[str] = set()
        self._seen = meeting.state
        self._changed_ms = 0
        if meeting.is_new:
            node.readiness.starts_empty = True

    def start(self, formed: Callable[[], None]) -> None:
        """Poll the nodes that this new node has met, and call `formed` once it is a member."""
        logger.warning(NEXT_STEPS)
        self._changed_ms = self._node.runtime.monotonic_ms()
        self._show([])
        self._poll(formed)

    def add_slots(self, slots: int) -> None:
        """Give a new node the slots of a bit mask. Raises OSError if it cannot store them."""
        self.meeting.add_slots(slots)
        self._show([])

    def reset(self) -> None:
        """Make a new node forget everything. Raises OSError if it cannot store that."""
        self.meeting.reset()
        self._logged.clear()
        self._show([])

    def meet(self, address: Address, done: Callable[[Outcome], None]) -> None:
        """Try once to meet the node at an address."""

        def meeting() -> Calls[Outcome]:
            try:
                other = yield from self.meeting.meet(address)
            except CommandError as error:
                return error.without_frames()
            except OSError as error:
                return not_stored(error)
            if self.meeting.is_new:
                self._show([])
            return other

        self._run(meeting(), done)

    def _run[Result](
        self,
        calls: Calls[Result],
        done: Callable[[Result], None],
        answers: list[Answer] | None = None,
    ) -> None:
        try:
            recipients, command = next(calls) if answers is None else calls.send(answers)
        except StopIteration as end:
            done(end.value)
        else:
            self._node.process.call_nodes(recipients, command, partial(self._run, calls, done))

    def _poll(self, formed: Callable[[], None]) -> None:
        if self.meeting.is_new:
            calls = self.meeting.round(self._node.runtime.monotonic_ms())
            self._run(calls, partial(self._round_ended, formed))
        else:
            formed()

    def _round_ended(self, formed: Callable[[], None], problems: list[str]) -> None:
        self._show(problems)
        if not self.meeting.is_new:
            formed()
            return
        runtime, state = self._node.runtime, self.meeting.state
        if state != self._seen:
            self._seen, self._changed_ms = state, runtime.monotonic_ms()
        is_late = bool(state.met) and runtime.monotonic_ms() - self._changed_ms > FAST_MS
        for problem in problems if is_late else ():
            if problem not in self._logged:
                self._logged.add(problem)
                logger.warning("this node is still in no cluster: %s", problem)
        delay = SLOW_ROUND_SECONDS if is_late else ROUND_SECONDS
        runtime.call_later(delay, partial(self._poll, formed))

    def _show(self, problems: list[str]) -> None:
        """List the known nodes without slots: Redis' tools return once all show the same slots."""
        if not self.meeting.is_new:
            self._node.readiness.end_wait()
            return
        self._node.readiness.await_slots("; ".join(problems) or NEXT_STEPS)
        met = self.meeting.state.met
        others = [
            NodeInfo(at, *met[at], each.member.bus_port)
            for at, each in self.meeting.reports.items()
        ]
        own = announced_node(self._store.node_id, self._node.config)
        self._view.nodes = dict(enumerate([own, *others], 1))


def not_stored(error: OSError) -> CommandError:
    """Return the reply to a command whose change did not reach the cluster file."""
    return CommandError(to_bytes(f"ERR this node cannot store the change: {error}"))
