"""Progress of long work, on standard error: a bar at a terminal, and otherwise a line every 10 s."""

import sys
import threading
from typing import Any, Final

from tqdm import tqdm

LINE_SECONDS: Final = 10

# tqdm's own lock is a semaphore with a helper process, which reports a leak after Ctrl-C.
tqdm.set_lock(threading.RLock())


class _Lines:
    """A file for tqdm that turns each redrawn bar into a line of its own."""

    def write(self, text: str) -> None:
        if text.strip():
            print(text.strip(), file=sys.stderr, flush=True)

    def flush(self) -> None:
        """Do nothing: each line is flushed."""


def progress_bar(label: str, total: int | None, unit: str) -> Any:
    """Return a context manager whose `update(amount)` advances the bar. `total` may be unknown."""
    style: dict[str, Any] = {}
    if not sys.stderr.isatty():
        style = {"file": _Lines(), "ncols": 0, "delay": LINE_SECONDS, "mininterval": LINE_SECONDS}
    return tqdm(desc=label, total=total, unit=unit, unit_scale=True, leave=False, **style)
