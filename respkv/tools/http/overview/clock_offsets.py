"""Estimates how far the nodes' wall clocks differ, from the time that each reports in INFO."""

from collections import deque
from collections.abc import Mapping
from statistics import median_low
from typing import Final

READINGS_MAX: Final = 10  # per node; clocks drift, so older readings would mislead

# The least and the most that a wall clock can be ahead of the monotonic clock here, in seconds: the
# node read its clock at some time between our request and its reply.
type Bounds = tuple[float, float]


class ClockOffsets:
    """Combines recent readings, so that one slow reply does not look like a wrong clock."""

    def __init__(self) -> None:
        self._readings: dict[str, deque[Bounds]] = {}

    def update(self, readings: Mapping[str, Bounds]) -> dict[str, tuple[float, float]]:
        """Return each node's offset from the median clock, and its largest error, in milliseconds."""
        self._readings = {
            node_id: deque([*self._readings.get(node_id, ()), bounds], READINGS_MAX)
            for node_id, bounds in readings.items()
        }
        if len(readings) < 2:
            return {}
        estimates = {node_id: _estimate(recent) for node_id, recent in self._readings.items()}
        median, median_error = median_low(estimates.values())
        return {
            node_id: (round((value - median) * 1000, 1), round((error + median_error) * 1000, 1))
            for node_id, (value, error) in estimates.items()
        }


def _estimate(recent: deque[Bounds]) -> tuple[float, float]:
    """Return the middle and half the width of the range that the readings have in common."""
    low, high = recent[-1]
    for earlier_low, earlier_high in reversed(recent):
        if earlier_low > high or earlier_high < low:
            break  # the clock has been set since
        low, high = max(low, earlier_low), min(high, earlier_high)
    return (low + high) / 2, (high - low) / 2
