"""The job that every queue runs in these tests: it records its completion in a list."""

import os
import signal

import redis

URL = os.environ.get("RESPKV_TEST_URL", "redis://")
store = redis.Redis.from_url(URL, socket_timeout=None, decode_responses=True)


def note(text: str) -> None:
    """Append `text` to the list "notes"; for "kill PID", kill that process first."""
    if text.startswith("kill "):
        os.kill(int(text.removeprefix("kill ")), signal.SIGKILL)
    store.rpush("notes", text)
