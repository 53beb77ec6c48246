"""Collections that are large enough to be paged, each of which works as a counter."""

from collections.abc import Callable
from typing import Any, NamedTuple

from respkv.data.keyspace.cache.value_records import ATTACHED_ELEMENTS

_PADDING = [f"e{number}" for number in range(ATTACHED_ELEMENTS + 100)]
_SIZE = len(_PADDING)

Call = tuple[tuple[Any, ...], object]  # a command without its key, and the expected reply


class Collection(NamedTuple):
    """`create` is the first increment. The functions take the count after the call."""

    create: Call
    increment: Callable[[int], Call]
    read: Callable[[int], Call]


COLLECTIONS = (
    Collection(
        (("RPUSH", *_PADDING, 1), _SIZE + 1),
        lambda count: (("RPUSH", count), _SIZE + count),
        lambda count: (("LINDEX", _SIZE + count - 1), b"%d" % count),
    ),
    Collection(
        (("HSET", "n", 1, *[word for field in _PADDING for word in (field, 0)]), _SIZE + 1),
        lambda count: (("HINCRBY", "n", 1), count),
        lambda count: (("HGET", "n"), b"%d" % count),
    ),
    Collection(
        (("SADD", *_PADDING, 1), _SIZE + 1),
        lambda count: (("SADD", count), 1),
        lambda count: (("SCARD",), _SIZE + count),
    ),
    Collection(
        (("ZADD", 1, "n", *[word for member in _PADDING for word in (0, member)]), _SIZE + 1),
        lambda count: (("ZINCRBY", 1, "n"), count),
        lambda count: (("ZSCORE", "n"), count),
    ),
)
