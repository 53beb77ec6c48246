"""Database commands: DBSIZE, FLUSHDB, FLUSHALL and SWAPDB."""

from respkv.base.errors import BadSyntax, CommandError, InvalidDatabase
from respkv.data.commands.arguments import INT32_MAX, INT32_MIN, int64_or_none
from respkv.data.commands.sizes.rules import LITTLE, MULTIPLIES, Keys, SizeRule, Work
from respkv.data.commands.sizes.values import Sizes
from respkv.data.commands.table import FAST, FREES, READONLY, WRITE, Argv, command
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import OK


@command(arity=1, flags=READONLY | FAST, group="server", categories=("keyspace",),
         tips=("request_policy:all_shards", "response_policy:agg_sum"), size=LITTLE)  # fmt: skip
def dbsize(keyspace: Keyspace, argv: Argv) -> int:
    """Count the keys, including expired keys that no write or sweep has removed yet."""
    return keyspace.size()


@command(arity=-1, flags=WRITE | FREES, group="server", categories=("keyspace", "dangerous"),
         tips=("request_policy:all_shards", "response_policy:all_succeeded"), size=LITTLE)  # fmt: skip
def flushdb(keyspace: Keyspace, argv: Argv) -> str:
    """Empty the database immediately and free its memory lazily, with SYNC as with ASYNC."""
    _check_flush_option(argv)
    keyspace.flush(keyspace.db_index)
    return OK


@command(arity=-1, flags=WRITE | FREES, group="server", categories=("keyspace", "dangerous"),
         tips=("request_policy:all_shards", "response_policy:all_succeeded"), size=LITTLE)  # fmt: skip
def flushall(keyspace: Keyspace, argv: Argv) -> str:
    """Empty all databases immediately and free their memory lazily, with SYNC as with ASYNC."""
    _check_flush_option(argv)
    keyspace.flush_all()
    return OK


def _swapped(sizes: Sizes, keys: Keys, argv: Argv) -> Work:
    sizes.may_be_swapped = sizes.has_swap = True
    return Work()


@command(arity=3, flags=WRITE | FAST, group="server", categories=("keyspace", "dangerous"),
         size=SizeRule(flags=MULTIPLIES, work=_swapped))  # fmt: skip
def swapdb(keyspace: Keyspace, argv: Argv) -> str:
    if len(keyspace.databases) == 1:
        raise CommandError(b"ERR SWAPDB is not allowed in cluster mode")
    first = _database_number(argv[1], b"first")
    second = _database_number(argv[2], b"second")
    if not (0 <= first < len(keyspace.databases) and 0 <= second < len(keyspace.databases)):
        raise InvalidDatabase
    if first != second:
        keyspace.swap(first, second)
    return OK


def _database_number(raw: bytes, which: bytes) -> int:
    number = int64_or_none(raw)
    if number is None or not INT32_MIN <= number <= INT32_MAX:
        raise CommandError(b"ERR invalid %b DB index" % which)
    return number


def _check_flush_option(argv: Argv) -> None:
    if len(argv) > 2 or (len(argv) == 2 and argv[1].upper() not in (b"SYNC", b"ASYNC")):
        raise BadSyntax
