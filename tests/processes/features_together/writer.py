"""A restricted user that counts over TLS with `respkv.connect`, and checks each reply."""

import json
from collections import Counter
from collections.abc import Callable
from random import Random
from typing import Any

import pytest
import redis

import respkv
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.processes.features_together.paged import COLLECTIONS, Call
from tests.replication.cluster.tls import TlsCluster

CREATE_USER = "ACL SETUSER app on >secret ~app:* +@all -@admin -@dangerous"
CREATE_INDEX = "FT.CREATE counts ON JSON PREFIX 1 app: SCHEMA $.key AS key TAG $.n AS n NUMERIC"
CALLS = 40  # increments in a burst
KEYS = 6  # of each type
FILLER_BYTES = 4_000  # of a key that may be evicted
_IN_SCRIPT = "return redis.call(unpack(ARGV))"


class Writer:
    """Owns strings, documents and a paged collection, so the reply to increment N of a key must be N."""

    def __init__(self, cluster: TlsCluster, number: int, seed: int, is_cluster: bool) -> None:
        self.acknowledged: Counter[str] = Counter()
        self.searches = 0
        self._rng = Random(f"{seed} {number}")
        self._is_cluster = is_cluster
        self._strings = [f"app:string:{number}:{each}" for each in range(KEYS)]
        self._documents = [f"app:document:{number}:{each}" for each in range(KEYS)]
        self._collection_key, self._collection = f"app:collection:{number}", COLLECTIONS[number]
        addresses = [f"127.0.0.1:{port}" for port in cluster.tls_ports.values()]
        self._client = respkv.connect(
            "rediss://app:secret@" + ",".join(addresses[number:] + addresses[:number]),
            retry_seconds=WAIT_TIMEOUT_SECONDS,
            socket_timeout=1,  # shorter than a freeze
            protocol=2,
            ssl_ca_certs=cluster.authority.cert,
            ssl_certfile=cluster.client.cert,
            ssl_keyfile=cluster.client.key,
        )

    def create_collection(self) -> str:
        """Return its key."""
        self._expect(self._collection.create)
        self.acknowledged[self._collection_key] = 1
        return self._collection_key

    def burst(self, under_way: Callable[[], None]) -> None:
        rng = self._rng
        for call in range(CALLS):
            if call == CALLS // 4:
                under_way()
            self._increment(key := rng.choice(self._strings + self._documents))
            if key in self._documents and not self._is_cluster:
                self._search(key)
                self._aggregate()
            if call % 4 == 0:
                count = self.acknowledged[self._collection_key] + 1
                self._expect(self._collection.increment(count))
                self.acknowledged[self._collection_key] = count
            self._call("SETEX", f"app:{rng.getrandbits(60)}", 86_400, rng.randbytes(FILLER_BYTES))
        # After a lost connection, the client reports the refusal as an unknown outcome.
        with pytest.raises(redis.RedisError, match="No permissions to access"):
            self._call("JSON.SET", "forbidden", "$", "1")

    def verify(self) -> str:
        for key, count in self.acknowledged.items():
            if key == self._collection_key:
                self._expect(self._collection.read(count))
            else:
                read = ("GET", key) if key in self._strings else ("JSON.GET", key, ".n")
                assert int(self._call(*read)) == count, f"{key} is not {count}"
        return f"{self.acknowledged.total():,} increments and {self.searches:,} searches"

    def close(self) -> None:
        self._client.close()

    def _increment(self, key: str) -> None:
        count = self.acknowledged[key] + 1
        if key in self._strings:
            argv, expected = ("INCR", key), count
        elif count == 1:
            argv, expected = ("JSON.SET", key, "$", json.dumps({"key": key, "n": 1}), "NX"), b"OK"
        else:
            path = self._rng.choice(("$.n", "$[?(@>0)]"))
            argv, expected = ("JSON.NUMINCRBY", key, path, 1), b"[%d]" % count
        reply = self._call(*self._rng.choice(((), (), ("EVAL", _IN_SCRIPT, 1, key))), *argv)
        assert reply == expected, f"increment {count} of {key} returned {reply!r}"
        self.acknowledged[key] = count

    def _search(self, key: str) -> None:
        count = self.acknowledged[key]
        query = f'@key:{{"{key}"}} @n:[{count} {count}]'
        found = self._call("FT.SEARCH", "counts", query, "NOCONTENT", "DIALECT", 2)
        assert found == [1, key.encode()], f"{query} found {found}"
        self.searches += 1

    def _aggregate(self) -> None:
        query = "@key:{" + "|".join([f'"{key}"' for key in self._documents]) + "}"
        stages = "GROUPBY 0 REDUCE SUM 1 @n AS total DIALECT 2".split()
        found = self._call("FT.AGGREGATE", "counts", query, *stages)
        total = sum([self.acknowledged[key] for key in self._documents])
        assert found == [1, [b"total", b"%d" % total]], f"the sum is {total}, not {found}"
        self.searches += 1

    def _expect(self, call: Call) -> None:
        (name, *arguments), expected = call
        reply = self._call(name, self._collection_key, *arguments)
        assert reply == expected, f"{name} returned {reply!r}, not {expected!r}"

    def _call(self, *argv: Any) -> Any:
        """Repeat a command while it is refused because eviction lags behind."""
        replies = []

        def has_run() -> bool:
            try:
                replies.append(self._client.execute_command(*argv))
            except redis.exceptions.OutOfMemoryError:
                return False
            return True

        wait_until(has_run, lambda: f"{argv[0]} is still refused with OOM")
        return replies[0]
