"""Checks that a target has room: it is empty, its maxmemory suffices, and it has not evicted."""

from typing import Final

from respkv.cluster.info_parser import parse_info
from respkv.remote.client import Refused, Unreachable
from respkv.remote.router import Address, Router

EVICTED: Final = "the target has evicted keys to free memory: raise its maxmemory"


def count_keys(router: Router) -> int:
    """Return the number of keys in all databases; raises like `Router.retrying`."""

    def attempt() -> int:
        if router.is_cluster_mode:
            return sum([router.call_once(address, b"DBSIZE") for address in router.nodes])
        router.call_once(router.nodes[0], b"DBSIZE")  # a follower catches up for it, not for INFO
        info = parse_info(router.call_once(router.nodes[0], b"INFO", b"keyspace").decode())
        return sum([int(text.split(",")[0].removeprefix("keys=")) for text in info.values()])

    return router.retrying(attempt)


def exceeded_maxmemory(router: Router, data_bytes: int) -> int:
    """Return maxmemory if the data cannot fit, or 0. A cluster's node holds an unknown share."""
    limit = int(parse_info(router.call(b"INFO", b"memory").decode())["maxmemory"])
    return limit if limit * (len(router.nodes) if router.is_cluster_mode else 1) < data_bytes else 0


class EvictionWatch:
    """Notices evictions from its creation on. No request may be in flight when it is used."""

    def __init__(self, router: Router) -> None:
        self._router = router
        self._before = self._counts()

    def has_evicted(self) -> bool:
        """Return whether a reachable node has evicted keys."""
        return any([count > self._before.get(at, count) for at, count in self._counts().items()])

    def _counts(self) -> dict[Address, int]:
        counts = {}
        for address in self._router.nodes:
            try:
                info = self._router.call_once(address, b"INFO", b"stats")
                counts[address] = int(parse_info(info.decode())["evicted_keys"])
            except (Refused, Unreachable):
                self._router.close()  # a late reply would be taken for that of the next request
        return counts
