"""The driver for Celery, and the application of its worker."""

import os
import sys
import time

from celery import Celery

from tests.applications.proxy.programs.driver import serve

app = Celery()


@app.task(name="note")
def note(value: str) -> None:
    os.write(1, f"ran {value}\n".encode())
    time.sleep(0.1)  # so the worker has prefetched jobs, which it returns when it reconnects


if __name__ == "__main__":
    app.conf.broker_url = f"redis://{sys.argv[3]}"
    serve(push=lambda _, value: note.delay(value))
