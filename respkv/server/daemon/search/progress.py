"""Reports long builds: in the log, and after a start as the reason why the node is not ready."""

import logging
from typing import Final

from respkv.data.search.arguments import quoted
from respkv.data.search.indexer import Indexer

logger = logging.getLogger("respkv")

LINE_MS: Final = 5_000


def describe_builds(indexer: Indexer | None) -> str:
    """Return the progress of the unfinished builds; empty if there are none."""
    if indexer is None:
        return "the node is loading the libraries for its search indexes"
    building = {name: local for name, local in indexer.by_name.items() if local.is_building}
    if not building:
        return ""
    name = min(building, key=lambda each: building[each].fraction_indexed())
    others = f", and {len(building) - 1} more" * (len(building) > 1)
    percent = int(100 * building[name].fraction_indexed())
    return f"the node is building the search index {quoted(name)} ({percent} %){others}"


class BuildLog:
    """Logs the progress of long builds every few seconds, and their end."""

    def __init__(self) -> None:
        self._began_ms: int | None = None
        self._due_ms = 0

    def tick(self, indexer: Indexer | None, now_ms: int) -> None:
        if indexer and any([local.is_in_long_build() for local in indexer.by_name.values()]):
            if self._began_ms is None:
                self._began_ms = self._due_ms = now_ms
            if now_ms >= self._due_ms:
                self._due_ms = now_ms + LINE_MS
                logger.info("%s", describe_builds(indexer))
        elif self._began_ms is not None:
            if not (indexer and any([local.is_stopped for local in indexer.by_name.values()])):
                seconds = (now_ms - self._began_ms) / 1000
                logger.info("the search indexes are built, after %.1f s", seconds)
            self._began_ms = None
