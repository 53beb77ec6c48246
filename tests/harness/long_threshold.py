"""Lowers the threshold for incremental replies, so that random calls on small values reach it."""

import contextlib
import sys
from collections.abc import Iterator
from functools import lru_cache
from types import ModuleType

from respkv.data.commands.geo import query
from respkv.data.wire import streamed_reply

_NAMES = {"LONG_ITEMS": streamed_reply.LONG_ITEMS, "LONG_CANDIDATES": query.LONG_CANDIDATES}


@contextlib.contextmanager
def lowered_threshold(lowered: bool, items: int = 2) -> Iterator[None]:
    """If `lowered`, make replies incremental from this many items on, within the `with` block."""
    if not lowered:
        yield
        return
    _set_threshold(items)
    try:
        yield
    finally:
        _set_threshold(0)


def _set_threshold(items: int) -> None:
    """Set the threshold to `items`; 0 restores the product's values."""
    for module, name in places(len(sys.modules)):
        setattr(module, name, items or _NAMES[name])


@lru_cache(1)
def places(_imported: int) -> list[tuple[ModuleType, str]]:
    """Return where the thresholds are; searched again after each import."""
    modules = [module for path, module in list(sys.modules.items()) if path.startswith("respkv.")]
    return [(module, name) for module in modules for name in _NAMES if name in vars(module)]
