"""The servers that an RDB file can be written for, and what each of them reads."""

import re
from typing import Final, NamedTuple

from respkv.data.keyspace.rdb.versions import (
    REDIS_5_0,
    REDIS_7_0,
    REDIS_7_4,
    REDIS_8_6,
    REDIS_8_8,
    VALKEY_9,
)

REDIS: Final = "redis"
VALKEY: Final = "valkey"

_NAME: Final = re.compile(r"(redis|valkey)(?:-([0-9]{1,4})\.([0-9]{1,4})(?:\.[0-9]{1,4})?)?")


class Dialect(NamedTuple):
    """What a server reads."""

    version_max: int  # the newest RDB version that respkv may write for it
    has_short_back_lengths: bool = False


_SINCE: Final = {  # by the first release, newest first
    REDIS: {
        (8, 8): Dialect(REDIS_8_8, has_short_back_lengths=True),
        (8, 6): Dialect(REDIS_8_6),
        (7, 4): Dialect(REDIS_7_4),
        (7, 0): Dialect(REDIS_7_0),
        (5, 0): Dialect(REDIS_5_0),
    },
    VALKEY: {
        (9, 1): Dialect(VALKEY_9, has_short_back_lengths=True),
        (9, 0): Dialect(VALKEY_9),
        (7, 2): Dialect(REDIS_7_0),
    },
}


def parse_dialect(name: str) -> Dialect:
    """Return the dialect of a release such as `redis-7.4`; `redis` and `valkey` mean the newest.

    Raises:
        ValueError: the name is malformed, or the release is too old for respkv's files.
    """
    if match := _NAME.fullmatch(name):
        for since, dialect in _SINCE[match[1]].items():
            if match[2] is None or (int(match[2]), int(match[3])) >= since:
                return dialect
    raise ValueError(
        "name redis or valkey, alone or with a release from redis-5.0 or valkey-7.2 on"
    )
