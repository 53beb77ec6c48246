"""Limits the bytes that a node sends to learners."""


class RateLimiter:
    """A token bucket for the snapshots and entries of all partitions."""

    def __init__(self) -> None:
        self.bytes_per_second = 0  # 0: unlimited
        self._tokens = 0

    def tick(self) -> None:
        """Refill the bucket for one tick, a tenth of a second."""
        limit = self.bytes_per_second
        self._tokens = min(self._tokens + limit // 10, limit) if limit else 0

    def allows(self) -> bool:
        """Return whether a message of any size may be sent now."""
        return not self.bytes_per_second or self._tokens > 0

    def deduct(self, size: int) -> None:
        """Count a message that is sent."""
        self._tokens -= size
