"""The unrelated traffic beside which every idiom runs."""

import asyncio
import random

from tests.idioms.application import unique
from tests.idioms.connection import Connection

KEYS = 20  # written by one step
PAUSE_SECONDS_MAX = 0.01  # with pauses, the idioms meet both idle and busy servers
SCRIPT = "return redis.call('INCR', KEYS[1]) + redis.call('DEL', KEYS[1])"


async def unrelated_step(client: Connection, tags: list[str]) -> None:
    """Send writes, a transaction, a script, a read or a message, all on new names."""
    prefix = f"{{{random.choice(tags)}}}:unrelated:{unique()}"
    keys = [f"{prefix}:{number}" for number in range(KEYS)]
    writes = ["MSET", *[word for key in keys for word in (key, "value")]], ["DEL", *keys]
    match random.randrange(6):
        case 0 | 1:
            assert await client.pipeline(*writes) == ["OK", KEYS]
        case 2:
            assert await client.transaction(*writes) == ["OK", KEYS]
        case 3:
            assert await client.script(SCRIPT, [prefix]) == 2
        case 4:
            assert await client.call("GET", prefix) is None
        case _:
            assert await client.call("PUBLISH", prefix, "unheard") == 0
    await asyncio.sleep(random.uniform(0, PAUSE_SECONDS_MAX))
