"""Work that fills the data directory before it is loaded, while clients get LOADING."""

import asyncio
import gc
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Final

from respkv.server.node.host.loading_progress import LoadingProgress

type Preparation = Callable[[LoadingProgress], None]

_POLL_SECONDS: Final = 0.02


async def run_preparation(prepare: Preparation, progress: LoadingProgress) -> None:
    """Run it on a thread, and raise what it raises. A stopping server does not wait for it."""
    outcome: Future[None] = Future()

    def run() -> None:
        try:
            prepare(progress)
        except BaseException as error:
            outcome.set_exception(error)
        else:
            outcome.set_result(None)

    threading.Thread(target=run, daemon=True).start()
    while not outcome.done():
        await asyncio.sleep(_POLL_SECONDS)
        gc.collect(0)  # the server has turned automatic collections off
    outcome.result()
