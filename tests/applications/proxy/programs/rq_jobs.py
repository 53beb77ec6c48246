"""The driver for RQ. Its worker is a plain `rq worker`."""

import sys

import redis
import rq

from tests.applications.proxy.programs.driver import serve

host, port = sys.argv[3].split(":")
queue = rq.Queue(connection=redis.Redis(host, int(port)))
serve(push=lambda _, value: queue.enqueue("os.write", 1, f"ran {value}\n".encode()).id)
