"""A Celery application with a configurable visibility timeout, for tests that kill its worker."""

import os
from collections.abc import Iterable

from celery import Celery, Task, signals

from tests.applications.programs import notes
from tests.applications.programs.notes import URL, store

app = Celery("tests.applications.programs.celery_jobs", broker=URL)
app.conf.update(
    broker_transport_options={
        "visibility_timeout": float(os.environ.get("RESPKV_TEST_VISIBLE_AFTER", 3600)),
        "unacked_restore_interval": 0.1,
        "unacked_restore_throttle": 1,
        "unacked_mutex_expire": 1,  # seconds; a killed worker may still hold the mutex
    },
    task_ignore_result=True,
    worker_prefetch_multiplier=1,
)


@signals.worker_ready.connect
def report_ready(**_: object) -> None:
    """Notify the test that the worker accepts tasks."""
    store.rpush("ready", os.getpid())


note = app.task(notes.note)


def put(url: str, texts: Iterable[str]) -> None:
    """Send a task for each text."""
    with app.connection_for_write(url) as connection:
        for text in texts:
            note.apply_async((text,), connection=connection)


@app.task(bind=True, max_retries=5)
def third_time_lucky(self: Task) -> None:
    """Succeed at the third attempt."""
    if self.request.retries < 2:
        raise self.retry(countdown=0.05)
    store.rpush("notes", "third time lucky")


@app.task(acks_late=True)
def outlives_its_worker() -> None:
    """Block until the worker is killed; on redelivery, record completion."""
    if store.incr("deliveries") == 1:
        store.rpush("started", os.getpid())
        store.blpop(["never"])
    store.rpush("notes", "delivered again")
