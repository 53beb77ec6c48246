"""What the jobs of every queue do in these tests: they leave word that they were done."""

import os
import signal

import redis

URL = os.environ.get("RESPKV_TEST_URL", "redis://")
store = redis.Redis.from_url(URL, socket_timeout=None, decode_responses=True)


def note(text: str) -> None:
    """Leave word; "kill 123" ends that process first."""
    if text.startswith("kill "):
        os.kill(int(text.removeprefix("kill ")), signal.SIGKILL)
    store.rpush("notes", text)
