"""Items inside a list: read, found and changed by position or by value."""

from respkv.commands.arguments import INT64_MIN, parse_int64, parse_natural
from respkv.commands.lists import lookup_list
from respkv.commands.table import DENYOOM, READONLY, WRITE, Argv, command
from respkv.errors import BadSyntax, CommandError, NoSuchKey
from respkv.keyspace.events import GENERIC, LIST
from respkv.keyspace.keyspace import Keyspace
from respkv.wire.long_reply import LONG_ITEMS
from respkv.wire.reply import LARGE_BYTES, OK, ArrayInParts, Reply, stepped_if_large


@command(arity=4, flags=READONLY, group="list", keys=(1, 1, 1), access="RO access")
def lrange(keyspace: Keyspace, argv: Argv) -> Reply:
    first, last = parse_int64(argv[2]), parse_int64(argv[3])
    list_ = lookup_list(keyspace, argv[1])
    if list_ is None:
        return []
    start, end = list_.bounds(first, last)
    if end - start >= LONG_ITEMS:
        return ArrayInParts(end - start, list_.part(start, end).pop_part)
    items = list_.between(start, end)
    if list_.payload_bytes < LARGE_BYTES:
        return items
    return stepped_if_large(items, sum(len(item) for item in items))


@command(arity=3, flags=READONLY, group="list", keys=(1, 1, 1), access="RO access")
def lindex(keyspace: Keyspace, argv: Argv) -> bytes | None:
    list_ = lookup_list(keyspace, argv[1])
    if list_ is None:
        return None
    index = parse_int64(argv[2])
    return list_.get(index) if -len(list_) <= index < len(list_) else None


@command(arity=4, flags=WRITE | DENYOOM, group="list", keys=(1, 1, 1), access="RW update")
def lset(keyspace: Keyspace, argv: Argv) -> str:
    list_ = lookup_list(keyspace, argv[1])
    if list_ is None:
        raise NoSuchKey
    index = parse_int64(argv[2])
    if not -len(list_) <= index < len(list_):
        raise CommandError(b"ERR index out of range")
    list_.set(index, argv[3])
    keyspace.modified(argv[1])
    keyspace.notify(LIST, b"lset", argv[1])
    return OK


@command(arity=5, flags=WRITE | DENYOOM, group="list", keys=(1, 1, 1), access="RW insert")
def linsert(keyspace: Keyspace, argv: Argv) -> int:
    where = argv[2].lower()
    if where not in (b"before", b"after"):
        raise BadSyntax
    list_ = lookup_list(keyspace, argv[1])
    if list_ is None:
        return 0
    found = list_.find(argv[3], True, 0, 1, len(list_))
    if not found:
        return -1
    list_.insert(found[0] + (where == b"after"), argv[4])
    keyspace.modified(argv[1])
    keyspace.notify(LIST, b"linsert", argv[1])
    return len(list_)


@command(arity=4, flags=WRITE, group="list", keys=(1, 1, 1), access="RW delete")
def lrem(keyspace: Keyspace, argv: Argv) -> int:
    count = parse_int64(argv[2])
    list_ = lookup_list(keyspace, argv[1])
    if list_ is None:
        return 0
    removed = list_.remove(argv[3], count >= 0, abs(count))
    if removed:
        keyspace.shrunk(argv[1], list_, LIST, b"lrem")
    return removed


@command(arity=4, flags=WRITE, group="list", keys=(1, 1, 1), access="RW delete")
def ltrim(keyspace: Keyspace, argv: Argv) -> str:
    first, last = parse_int64(argv[2]), parse_int64(argv[3])
    key = argv[1]
    list_ = lookup_list(keyspace, key)
    if list_ is None:
        return OK
    start, end = list_.bounds(first, last)
    kept = end - start
    keyspace.notify(LIST, b"ltrim", key)
    if kept == 0:
        keyspace.delete(key)
        keyspace.notify(GENERIC, b"del", key)
    elif kept < len(list_) - kept:  # the larger part is freed later, in slices
        keyspace.set(key, list_.part(start, end), keeps_deadline=True)
    else:
        list_.drop(len(list_) - end, left=False)
        list_.drop(start, left=True)
        keyspace.modified(key)
    return OK


@command(arity=-3, flags=READONLY, group="list", keys=(1, 1, 1), access="RO access")
def lpos(keyspace: Keyspace, argv: Argv) -> Reply:
    rank, count, within = 1, -1, 0
    for at in range(3, len(argv), 2):
        option = argv[at].upper()
        if option not in (b"RANK", b"COUNT", b"MAXLEN") or at + 1 == len(argv):
            raise BadSyntax
        if option == b"RANK":
            rank = parse_int64(argv[at + 1])
            if rank == 0:
                raise CommandError(
                    b"ERR RANK can't be zero: use 1 to start from the first match, 2 from the "
                    b"second ... or use negative to start from the end of the list"
                )
            continue
        number = parse_natural(argv[at + 1], b"ERR %b can't be negative" % option)
        if option == b"COUNT":
            count = number
        else:
            within = number
    list_ = lookup_list(keyspace, argv[1])
    if list_ is None:
        return None if count < 0 else []
    skip, limit = abs(rank) - 1, abs(count)
    if rank == INT64_MIN:  # in C its absolute value is negative, so no count is ever reached
        skip, limit = 0, int(count < 0)
    found = list_.find(argv[2], rank > 0, skip, limit, within or len(list_))
    if count >= 0:
        return found
    return found[0] if found else None
