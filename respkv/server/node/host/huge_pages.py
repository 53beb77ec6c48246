"""Moves the cache and the index to huge pages: their random accesses otherwise miss the TLB."""

import asyncio
import logging
import threading
from typing import Final

from respkv.base.config import Config
from respkv.base.system import system

logger = logging.getLogger("respkv")

CHECK_SECONDS: Final = 1.0
GROWTH_BYTES_MIN: Final = 8 << 20
GROWTH_SHARE_MIN: Final = 16  # a pass walks all page tables
PAUSE_FACTOR: Final = 8  # the event loop may wait for each page, so the pages are spread out


def apply_disable_thp(config: Config) -> None:
    """Obey `disable-thp yes`. If the system refuses, reset the option, which CONFIG GET reports."""
    if not config["disable-thp"]:
        return
    try:
        system.disable_huge_pages()
    except OSError as error:
        config.set("disable-thp", "no", "the system")
        logger.warning(
            "disable-thp is not in effect, because the system refuses prctl (%s): allow that call, "
            "or set /sys/kernel/mm/transparent_hugepage/enabled to madvise or never",
            error.strerror,
        )


async def keep_using_huge_pages() -> None:
    """Have a thread convert the process's memory whenever it has grown, until cancelled."""
    converted = system.resident_bytes()
    while True:
        await asyncio.sleep(CHECK_SECONDS)
        resident = system.resident_bytes()
        if resident - converted >= max(GROWTH_BYTES_MIN, converted // GROWTH_SHARE_MIN):
            stop = threading.Event()
            try:
                await asyncio.to_thread(_convert, stop)
            finally:
                stop.set()
            converted = system.resident_bytes()
        else:
            converted = min(converted, resident)


def _convert(stop: threading.Event) -> None:
    for seconds in system.use_huge_pages():
        if stop.wait(PAUSE_FACTOR * seconds):
            return
