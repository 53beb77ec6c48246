"""Checks that redis-py has the private members that this package reads or overrides.

Without one of them, a write could be sent again unwrapped, or a transaction without its watches.

The check reads the code in redis-py's files. Monitoring libraries replace the methods of the loaded
classes by wrappers, which would hide some names and add others.
"""

import re
import sys
from collections.abc import Callable, Iterator
from functools import cache
from pkgutil import resolve_name
from types import CodeType
from typing import Final

import redis

VERSION: Final = tuple(map(int, re.findall(r"\d+", redis.__version__)[:2]))
_OLDEST: Final = (5, 3)
_NEWEST: Final = (8, 2)
# Without the option, pip would keep a modified copy that has a tested version.
_REINSTALL: Final = "pip install 'redis>=5.3,<8.3' --force-reinstall"

_PIPELINE: Final = "_execute_pipeline command_stack explicit_transaction scripts watching"
# The first version, a class, and names that its methods must use
_MEMBERS: Final = (
    ((5, 3), "connection:Connection", "_connect _parser _sock set_parser send_packed_command"),
    ((5, 3), "asyncio.connection:Connection", "_connect _parser set_parser pack_command"),
    ((5, 3), "connection:ConnectionPool", "_checkpid reset"),
    ((5, 3), "asyncio.cluster:ClusterNode", "send_packed_command"),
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
    code_of = cache(_code_of)
    for since, path, names in _MEMBERS:
        if since <= max(VERSION, _OLDEST) and (missing := _missing(path, names, code_of)):
            raise RuntimeError(
                f"respkv.connect cannot retry safely with redis-py {redis.__version__}: "
                f"redis.{path} has no {', '.join(sorted(missing))}. "
                f"Upgrade respkv, or run: {_REINSTALL}"
            )


def _missing(path: str, names: str, code_of: Callable[[str], CodeType | None]) -> set[str]:
    """Return those of the names that no method of a class or of its bases uses."""
    missing = set(names.split())
    try:
        classes = resolve_name(f"redis.{path}").__mro__
    except ImportError, AttributeError:
        return missing
    for kind in classes:
        if not missing or not kind.__module__.startswith("redis."):
            continue
        module = code_of(kind.__module__)
        if module is None:  # as in an application that was compiled as a whole
            return set() if _OLDEST <= VERSION <= _NEWEST else missing
        for code in _nested(module):
            if code.co_qualname.startswith(f"{kind.__qualname__}."):
                missing.difference_update(code.co_names)
    return missing


def _code_of(module: str) -> CodeType | None:
    """Return a module's code as its file has it; None if its loader cannot provide that."""
    try:
        code: CodeType | None = vars(sys.modules[module])["__spec__"].loader.get_code(module)
    except KeyError, AttributeError, ImportError, OSError:
        return None
    return code


def _nested(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _nested(constant)
