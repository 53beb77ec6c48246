"""The latency monitor behind LATENCY: recent spikes by event, at most one sample per second."""

from collections import deque
from typing import Final

SAMPLES_MAX: Final = 160
GRAPH_WIDTH: Final = 80
GRAPH_HEIGHT: Final = 4
_ADVICE: Final = {  # by the first word of an event
    "aof": "The disk is slow to sync the WAL: test it with respkv doctor.",
    "checkpoint": "Checkpoints run beside the commands, but compete for the CPU and the disk.",
    "commit": "Writes have waited for the disk, a quorum or a script: respkv top shows which.",
    "eviction": "The node is at maxmemory, and evicts many or large keys.",
    "expire": "Many or large keys have expired together: spread their TTLs.",
    "stall": "The event loop was late: look for a slow command, a CPU limit or swapping.",
}


class Event:
    """The samples of one latency event, as (Unix seconds, milliseconds)."""

    def __init__(self) -> None:
        self.samples: deque[tuple[int, int]] = deque(maxlen=SAMPLES_MAX)
        self.longest = 0  # since the last reset


class Latency:
    """The latency monitor's events, by name."""

    def __init__(self) -> None:
        self.events: dict[str, Event] = {}

    def add(self, name: str, time: int, milliseconds: int) -> None:
        """Record a sample. Of several samples in one second, the highest is retained."""
        event = self.events.setdefault(name, Event())
        event.longest = max(event.longest, milliseconds)
        if event.samples and event.samples[-1][0] == time:
            milliseconds = max(milliseconds, event.samples.pop()[1])
        event.samples.append((time, milliseconds))

    def reset(self, names: list[str]) -> int:
        """Delete the named events, or all if `names` is empty. Return how many were deleted."""
        known = [name for name in names or list(self.events) if name in self.events]
        for name in set(known):
            del self.events[name]
        return len(set(known))


def graph(name: str, event: Event, now: int) -> str:
    """Draw LATENCY GRAPH: one column per recent sample, with its age written vertically below."""
    samples = list(event.samples)[-GRAPH_WIDTH:]
    lengths = [length for _, length in samples]
    low, high = min(lengths), max(lengths)
    step = (high - low) / (GRAPH_HEIGHT - 1) or 1
    heights = [round((length - low) / step) for length in lengths]
    rows = [
        "".join(["#" if height >= row else " " for height in heights])
        for row in reversed(range(GRAPH_HEIGHT))
    ]
    ages = [_age(now - time) for time, _ in samples]
    longest = max(map(len, ages))
    rows += [
        "".join(letters) for letters in zip(*[age.ljust(longest) for age in ages], strict=True)
    ]
    head = f"{name} - high {high} ms, low {low} ms (all time high {event.longest} ms)"
    return "\n".join([head, "-" * GRAPH_WIDTH, *rows, ""])


def _age(seconds: int) -> str:
    for unit, size in (("d", 86_400), ("h", 3_600), ("m", 60)):
        if seconds >= size:
            return f"{seconds // size}{unit}"
    return f"{seconds}s"


def report(latency: Latency, threshold: int) -> str:
    """Return the text of LATENCY DOCTOR: the spikes of each event, and where to look next."""
    if not latency.events:
        if threshold:
            return f"No latency spikes are recorded. The threshold is {threshold} ms.\n"
        return (
            "Latency monitoring is off. To record events that take 100 ms or more, run "
            "CONFIG SET latency-monitor-threshold 100.\n"
        )
    lines = []
    for name, event in latency.events.items():
        lengths = [length for _, length in event.samples]
        lines.append(
            f"{name}: samples {len(lengths)}, mean {sum(lengths) // len(lengths)} ms, "
            f"maximum {event.longest} ms."
        )
        if advice := _ADVICE.get(name.partition("-")[0]):
            lines.append(f"  {advice}")
    lines.append(
        "Use SLOWLOG GET to find the slow commands, and LATENCY GRAPH to see when they ran."
    )
    return "\n".join([*lines, ""])
