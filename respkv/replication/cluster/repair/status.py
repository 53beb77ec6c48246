"""The state of one node's automatic repair, as INFO, the log, the CLI and the dashboard show it."""

from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

# The values are shown in INFO and `--json` output.
COUNTDOWN: Final = "countdown"
HELD: Final = "held"
REBUILDING: Final = "rebuilding"
REPAIRED: Final = "repaired"
RETURNING: Final = "returning"
STATES: Final = (COUNTDOWN, HELD, REBUILDING, REPAIRED, RETURNING)

UNSTABLE: Final = "keeps failing, and gets no leadership or new replicas until it has been stable"
NOT_NEEDED: Final = "in replicated mode every node has all data already"
INFO_PREFIX: Final = "repair_node"


class RepairStatus(NamedTuple):
    """`replicas` is how many the node had, and `reason` what holds the next step back."""

    id: str
    state: str
    seconds_left: int
    replicas: int
    replicas_left: int
    reason: str

    def describe(self) -> str:
        """Return a phrase that follows the node's name."""
        if self.state == COUNTDOWN:
            return f"repair starts in {self.seconds_left} s unless it returns"
        if self.state == HELD:
            return f"repair is held back: {self.reason}"
        if self.state == REPAIRED:
            return "repaired, its replicas were rebuilt on other nodes"
        if self.state == REBUILDING:
            rebuilt = self.replicas - self.replicas_left
            waits = f", and waits: {self.reason}" if self.reason else ""
            return f"repair has rebuilt {rebuilt} of {self.replicas} replicas{waits}"
        if self.reason:
            return f"back after its repair, but gets no replicas yet: {self.reason}"
        return f"back after its repair, gets its share in {self.seconds_left} s"


def repair_fields(statuses: Collection[RepairStatus]) -> dict[str, object]:
    """Return the INFO fields: totals, and a line for each node."""
    countdowns = [each.seconds_left for each in statuses if each.state == COUNTDOWN]
    fields: dict[str, object] = {
        f"repair_{state}_nodes": sum([each.state == state for each in statuses]) for state in STATES
    }
    fields["repair_countdown_seconds"] = min(countdowns, default=0)
    fields["repair_replicas_left"] = sum(
        [each.replicas_left for each in statuses if each.state == REBUILDING]
    )
    for index, each in enumerate(statuses):
        pairs = [f"{name}={value}".replace(",", "") for name, value in each._asdict().items()]
        fields[f"{INFO_PREFIX}{index}"] = ",".join(pairs)
    return fields


def parse_repairs(info: Mapping[str, str]) -> list[RepairStatus]:
    """Return the statuses in a node's INFO."""
    found: list[RepairStatus] = []
    while line := info.get(f"{INFO_PREFIX}{len(found)}"):
        node_id, state, seconds, replicas, left, reason, *_ = [
            pair.partition("=")[2] for pair in line.split(",")
        ]
        found.append(RepairStatus(node_id, state, int(seconds), int(replicas), int(left), reason))
    return found
