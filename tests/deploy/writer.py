"""An application that keeps writing, and knows which of its writes were acknowledged."""

import threading
import time
import uuid

import redis
from redis.exceptions import RedisClusterException

ERRORS = (redis.RedisError, RedisClusterException)


class Writer:
    """Writes new keys in a thread, within a `with` block. After an error it just continues."""

    def __init__(
        self, client: redis.Redis | redis.RedisCluster, pause_seconds: float = 0.05
    ) -> None:
        self.keys: list[str] = []
        self.errors: list[str] = []
        self._client = client
        self._pause_seconds = pause_seconds
        self._times: list[tuple[float, float]] = []  # of each acknowledged write: sent, answered
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> Writer:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join(10)

    def _run(self) -> None:
        while not self._stop.wait(self._pause_seconds):
            key, sent = uuid.uuid4().hex, time.monotonic()
            try:
                self._client.set(key, key)
            except ERRORS as error:
                self.errors.append(str(error))
            else:
                self.keys.append(key)
                self._times.append((sent, time.monotonic()))

    def seconds_to_write(self, since: float) -> float | None:
        """Return the time from `since` until a later write was acknowledged; None if none was."""
        return next((answered - since for sent, answered in self._times if sent > since), None)


def assert_stored(client: redis.Redis | redis.RedisCluster, keys: list[str]) -> None:
    pipeline = client.pipeline(transaction=False)
    for key in keys:
        pipeline.get(key)
    values = pipeline.execute()
    assert keys
    assert [key for key, value in zip(keys, values, strict=True) if value != key.encode()] == []
