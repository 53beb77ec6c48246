"""Django's sessions and cache on django-redis: python django_pages.py PORT PREFIX."""

import sys
from random import Random

from django.conf import settings  # type: ignore[import-untyped]
from django.contrib.sessions.backends.cache import SessionStore  # type: ignore[import-untyped]
from django.core.cache import cache  # type: ignore[import-untyped]

REQUESTS = 150
USERS = 5
PAGES = 10
PRODUCTS = 20


def serve(rng: Random, session_keys: dict[int, str]) -> None:
    """Use the cache as one request of a shop does: session, throttle, page and products."""
    user, page = rng.randrange(USERS), rng.randrange(PAGES)
    session = SessionStore(session_keys.get(user))
    if session.get("user") is None or rng.random() < 0.2:
        session.update({"user": user, "page": page})
        session.save()
        session_keys[user] = session.session_key
    if not cache.add(f"throttle:{user}", 1, 60):
        cache.incr(f"throttle:{user}")
    cache.get_or_set(f"page:{page}", rng.randbytes(500).hex(), 300)
    wanted = [f"product:{number}" for number in rng.sample(range(PRODUCTS), 4)]
    found = cache.get_many(wanted)
    if missing := {key: {"name": key, "cents": 999} for key in wanted if key not in found}:
        cache.set_many(missing, 300)
    if rng.random() < 0.1:
        cache.delete_many([f"page:{page}", wanted[0]])


def main(port: str, prefix: str) -> None:
    """Serve the requests."""
    backend = {
        "BACKEND": "django_redis.cache.RedisCache",
        "LOCATION": f"redis://127.0.0.1:{port}",
        "KEY_PREFIX": prefix,
    }
    settings.configure(CACHES={"default": backend}, SECRET_KEY="benchmark")
    rng = Random(0)
    session_keys: dict[int, str] = {}
    for _ in range(REQUESTS):
        serve(rng, session_keys)


if __name__ == "__main__":
    main(*sys.argv[1:])
