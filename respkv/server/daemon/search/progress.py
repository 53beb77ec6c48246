"""Reports long builds: in the log, and after a start as the reason why the node is not ready."""

import logging
from typing import Final

from respkv.data.search.arguments import quoted
from respkv.data.search.indexer import Indexer

logger = logging.getLogger("respkv")

LINE_MS: Final = 5_000


def describe_builds(indexers: list[Indexer]) -> str:
    """Return the progress of the unfinished builds; empty if there are none."""
    fractions: dict[bytes, list[float]] = {}
    for indexer in indexers:
        for name, local in indexer.by_name.items():
            fractions.setdefault(name, []).append(local.fraction_indexed())
    building = {name: sum(each) / len(each) for name, each in fractions.items() if min(each) < 1}
    if not building:
        return ""
    name = min(building, key=building.__getitem__)
    others = f", and {len(building) - 1} more" * (len(building) > 1)
    percent = int(100 * building[name])
    return f"the node is building the search index {quoted(name)} ({percent} %){others}"


class BuildLog:
    """Logs the progress of long builds every few seconds, and their end."""

    def __init__(self) -> None:
        self._began_ms: int | None = None
        self._due_ms = 0

    def tick(self, indexers: list[Indexer], now_ms: int) -> None:
        indexes = [local for indexer in indexers for local in indexer.by_name.values()]
        if any([local.is_in_long_build() for local in indexes]):
            if self._began_ms is None:
                self._began_ms = self._due_ms = now_ms
            if now_ms >= self._due_ms:
                self._due_ms = now_ms + LINE_MS
                logger.info("%s", describe_builds(indexers))
        elif self._began_ms is not None:
            if not any([local.is_stopped for local in indexes]):
                seconds = (now_ms - self._began_ms) / 1000
                logger.info("the search indexes are built, after %.1f s", seconds)
            self._began_ms = None
