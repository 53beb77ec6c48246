"""An RQ queue and its worker: python rq_jobs.py PORT PREFIX."""

import os
import sys
from typing import Any

JOBS = 40


def main(port: str, prefix: str) -> None:
    """Run a worker that enqueues the next job after each one."""
    os.environ["RQ_KEY_PREFIX"] = prefix  # read when rq is imported
    from redis import Redis
    from rq import Queue, SimpleWorker

    connection = Redis("127.0.0.1", int(port))
    mail = Queue("mail", connection=connection)

    def enqueue() -> None:
        mail.enqueue("email.utils.parseaddr", "A User <user@example.com>")

    class ProducingWorker(SimpleWorker):
        def execute_job(self, job: Any, queue: Any) -> None:
            super().execute_job(job, queue)
            enqueue()

    enqueue()
    ProducingWorker([mail], connection=connection).work(max_jobs=JOBS)


if __name__ == "__main__":
    main(*sys.argv[1:])
