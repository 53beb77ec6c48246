"""Celery at a steady rate: python -m MODULE URL work | python -m MODULE URL FIRST STEP RATE BYTES

The producer prints the number of each accepted job. The worker sets that bit in "done:Celery".
"""

import itertools
import sys
import time

import redis
from celery import Celery
from kombu.exceptions import OperationalError

URL = sys.argv[1]
store = redis.Redis.from_url(URL, socket_timeout=None)
app = Celery(broker=URL)
app.conf.update(
    broker_transport_options={"visibility_timeout": 30},
    broker_connection_max_retries=None,
    task_acks_late=True,
    task_ignore_result=True,
)


@app.task(name="job", autoretry_for=(redis.RedisError,), max_retries=None, default_retry_delay=1)
def job(number: int, text: str) -> None:
    store.setbit("done:Celery", number, 1)


def produce(first: int, step: int, rate: int, size: int) -> None:
    for number in itertools.count(first, step):
        next_at = time.monotonic() + 1 / rate
        try:
            job.delay(number, str(number).ljust(size, "x"))
        except (OperationalError, redis.RedisError) as error:
            print(f"error: {error}", flush=True)
        else:
            print(f"accepted {number}", flush=True)
        time.sleep(max(0, next_at - time.monotonic()))


if __name__ == "__main__":
    if sys.argv[2] == "work":
        alone = ["--without-gossip", "--without-mingle", "--without-heartbeat"]
        app.worker_main(["worker", "--pool", "solo", *alone])
    else:
        produce(*map(int, sys.argv[2:]))
