"""Moves the cache and the index to huge pages: their random accesses otherwise miss the TLB."""

import asyncio
from typing import Final

from respkv.system import system

CHECK_SECONDS: Final = 1.0
GROWTH_BYTES_MIN: Final = 8 << 20
GROWTH_SHARE_MIN: Final = 16  # a pass walks all page tables


async def keep_using_huge_pages() -> None:
    """Have a thread convert the process's memory whenever it has grown, until cancelled."""
    converted = system.resident_bytes()
    while True:
        await asyncio.sleep(CHECK_SECONDS)
        resident = system.resident_bytes()
        if resident - converted >= max(GROWTH_BYTES_MIN, converted // GROWTH_SHARE_MIN):
            await asyncio.to_thread(system.use_huge_pages)
            converted = system.resident_bytes()
        else:
            converted = min(converted, resident)
