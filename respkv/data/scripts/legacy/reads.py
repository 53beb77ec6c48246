"""Reads whose replies have changed since release 0.1.0, as that release answered them.

A legacy script may write what it reads, so it must see the same elements in the same order.
"""

from typing import Final

from respkv.data.commands.common.scan_options import ScanOptions, scan_options
from respkv.data.commands.common.scores import LexRange
from respkv.data.commands.hashes.basic import lookup_hash
from respkv.data.commands.sets import lookup_set
from respkv.data.commands.table import Argv, Handler
from respkv.data.commands.zsets.basic import lookup_zset, old_listpack_score
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.values import Container
from respkv.data.wire.reply import Reply, format_17_digits


def _parse(keyspace: Keyspace, argv: Argv, options: ScanOptions, value: Container) -> bool:
    """Parse a scan's options; return whether the value is compact, and thus a single page."""
    options.parse(argv, 3)
    is_compact = value.encoding(keyspace.node.limits) == (
        b"intset" if value.type_name == "set" else b"listpack"
    )
    if is_compact:
        options.cursor, options.count = 0, len(value)
    return is_compact


def _hscan(keyspace: Keyspace, argv: Argv) -> Reply:
    options, hash_ = scan_options(keyspace, argv), lookup_hash(keyspace, argv[1])
    if hash_ is None:
        return [b"0", []]
    _parse(keyspace, argv, options, hash_)
    return options.reply_with_values(hash_, bytes)


def _sscan(keyspace: Keyspace, argv: Argv) -> Reply:
    options, set_ = scan_options(keyspace, argv), lookup_set(keyspace, argv[1])
    if set_ is None:
        return [b"0", []]
    _parse(keyspace, argv, options, set_)
    return options.reply(set_)


def _zscan(keyspace: Keyspace, argv: Argv) -> Reply:
    options, zset = scan_options(keyspace, argv), lookup_zset(keyspace, argv[1])
    if zset is None:
        return [b"0", []]
    render = old_listpack_score if _parse(keyspace, argv, options, zset) else format_17_digits
    return options.reply_with_values(zset, render)


def _zlexcount(keyspace: Keyspace, argv: Argv) -> Reply:
    wanted, zset = LexRange(argv[2], argv[3]), lookup_zset(keyspace, argv[1])
    start, stop = (0, 0) if zset is None else wanted.ranks_of_equal_scores(zset)
    return max(stop - start, 0)


HANDLERS: Final[dict[bytes, Handler]] = {
    b"HSCAN": _hscan,
    b"SSCAN": _sscan,
    b"ZSCAN": _zscan,
    b"ZLEXCOUNT": _zlexcount,
}
