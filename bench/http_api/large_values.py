"""The scenario `http-large`: how long the encoding of a large value delays other requests."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection

from bench.harness.bench import Bench
from bench.harness.client import REPLY_TIMEOUT_SECONDS, Client
from bench.http_api.process import serving_http
from bench.report import Figure

ELEMENTS = 150_000
FIELDS_PER_COMMAND = 10_000


def _store(client: Client) -> None:
    rows = [{"id": at, "name": f"Ada {at}", "tags": ["a", None]} for at in range(ELEMENTS)]
    client.call(b"SET", b"document", json.dumps(rows).encode())
    for first in range(0, ELEMENTS, FIELDS_PER_COMMAND):
        numbers = range(first, first + FIELDS_PER_COMMAND)
        words = [word for at in numbers for word in (b"field %d" % at, b"%d" % at)]
        client.call(b"HSET", b"hash", *words)


def _read_seconds(port: int, key: str) -> float:
    began = time.monotonic()
    with closing(HTTPConnection("127.0.0.1", port, REPLY_TIMEOUT_SECONDS)) as connection:
        connection.request("GET", f"/kv/{key}")
        response = connection.getresponse()
        response.read()
    if response.status != 200:
        raise RuntimeError(f"GET /kv/{key} got status {response.status}")
    return time.monotonic() - began


def _longest_wait(port: int, key: str) -> float:
    """Return the longest latency of other requests during a read, as a share of its duration."""
    longest = 0.0
    with ThreadPoolExecutor(1) as pool:
        read = pool.submit(_read_seconds, port, key)
        while not read.done():
            longest = max(longest, _read_seconds(port, "key:0"))
    return longest / read.result()


def large_values(bench: Bench) -> list[Figure]:
    """Measure small GETs beside the GET of a large value. They should wait less than a third of it."""
    figures = {
        key: Figure(
            f"longest HTTP GET beside that of a {key} with {ELEMENTS:,} elements",
            "% of its time",
            resolution=5,
        )
        for key in ("document", "hash")
    }
    for build in bench.respkv_builds():
        with serving_http(build) as (server, http):
            with Client(server.port) as client:
                _store(client)
            for key, figure in list(figures.items()) * bench.rounds:
                figure.add(build.name, 100 * _longest_wait(http.port, key))
    return list(figures.values())
