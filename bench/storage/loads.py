"""Pipelines over many keys of 16 bytes, which cost the client one format operation each."""

import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle, islice
from threading import Lock

from bench.harness.client import Client
from respkv.data.wire.run import encode_command

KEY = b"key:%012d"
VALUE = b"x" * 64
CONNECTIONS = 2
PIPELINE = 500  # a multiple of the length of MIX
ATTEMPTS = 20

Pipeline = tuple[bytes, int]  # with the number of lines in its replies


def template(name: bytes, *arguments: bytes) -> bytes:
    """Return a command with a placeholder for the number of its key."""
    return encode_command([name, KEY % 0, *arguments]).replace(KEY % 0, KEY)


SET = template(b"SET", VALUE)
GET = template(b"GET")
_FIELDS = [word for number in range(4) for word in (b"fld%d" % number, VALUE[:12])]
# Strings, strings with a TTL, and small hashes, each with 64 bytes of data
MIX = [*[SET] * 7, *[template(b"SET", VALUE, b"EX", b"86400")] * 2, template(b"HSET", *_FIELDS)]


def in_order(templates: Sequence[bytes], keys: int) -> Iterator[Pipeline]:
    """Yield one write for each key; the templates take turns."""
    for start in range(0, keys, PIPELINE):
        numbers = tuple(range(start, min(start + PIPELINE, keys)))
        yield b"".join(islice(cycle(templates), len(numbers))) % numbers, len(numbers)


def send(port: int, pipelines: Iterator[Pipeline], connections: int = CONNECTIONS) -> None:
    """Send all pipelines. One that fails, as in an election, is repeated."""
    lock = Lock()

    def take() -> Pipeline | None:
        with lock:
            return next(pipelines, None)

    def work() -> None:
        pipeline, failures = take(), 0
        while pipeline is not None:
            try:
                with Client(port) as client:
                    while pipeline is not None:
                        _exchange(client, *pipeline)
                        pipeline, failures = take(), 0
            except ConnectionError:
                failures += 1
                if failures == ATTEMPTS:
                    raise
                time.sleep(0.25)

    with ThreadPoolExecutor(connections) as pool:
        for worker in [pool.submit(work) for _ in range(connections)]:
            worker.result()


def _exchange(client: Client, data: bytes, lines: int) -> None:
    client.send_bytes(data)
    while lines:
        replies = client.socket.recv(1 << 16)
        if not replies or b"-" in replies:  # an error or a null; no value has this character
            raise ConnectionError(f"unexpected reply: {replies.partition(b'-')[2][:200]!r}")
        lines -= replies.count(b"\n")
