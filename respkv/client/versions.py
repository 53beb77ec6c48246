"""Checks that redis-py has the private members that this package reads or overrides.

Without one of them, a write could be sent again unwrapped, or a transaction without its watches.
"""

import re
from functools import cache
from inspect import unwrap
from pkgutil import resolve_name
from typing import Final

import redis

VERSION: Final = tuple(map(int, re.findall(r"\d+", redis.__version__)[:2]))
_TESTED: Final = "redis>=5.3,<8.3"

_PIPELINE: Final = "command_stack explicit_transaction scripts watching"
# The first version, a class, and names that its methods must use
_MEMBERS: Final = (
    ((5, 3), "connection:Connection", "_connect _parser set_parser"),
    ((5, 3), "asyncio.connection:Connection", "_connect _parser set_parser pack_command"),
    ((5, 3), "connection:DefaultParser", "parse_error"),
    ((5, 3), "asyncio.connection:DefaultParser", "parse_error"),
    ((5, 3), "client:Pipeline", f"{_PIPELINE} transaction pack_commands send_command"),
    ((5, 3), "asyncio.client:Pipeline", f"{_PIPELINE} is_transaction send_command"),
    ((5, 3), "cluster:NodeCommands", "pack_commands"),
    ((6, 1), "cluster:ClusterPipeline", "_execution_strategy"),
    ((6, 1), "cluster:TransactionStrategy", "_command_queue _watching pack_commands"),
    ((6, 2), "asyncio.cluster:ClusterPipeline", "_execution_strategy"),
    ((6, 2), "asyncio.cluster:TransactionStrategy", "_command_queue _watching"),
    ((8, 2), "cluster:RedisCluster", "_split_multi_shard_command"),
    ((8, 2), "asyncio.cluster:RedisCluster", "_split_multi_shard_command"),
)


@cache
def check_redis_py() -> None:
    """Raise RuntimeError if the installed redis-py lacks something that safe retries rely on."""
    for since, path, names in _MEMBERS:
        if since <= VERSION and (missing := set(names.split()) - _names_used_by(path)):
            raise RuntimeError(
                f"respkv.connect cannot retry safely with redis-py {redis.__version__}: "
                f"redis.{path} has no {', '.join(sorted(missing))}. "
                f"Upgrade respkv, or run: pip install '{_TESTED}'"
            )


def _names_used_by(path: str) -> set[str]:
    try:
        classes = resolve_name(f"redis.{path}").__mro__
    except (ImportError, AttributeError):
        return set()
    members = [unwrap(each) for kind in classes for each in vars(kind).values() if callable(each)]
    codes = [each.__code__ for each in members if hasattr(each, "__code__")]
    for code in codes:  # the list grows by the nested functions
        codes += [each for each in code.co_consts if hasattr(each, "co_names")]
    return {name for code in codes for name in code.co_names}
