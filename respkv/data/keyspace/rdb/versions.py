"""The versions of the RDB format.

Redis and Valkey share versions up to 11. Since then each has numbered its own, and the same type
or opcode may mean different things in the two.
"""

from typing import Final

REDIS_5_0: Final = 9  # to Redis 6.2; it lacks functions and the counters of streams
REDIS_7_0: Final = 10  # what respkv writes, unless a value needs a newer version
REDIS_7_2: Final = 11  # also Valkey 7.2 to 8.1
REDIS_7_4: Final = 12  # to Redis 8.4
REDIS_8_6: Final = 13
REDIS_8_8: Final = 14
REDIS_8_10: Final = 15
VALKEY_9: Final = 80

VALKEY_TYPE_MAX: Final = 22  # the last type byte of VALKEY_9


def is_known(version: int) -> bool:
    """Return whether respkv knows all of this version. It tries to read any other too."""
    return version <= REDIS_8_10 or version == VALKEY_9


def is_valkey(version: int) -> bool:
    """Return whether types and opcodes have Valkey's meaning."""
    return version >= VALKEY_9
