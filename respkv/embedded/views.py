"""What the parent concludes from its nodes' views of the cluster, and the faults it has injected."""

from typing import Any

from respkv.embedded.child import Child

Views = dict[Child, dict[str, Any]]  # see `ControlHandler.view`


def _row(view: dict[str, Any], partition: int) -> dict[str, Any]:
    """Return what a node knows of a partition; it may have missed the split that created it."""
    rows: list[dict[str, Any]] = view["partitions"]
    return rows[partition] if partition < len(rows) else {"leader": None, "voters": []}


def partitions(views: Views) -> range:
    return range(max([len(view["partitions"]) for view in views.values()], default=1))


def _majority(child: Child, partition: int, views: Views) -> list[Child]:
    """Return the voters that `child` can reach, itself included; empty if not a majority."""
    voters = _row(views[child], partition)["voters"]
    reached = [other for other in views if other.port in voters and other.port not in child.cut]
    return reached if child in reached and 2 * len(reached) > len(voters) else []


def leader(partition: int, views: Views) -> Child | None:
    """Return the partition's leader, if it is stable and known to every node that it reaches."""
    for child, view in views.items():
        voters = _majority(child, partition, views)
        reached = [views[other] for other in views if other.port not in child.cut]
        is_known = all(_row(seen, partition)["leader"] == child.port for seen in reached)
        will_transfer = child.disk_is_full and not all(voter.disk_is_full for voter in voters)
        if partition in view["serving"] and voters and is_known and not will_transfer:
            return child
    return None


def _can_commit(partition: int, views: Views) -> bool:
    writable = {child: view for child, view in views.items() if not child.disk_is_full}
    return any(_majority(child, partition, writable) for child in writable)


def are_led(views: Views) -> bool:
    """Return whether every partition that still has a majority has a leader."""
    return all(
        leader(partition, views) or not _majority(child, partition, views)
        for child in views
        for partition in partitions(views)
    )


def can_be_ready(child: Child, views: Views) -> bool:
    """Return whether no fault keeps a node from becoming ready."""
    if child.delays_ms or child.disk_is_full:
        return False
    reached = {other: view for other, view in views.items() if other.port not in child.cut}
    unreached = views.keys() - reached.keys()
    return all(
        _can_commit(partition, reached)
        and not any(_majority(other, partition, views) for other in unreached)  # it might lead
        for partition in partitions(views)
    )


class Settling:
    """Follows the replies to "settle" until a time shift has had its effects on all nodes.

    It does not wait for what a fault or a long script prevents.
    """

    def __init__(self) -> None:
        self.is_done = False
        self._expired = 0
        self._indexes: dict[int, int] = {}  # by partition: the entry that completes the effects

    def update(self, views: Views) -> bool:
        """Take the next replies into account, and return whether they show progress."""
        before, self._expired = self._expired, sum(view["expired"] for view in views.values())
        self.is_done = self._has_settled(views)
        return self.is_done or self._expired != before

    def _has_settled(self, views: Views) -> bool:
        if any(view["is_busy"] for view in views.values()):
            return True
        applied = {child: dict(view["applied"]) for child, view in views.items()}
        impeded: set[Child] = set()
        for partition in partitions(views):
            replicas = [child for child in views if partition in applied[child]]
            if not _can_commit(partition, views):
                impeded.update(replicas)
                continue
            leading = leader(partition, views)
            if leading is None or partition not in views[leading]["settled"]:
                return False
            index = self._indexes.setdefault(partition, applied[leading][partition])
            for child in replicas:
                if child.port in leading.cut or child.disk_is_full:
                    impeded.add(child)
                elif applied[child][partition] < index:
                    return False
        return not any(views[child]["has_overdue_calls"] for child in views.keys() - impeded)
