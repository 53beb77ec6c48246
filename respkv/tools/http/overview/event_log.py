"""Derives events, such as node failures and elections, from consecutive overviews."""

from collections import deque
from typing import Final

from respkv.tools.admin.formatting import partitions_text, plural
from respkv.tools.http.overview.model import Event, NodeRow, Overview

EVENTS_MAX: Final = 1000
_REDELIVERY: Final = {  # by field of INFO
    "redelivery_returned": "returned for redelivery",
    "redelivery_dropped": "could not return for redelivery",
}


class EventLog:
    """The most recent events, oldest first. An event has the time of the poll that noticed it."""

    def __init__(self) -> None:
        self.events: deque[Event] = deque(maxlen=EVENTS_MAX)
        self._before: Overview | None = None
        self._leaders: dict[int, tuple[str, int]] = {}  # last known leader and term, by partition
        self._addresses: dict[str, str] = {}  # by node id, also of former members
        self._totals: dict[str, int] = {}  # the highest so far, of the fields in `_REDELIVERY`

    def record(self, now: Overview, infos: dict[str, dict[str, str]]) -> None:
        """Add events for the differences from the previous overview; `infos` are its sources."""
        before, self._before = self._before or now, now
        changes = [("node", text) for text in _node_changes(before, now)]
        changes += [("leader", text) for text in self._elections(now)]
        changes += [("redelivery", text) for text in self._returns(infos)]
        if before["state"] != now["state"]:
            changes.append(("state", f"{now['state']}: {now['reason']}"))
        self.events.extend(
            [Event(time=now["time"], kind=kind, text=text) for kind, text in changes]
        )

    def _returns(self, infos: dict[str, dict[str, str]]) -> list[str]:
        """The totals are replicated, so a node that starts or lags has outdated ones."""
        current = [fields for fields in infos.values() if fields.get("ready") == "1"]
        texts = []
        for field, text in _REDELIVERY.items() if current else ():
            total = max([int(fields.get(field, 0)) for fields in current])
            if (count := total - self._totals.setdefault(field, total)) > 0:
                self._totals[field] = total
                texts.append(f"{plural(count, 'popped element')} {text}")
        return texts

    def _elections(self, now: Overview) -> list[str]:
        elected: dict[tuple[str, str], list[int]] = {}
        for row in now["partitions"]:
            if (leader := row["leader"]) is not None:
                current = leader, row["term"]
                previous = self._leaders.get(row["partition"], current)
                if previous != current:
                    elected.setdefault((previous[0], leader), []).append(row["partition"])
                self._leaders[row["partition"]] = current
        names = self._addresses
        names |= addresses_of(now["nodes"])
        return [
            f"{names[new]} was re-elected for {partitions_text(numbers)}"
            if new == old
            else f"{names[new]} took over {partitions_text(numbers)} from {names[old]}"
            for (old, new), numbers in elected.items()
        ]


def _node_changes(before: Overview, now: Overview) -> list[str]:
    was_up = {row["id"]: row["up"] for row in before["nodes"]}
    is_up = {row["id"]: row["up"] for row in now["nodes"]}
    changes = []
    for node_id, address in addresses_of(before["nodes"] + now["nodes"]).items():
        if node_id in was_up and node_id in is_up:
            if was_up[node_id] != is_up[node_id]:
                changes.append(f"{address} is {'up' if is_up[node_id] else 'down'}")
        elif len(was_up) > 1:  # otherwise the member list was not known yet
            changes.append(f"{address} {'joined' if node_id in is_up else 'left'} the cluster")
    return changes


def addresses_of(nodes: list[NodeRow]) -> dict[str, str]:
    """Return `host:port` by node id."""
    return {row["id"]: f"{row['host']}:{row['port']}" for row in nodes}
