"""Carries out a takeover: the nodes that reach each other go on without the others.

1. The node that has the operator's request surveys the survivors, and plans their topology.
2. Each survivor stores that topology as *pending*, unless it has changed since the survey. From then
   on it ignores the other nodes.
3. The takeover is decided once all have stored it. A survivor that has said no once never stores it,
   so any of them can learn the outcome by asking all others.
4. Gossip spreads the topology. Each group's successors elect a leader, which logs them as the voters.

See "Takeover" in cluster/DESIGN.md.
"""

import json
import logging
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from respkv.base.errors import CommandError, LogFailed
from respkv.data.keyspace.snapshots.feed_streams import stream_names
from respkv.data.wire.reply import OK, Reply
from respkv.data.wire.run import Argv, encode_command
from respkv.replication.cluster.takeover import (
    NodeSurvey,
    Plan,
    ReplicaSurvey,
    address_in,
    plan_takeover,
    try_again,
)
from respkv.replication.cluster.topology import Topology, refusal
from respkv.replication.consensus.raft import LEADER
from respkv.replication.replica.core.base import internal_command
from respkv.replication.replica.replica import Replica
from respkv.server.member.membership.member import ClusterMember
from respkv.server.member.multiraft.node_rpc import Answered
from respkv.server.node.clients.internal_client import InternalClient

logger = logging.getLogger("respkv")

SURVEY: Final = b"TAKEOVER-SURVEY"
STORE: Final = b"TAKEOVER-STORE"  # arguments: the takeover's id, its topology, the surveyed states
STATUS: Final = b"TAKEOVER-STATUS"  # arguments: the takeover's id, and its topology's version
PENDING_ALARM: Final = "takeover_pending"
# Between requests for the outcome. The first must not overtake STORE, which it would make fail.
ASKING_TICKS: Final = 25

UNDECIDED: Final = (
    "a takeover is undecided. It takes effect if all the surviving nodes have stored it, and is "
    "dropped as soon as one says that it has not. Start or reconnect {addresses}"
)
MAY_BE_STORED: Final = (
    "cannot tell whether the takeover is stored ({error}), so this node stops. Check its disk, and "
    "start it again: the takeover is then finished or dropped"
)


class Takeover:
    """Serves RESPKV.TAKEOVER, and plays this node's part in one."""

    def __init__(self, member: ClusterMember, has_caught_up: Callable[[int], bool]) -> None:
        """`has_caught_up` tells that of a local replica, for the time since this node's start."""
        self._member = member
        self._has_caught_up = has_caught_up
        self._node = member.node
        self._membership = member.membership
        self._partitions = member.partitions
        self._calls = calls = member.partitions.node_calls
        self._pending: Topology | None = None
        self._pending_ticks = 0
        self._attempts = 0  # that this process has begun
        self._refusals = 0  # each one outdates this node's earlier surveys
        self._gaps: dict[tuple[int, int], bool] = {}  # by partition and term: is it committed?
        calls.handlers[SURVEY] = self._handle_survey
        calls.handlers[STORE] = self._handle_store
        calls.handlers[STATUS] = self._handle_status
        self._follow_pending()

    # --- the operator's request --------------------------------------------------------------

    def request(self, lost: list[str] | None, accepts_loss: bool, answered: Answered) -> None:
        """Answer with the plan as JSON. With the ids of the `lost` nodes, carry it out first."""

        def surveyed(replies: dict[int, Reply]) -> None:
            try:
                surveys = _surveys(replies)
                plan = plan_takeover(self._member.topology, surveys)
                summary = self._summary(plan)
                if lost is None:
                    answered(json.dumps(summary).encode())
                    return
                if sorted(lost) != sorted([each["id"] for each in summary["lost"]]):
                    raise refusal("other nodes are unreachable now, so nothing was changed")
                if plan.doubts and not accepts_loss:
                    raise refusal(f"{plan.doubts[0]}, so nothing was changed")
            except CommandError as error:
                answered(error.without_frames())
                return
            self._propose(plan, surveys, json.dumps(summary).encode(), answered)

        if self._pending is not None:
            answered(self._undecided(self._pending))
        else:
            self._calls.call(self._reached(), [SURVEY], surveyed)

    def _summary(self, plan: Plan) -> dict[str, Any]:
        before, after = self._member.topology, plan.topology
        nodes = {
            at: {"id": it.member.node_id, "address": self._address(at), "zone": it.member.zone}
            for at, it in before.members.items()
        }
        return {
            "survivors": [each for at, each in nodes.items() if at in after.members],
            "lost": [each for at, each in nodes.items() if at not in after.members],
            "join": self._member.gossip.join_address(self._member.view.own_number),
            "last_contact_ms": plan.last_contact_ms,
            "doubts": plan.doubts,
            "version": after.version,
        }

    def _address(self, number: int) -> str:
        """A node that was grown from a standalone server has no host in the topology."""
        member = self._member.topology.members[number].member
        has_host = member.peer_host or member.host
        return member.address if has_host else self._member.gossip.join_address(number)

    def _propose(
        self, plan: Plan, surveys: dict[int, NodeSurvey], summary: bytes, answered: Answered
    ) -> None:
        self._attempts += 1
        takeover_id = f"{self._membership.run_id}-{self._attempts}"
        states = json.dumps([each.state for each in surveys.values()])

        def stored(replies: dict[int, Reply]) -> None:
            outcome = self._decide(takeover_id, plan.topology, replies)
            answered(summary if outcome is OK else outcome)

        argv = [STORE, takeover_id.encode(), plan.topology.encode().encode(), states.encode()]
        self._calls.call(list(surveys), argv, stored)

    def _decide(self, takeover_id: str, topology: Topology, replies: dict[int, Reply]) -> Reply:
        """Apply or drop a takeover if the survivors' replies decide it; return OK or an error."""
        for reply in replies.values():
            if isinstance(reply, CommandError):
                if self._membership.pending_takeover[:1] == [takeover_id]:
                    logger.warning("the takeover is dropped: %s", reply.text.decode())
                    self._end_pending()
                return reply
        if replies.keys() != topology.members.keys():
            return self._undecided(topology)
        self._member.learn_topology(topology)
        return OK

    def _undecided(self, topology: Topology) -> CommandError:
        return CommandError(b"TRYAGAIN " + self._undecided_text(topology).encode())

    def _undecided_text(self, topology: Topology) -> str:
        others = topology.members.keys() - {self._member.view.own_number}
        absent = sorted(others.difference(self._reached()) or others)
        return UNDECIDED.format(addresses=", ".join([address_in(topology, at) for at in absent]))

    # --- a survivor's answers ----------------------------------------------------------------

    def _reached(self) -> list[int]:
        view = self._member.view
        return sorted([view.own_number, *view.reachable_peers()])

    def _last_contact_ms(self) -> int:
        lost = self._member.topology.members.keys() - self._reached()
        contacts = self._partitions.last_contacts()
        return max([contacts.get(number, 0) for number in lost], default=0)

    def _state(self) -> str:
        """Return what must not change after a survey. No group without a quorum can, unnoticed."""
        facts = self._member.topology.version, self._reached(), self._last_contact_ms()
        return json.dumps([self._membership.run_id, self._refusals, *facts])

    def _handle_survey(self, _: int, argv: Argv, answered: Answered) -> None:
        if self._pending is not None:
            answered(try_again(f"{self._own_address()} awaits the outcome of an earlier takeover"))
            return
        survey = NodeSurvey(
            self._state(),
            self._member.topology.version,
            self._reached(),
            self._last_contact_ms(),
            self._node.config["appendfsync"] == "always",
            {group: self._surveyed(each) for group, each in self._partitions.groups.items()},
        )
        answered(survey.encode())

    def _surveyed(self, replica: Replica) -> ReplicaSurvey:
        raft, state = replica.raft, replica.state
        is_rebuilt = state.is_lost and not state.needs_snapshot
        is_busy = raft.role == LEADER or raft.backs_lease or raft.persisted_index < raft.last_index
        return ReplicaSurvey(
            raft.term,
            [raft.log.last_term, raft.last_index],
            list(raft.promised_end),
            replica.keyspace.to_unix_ms(raft.log_time_ms),
            raft.electorates,
            raft.configuration_is_committed,
            replica.keyspace.split.partitions,
            not state.needs_snapshot,
            not (is_busy or is_rebuilt),
            self._has_caught_up(replica.partition),
        )

    def _handle_store(self, _: int, argv: Argv, answered: Answered) -> None:
        if self._pending is not None or self._state() not in json.loads(argv[3]):
            answered(self._refuse("has just heard of a lost node, or of another takeover"))
            return
        try:
            self._membership.persist_pending_takeover([argv[1].decode(), argv[2].decode()])
        except OSError as error:
            if self._membership.may_have_stored_takeover():
                self._node.runtime.fail(LogFailed(MAY_BE_STORED.format(error=error)))
            else:
                answered(self._refuse(f"cannot store the takeover: {error.strerror}"))
            return
        self._follow_pending()
        answered(OK)

    def _handle_status(self, _: int, argv: Argv, answered: Answered) -> None:
        is_stored = self._membership.pending_takeover[:1] == [argv[1].decode()]
        is_applied = self._member.topology.version >= int(argv[2])
        answered(OK if is_stored or is_applied else self._refuse("has not stored the takeover"))

    def _refuse(self, reason: str) -> CommandError:
        self._refusals += 1
        return try_again(f"{self._own_address()} {reason}")

    def _own_address(self) -> str:
        return address_in(self._member.topology, self._member.view.own_number)

    # --- a pending takeover ------------------------------------------------------------------

    def _follow_pending(self) -> None:
        """Keep the lost nodes from changing a log or the topology while a takeover is pending."""
        stored = self._membership.pending_takeover
        self._pending = pending = Topology.decode(stored[1]) if stored else None
        self._pending_ticks = 0
        if pending is None or pending.version <= self._member.topology.version:
            self._partitions.ignored, self._member.deferred_below = set(), 0
            self._node.alarms.clear(PENDING_ALARM)
        else:
            self._partitions.ignored = self._member.topology.members.keys() - pending.members.keys()
            self._member.deferred_below = pending.version

    def _end_pending(self) -> None:
        with suppress(OSError):  # the disk is full: `tick` tries again
            self._membership.persist_pending_takeover([])
            self._follow_pending()

    def tick(self) -> None:
        """Ask for the outcome of a pending takeover, and log the gaps that a decided one leaves."""
        pending = self._pending
        if pending is not None and pending.version <= self._member.topology.version:
            self._end_pending()
        elif pending is not None:
            self._pending_ticks += 1
            if self._pending_ticks % ASKING_TICKS == 0:
                self._node.alarms.set(PENDING_ALARM, self._undecided_text(pending))
                self._ask_for_outcome(self._membership.pending_takeover[0], pending)
        for group, successors in self._member.topology.successors.items():
            replica = self._partitions.replicas.get(group)
            if successors.may_lack_writes and replica is not None and replica.serving:
                self._log_gap(replica, (group, successors.term))

    def _ask_for_outcome(self, takeover_id: str, pending: Topology) -> None:
        def asked(replies: dict[int, Reply]) -> None:
            self._decide(takeover_id, pending, replies)

        argv = [STATUS, takeover_id.encode(), b"%d" % pending.version]
        self._calls.call(list(pending.members), argv, asked)

    # --- a decided takeover ------------------------------------------------------------------

    def _log_gap(self, replica: Replica, key: tuple[int, int]) -> None:
        def answered(reply: Reply) -> None:
            if reply is OK:
                self._gaps[key] = True
            else:
                del self._gaps[key]

        if key not in self._gaps:
            self._gaps[key] = False
            command = internal_command(b"RESPKV.FEEDGAP")
            argv = [command.name, stream_names(replica.keyspace.node.layout)[replica.partition]]
            client = InternalClient(0, answered, partial(answered, None))
            replica.submit_write(client, command, [argv], encode_command(argv))

    def report(self) -> dict[str, Any]:
        """Return the part of the replica report that names the groups whose takeover is complete."""
        complete = []
        for group, successors in self._member.topology.successors.items():
            replica, term = self._partitions.groups.get(group), successors.term
            lacks_gap = successors.may_lack_writes and not self._gaps.get((group, term))
            if replica is not None and replica.applied_term >= term and not lacks_gap:
                complete.append([group, term])
        return {"succeeded": complete} if complete else {}


def _surveys(replies: dict[int, Reply]) -> dict[int, NodeSurvey]:
    """Decode the replies to SURVEY; raise the first that is an error."""
    surveys = {}
    for number, reply in replies.items():
        if isinstance(reply, CommandError):
            raise reply
        assert isinstance(reply, bytes)
        surveys[number] = NodeSurvey.decode(reply)
    return surveys
