"""A Celery worker, and a producer that waits for results: python celery_tasks.py PORT PREFIX."""

import os
import sys
import threading
import traceback

from celery import Celery, signals  # type: ignore[import-untyped]

BATCHES = 15
BATCH = 4


def welcome(address: str, locale: str) -> dict[str, str]:
    """Return a small result."""
    return {"sent": address, "locale": locale}


def main(port: str, prefix: str) -> None:
    """Run the worker in this thread, and the producer in another."""
    url = f"redis://127.0.0.1:{port}"
    app = Celery("mail", broker=url, backend=url)
    app.conf.broker_transport_options = {"global_keyprefix": f"{prefix}:"}
    app.conf.result_backend_transport_options = {"global_keyprefix": f"{prefix}:"}
    task = app.task(welcome)

    def produce() -> None:
        try:
            for first in range(0, BATCHES * BATCH, BATCH):
                numbers = range(first, first + BATCH)
                for result in [task.delay(f"user{number}@example.com", "en") for number in numbers]:
                    result.get(disable_sync_subtasks=False)
        except Exception:
            traceback.print_exc(file=sys.__stderr__)
            os._exit(1)
        os._exit(0)  # the worker's shutdown is not part of the recording

    signals.worker_ready.connect(lambda **_: threading.Thread(target=produce).start(), weak=False)
    app.worker_main(
        ["worker", "--pool=solo", "--without-mingle", "--without-gossip", "--without-heartbeat"]
    )


if __name__ == "__main__":
    main(*sys.argv[1:])
