"""What each membership change must have achieved before a tool reports success."""

from collections.abc import Callable, Collection, Sequence
from typing import Any, Final

from respkv.replication.cluster.health import GOOD
from respkv.replication.cluster.topology import ACTIVE, DRAINED, LEAVING
from respkv.tools.admin.formatting import plural
from respkv.tools.admin.health import member_condition
from respkv.tools.admin.membership import is_settled
from respkv.tools.remote.client import ErrorReply

_REMOVED: Final = ""  # in `changing`: a voter that is no longer a member
_CAUSES: Final = "the move was cancelled, or its destination has failed or has no room"


class Goal:
    """The goal of a committed request. `plan` is its reply; `earlier` groups were moving before."""

    def __init__(
        self, request: Sequence[str], plan: dict[str, Any], earlier: Collection[str] = ()
    ) -> None:
        self._kind, *self._args = request
        self._plan = plan
        self._earlier = earlier
        self._node: str = plan.get("new") or plan.get("node") or request[-1]
        self._moves: dict[str, list[str]] = plan.get("moves", {})
        automatic = plan.get("split") and not plan["split"]["obstacle"]
        self._splits = bool(automatic) or self._kind in ("PARTITIONS", "SHARD")
        self._at_first: dict[str, Any] = {}  # the node's row just after the commit
        self._state: dict[str, Any] = {}

    def is_reached(self, membership: dict[str, Any]) -> bool:
        """Raise `ErrorReply` if the cluster no longer works towards the goal."""
        self._state = membership
        if membership["version"] < self._plan.get("version", 0):
            return False
        if ":" in self._node:  # the plan does not say which node has this address
            return is_settled(membership)
        checks: dict[str, Callable[[], bool]] = {
            "ADD": self._is_added,
            "REPLACE": lambda: self._is_added() and self._is_rebuilt(),
            "REMOVE": self._is_removed,
            "DRAIN": self._is_drained,
            "MOVE": self._is_moved,
            "REBALANCE": self._is_rebalanced,
            "COPIES": lambda: self._has_factor(int(self._args[0])),
            "PARTITIONS": self._is_split,
            "SHARD": lambda: self._is_split() and self._has_factor(self._replicas_due()),
            "CANCEL": lambda: is_settled(membership),
        }
        is_done = checks[self._kind]()
        # The other moves that the request has caused are awaited too, unless they are held back.
        caused = [at for at in self._state["changing"] if self._splits or at in self._moves]
        return is_done and bool(membership.get("obstacle") or set(caused) <= set(self._earlier))

    def _member(self, *duties: str) -> dict[str, Any]:
        """Return the node's row, which must have one of these duties; empty if it was removed."""
        rows: list[dict[str, Any]] = self._state["members"]
        row = next((each for each in rows if each["id"] == self._node), {})
        if row and duties and row["duty"] not in duties:
            now = "active again" if row["duty"] == ACTIVE else row["duty"]
            raise ErrorReply(f"cancelled by another command: {row['address']} is {now}")
        return row

    def _is_changing(self, node_id: str) -> bool:
        return any(node_id in ids for ids in self._state["changing"].values())

    def _active_nodes(self) -> int:
        return sum(each["duty"] == ACTIVE for each in self._state["members"])

    def _replicas_due(self) -> int:
        return min(int(self._state["copies"]), self._active_nodes())

    def _is_added(self) -> bool:
        state, left_out = self._state, self._plan.get("left_out")
        first = self._at_first = self._at_first or self._member()
        if any(each["id"] == self._node for each in state.get("repairs", [])):
            return False  # it gets its share when it returns, even after a repair
        # A replacement inherits the duty of the lost node.
        row = self._member(ACTIVE, first.get("duty", "") if self._kind == "REPLACE" else ACTIVE)
        if not row:
            raise ErrorReply(f"node {self._node} was removed meanwhile")
        if self._is_changing(self._node) or (state["split"] and self._splits):
            return False
        planned = sum(self._node in ids for ids in self._moves.values())
        planned = max(planned, first["copies"] + first["coming"], self._splits)
        share = state["partitions"] * self._replicas_due() // self._active_nodes()
        if not left_out:  # a later change, such as another new node, may have lowered its share
            share = min(planned, share)
        if row["copies"] >= share or row["duty"] != ACTIVE:
            return member_condition(row).rank == GOOD
        if state["split"] or state.get("rebalance_due"):
            return False
        raise ErrorReply(
            f"{row['address']} is a member, but has only {plural(row['copies'], 'replica')}: "
            f"{left_out or _CAUSES}. To give it its share, run respkv cluster rebalance"
        )

    def _is_removed(self) -> bool:
        was_lost = self._node not in self._plan["leaving"] or self._is_changing(_REMOVED)
        return not self._member(LEAVING) and (not was_lost or self._is_rebuilt())

    def _is_rebuilt(self) -> bool:
        fewest = min(map(len, self._state["replicas"]))
        return fewest >= self._replicas_due() and not self._is_changing(_REMOVED)

    def _is_drained(self) -> bool:
        row = self._member(DRAINED, LEAVING)
        return not (row["copies"] or self._is_changing(self._node)) if row else self._is_rebuilt()

    def _is_moved(self) -> bool:
        partition = self._args[0]
        ends = {self._node, self._plan["from"]}
        if ends.intersection(self._state["changing"].get(partition, ())):
            return False
        self._require_replicas({partition: [self._node]})
        return True

    def _is_rebalanced(self) -> bool:
        if self._moves.keys() & self._state["changing"]:
            return False
        if reason := self._plan.get("left_out"):
            raise ErrorReply(f"the cluster is not fully balanced: {reason}")
        self._require_replicas(self._moves)
        return True

    def _require_replicas(self, moves: dict[str, list[str]]) -> None:
        for partition, ids in moves.items():
            if missing := set(ids).difference(self._state["replicas"][int(partition)]):
                raise ErrorReply(f"partition {partition} is not on node {min(missing)}: {_CAUSES}")

    def _has_factor(self, factor: int) -> bool:
        if self._kind == "COPIES" and self._state["copies"] != factor:
            raise ErrorReply(
                f"another command set the replication factor to {self._state['copies']}"
            )
        if self._active_nodes() < factor:
            raise ErrorReply("too few nodes remain for the replication factor; add a node")
        return all(len(ids) == factor for ids in self._state["replicas"])

    def _is_split(self) -> bool:
        count: int = self._state["partitions"]
        wanted = int(self._args[0])
        if count < wanted and not self._state["split"]:
            raise ErrorReply(
                f"cancelled at {plural(count, 'partition')}; "
                f"run respkv cluster partitions {wanted} to continue"
            )
        return count >= wanted
