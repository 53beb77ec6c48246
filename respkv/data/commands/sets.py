"""Set commands: membership, union, intersection and difference, random members, and SSCAN."""

from functools import partial
from itertools import compress
from typing import cast

from respkv.base.errors import BadSyntax, CommandError, WrongType
from respkv.base.semantics import BULK_REMOVAL_SEMANTICS, VALKEY_9_2_SEMANTICS
from respkv.data.commands.algebra import long_sets
from respkv.data.commands.algebra.results import store
from respkv.data.commands.algebra.scans import SEPARATE_MAX, common_count
from respkv.data.commands.arguments import glance_at, parse_natural, parse_positive
from respkv.data.commands.common.operands import (
    FIRST_CANDIDATES,
    Operand,
    are_long,
    filtered,
    operands_at,
)
from respkv.data.commands.common.random_picks import (
    check_picks,
    parse_picks,
    pick,
    pick_one,
    picks_from,
)
from respkv.data.commands.common.scan_by_hashes import elements_by_hashes
from respkv.data.commands.common.scan_options import SCANNED, scan_options
from respkv.data.commands.common.semantics import answers_as_redis_7
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.long_reads import having, is_long_read, reply_of
from respkv.data.commands.sizes.rules import ADDS_UP, COUNTED, LITTLE, LOWER_COUNT, Keys, SizeRule
from respkv.data.commands.sizes.selections import (
    ALL_ELEMENTS,
    DIFFERENCE,
    INTERSECTION,
    RANDOM_PICKS,
    UNION,
    count_in,
    difference,
    intersection,
    stores,
    union,
)
from respkv.data.commands.sizes.values import Size, Sizes
from respkv.data.commands.table import (
    DENYOOM,
    FAST,
    KEY_ONLY,
    READONLY,
    UNORDERED,
    VARIES,
    WRITE,
    Argv,
    command,
)
from respkv.data.keyspace.event_classes import GENERIC, SET
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.set import MemorySet, PackedSet, Set, all_integers, new_packed_set
from respkv.data.wire.reply import LARGE_BYTES, Reply, SetReply, stepped_if_large
from respkv.data.wire.streamed_reply import LONG_ITEMS


@command(arity=-3, flags=WRITE | DENYOOM | FAST, group="set", keys=(1, 1, 1), access="RW insert",
         size=LITTLE)  # fmt: skip
def sadd(keyspace: Keyspace, argv: Argv) -> int:
    key, members = argv[1], argv[2:]
    set_ = _lookup_any(keyspace, key)
    if set_ is None:
        set_ = new_packed_set(members)
        if set_ is None:
            set_ = MemorySet()
            set_.add_all(members)
        keyspace.set(key, set_)
        keyspace.notify(SET, b"sadd", key)
        return len(set_)
    if isinstance(set_, PackedSet) and not set_.accepts(len(members), members):
        set_ = cast(Set, keyspace.unpack(key, set_))
    added = int(set_.add(members[0])) if len(members) == 1 else set_.add_all(members)
    if added:
        keyspace.grown(key, set_, added, members)
        keyspace.notify(SET, b"sadd", key)
    return added


@command(arity=-3, flags=WRITE | FAST, group="set", keys=(1, 1, 1), access="RW delete", size=LITTLE)
def srem(keyspace: Keyspace, argv: Argv) -> int:
    set_ = lookup_set(keyspace, argv[1])
    if set_ is None:
        return 0
    removed = 0
    for member in argv[2:]:
        if set_.remove(member):
            removed += 1
    if removed:
        keyspace.shrunk(argv[1], set_, SET, b"srem", argv[2:])
    return removed


@command(arity=4, flags=WRITE | FAST, group="set",
         specs=(KeySpec("RW access delete", (1, 1, 1)), KeySpec("RW insert", (2, 2, 1))),
         size=LITTLE)  # fmt: skip
def smove(keyspace: Keyspace, argv: Argv) -> int:
    key, new_key, member = argv[1], argv[2], argv[3]
    source = lookup_set(keyspace, key)
    if source is None:
        return 0
    lookup_set(keyspace, new_key)  # checks its type
    if new_key == key:  # two lookups of a flat value can return different objects
        return int(source.contains(member))
    if not source.remove(member):
        return 0
    keyspace.shrunk(key, source, SET, b"srem", [member])
    sadd(keyspace, [argv[0], new_key, member])
    return 1


@command(arity=-3, flags=READONLY | FAST, group="set", keys=(1, 1, 1), access="RO",
         since=VALKEY_9_2_SEMANTICS, former_arity=3, size=LITTLE)  # fmt: skip
def sismember(keyspace: Keyspace, argv: Argv) -> int:
    must_exist = len(argv) > 3
    if must_exist and (len(argv) > 4 or argv[3].upper() != b"XX"):
        raise BadSyntax
    set_ = _lookup_any(keyspace, argv[1])
    if set_ is None:
        return -1 if must_exist else 0
    return int(set_.contains(argv[2]))


@command(arity=-3, flags=READONLY | FAST, group="set", keys=(1, 1, 1), access="RO access",
         size=LITTLE)  # fmt: skip
def smismember(keyspace: Keyspace, argv: Argv) -> list[int]:
    set_ = _lookup_any(keyspace, argv[1])
    if set_ is None:
        return [0] * (len(argv) - 2)
    return [int(set_.contains(member)) for member in argv[2:]]


@command(arity=2, flags=READONLY | FAST | KEY_ONLY, group="set", keys=(1, 1, 1), access="RO",
         size=LITTLE)  # fmt: skip
def scard(keyspace: Keyspace, argv: Argv) -> int:
    set_ = glance_at(keyspace, argv[1], "set")
    return 0 if set_ is None else len(set_)


@command(arity=2, flags=READONLY, group="set", keys=(1, 1, 1), access="RO access", tips=UNORDERED,
         size=ALL_ELEMENTS)  # fmt: skip
def smembers(keyspace: Keyspace, argv: Argv) -> Reply:
    set_ = _lookup_any(keyspace, argv[1])
    if set_ is None:
        return SetReply([])
    if is_long_read(set_, len(set_)) and not set_.is_intset(keyspace.node.limits):
        whole = reply_of(
            set_, 0, len(set_), lambda members, _: stepped_if_large(SetReply(members), LARGE_BYTES)
        )
        return having(len(set_), whole)
    reply = SetReply(set_.in_order(keyspace.node.limits))
    return stepped_if_large(reply, set_.payload_bytes) if isinstance(set_, Set) else reply


def lookup_set(keyspace: Keyspace, key: bytes) -> Set | None:
    """Return the set at `key`, unpacked, or None if the key does not exist.

    Raises:
        WrongType: the key holds another type.
    """
    value = keyspace.lookup_unpacked(key)
    if value is None or isinstance(value, Set):
        return value
    raise WrongType


def _lookup_any(keyspace: Keyspace, key: bytes) -> Set | PackedSet | None:
    """Like `lookup_set`, but a packed set may stay packed."""
    value = keyspace.lookup_any_form(key)
    if value is None or isinstance(value, (Set, PackedSet)):
        return value
    raise WrongType


# Intersection, union and difference


@command(arity=-2, flags=READONLY, group="set", keys=(1, -1, 1), access="RO access", tips=UNORDERED,
         size=INTERSECTION)  # fmt: skip
def sinter(keyspace: Keyspace, argv: Argv) -> Reply:
    sets = _smallest_first(keyspace, argv[1:])
    if are_long(sets[:1]):
        return _long_reply(keyspace, sets, long_sets.intersection, sets[0].size)
    return _reply(keyspace, _intersection(sets))


@command(arity=-3, flags=READONLY, group="set",
         specs=(KeySpec("RO access", (1, 0, 1), counted=True),), size=LITTLE)  # fmt: skip
def sintercard(keyspace: Keyspace, argv: Argv) -> Reply:
    count = parse_positive(argv[1], b"numkeys")
    if count > len(argv) - 2:
        raise CommandError(b"ERR Number of keys can't be greater than number of args")
    limit = 0
    for position in range(2 + count, len(argv), 2):
        if argv[position].upper() != b"LIMIT" or position + 1 == len(argv):
            raise BadSyntax
        limit = parse_natural(argv[position + 1], b"ERR LIMIT can't be negative")
    sets = _smallest_first(keyspace, argv[2 : 2 + count])
    if are_long(sets[:1]) or 0 < limit < sets[0].size - FIRST_CANDIDATES:
        return common_count(sets, limit)
    return min(len(_intersection(sets)), limit or sets[0].size)


@command(arity=-3, flags=WRITE | DENYOOM, group="set",
         specs=(KeySpec("OW update", (1, 1, 1)), KeySpec("RO access", (2, -1, 1))),
         size=stores(intersection))  # fmt: skip
def sinterstore(keyspace: Keyspace, argv: Argv) -> int:
    sets = _smallest_first(keyspace, argv[2:])
    if are_long(sets[:1]):
        common = long_sets.set_of(keyspace, sets, long_sets.intersection)
    else:
        common = _set_of(_intersection(sets))
    return _store(keyspace, argv[1], common, b"sinterstore")


@command(arity=-2, flags=READONLY, group="set", keys=(1, -1, 1), access="RO access", tips=UNORDERED,
         size=UNION)  # fmt: skip
def sunion(keyspace: Keyspace, argv: Argv) -> Reply:
    sets = _distinct(_lookup_sets(keyspace, argv[1:]))
    if are_long(sets):
        return _long_reply(keyspace, sets, long_sets.union, sum([set_.size for set_ in sets]))
    return _reply(keyspace, _union(sets))


@command(arity=-3, flags=WRITE | DENYOOM, group="set",
         specs=(KeySpec("OW update", (1, 1, 1)), KeySpec("RO access", (2, -1, 1))),
         size=stores(union))  # fmt: skip
def sunionstore(keyspace: Keyspace, argv: Argv) -> int:
    sets = _distinct(_lookup_sets(keyspace, argv[2:]))
    if are_long(sets):
        return _store(keyspace, argv[1], long_sets.set_of_union(keyspace, sets), b"sunionstore")
    union = MemorySet()
    for set_ in sets:
        union.extend(union.keeping(set_.members(), False) if len(union) else set_.members())
    return _store(keyspace, argv[1], union, b"sunionstore")


@command(arity=-2, flags=READONLY, group="set", keys=(1, -1, 1), access="RO access", tips=UNORDERED,
         size=DIFFERENCE)  # fmt: skip
def sdiff(keyspace: Keyspace, argv: Argv) -> Reply:
    first, *others = _lookup_sets(keyspace, argv[1:])
    sets = [first, *_distinct(others)]
    if are_long([first]):
        return _long_reply(keyspace, sets, long_sets.difference, first.size)
    return _reply(keyspace, _difference(keyspace, sets))


@command(arity=-3, flags=WRITE | DENYOOM, group="set",
         specs=(KeySpec("OW update", (1, 1, 1)), KeySpec("RO access", (2, -1, 1))),
         size=stores(difference))  # fmt: skip
def sdiffstore(keyspace: Keyspace, argv: Argv) -> int:
    first, *others = _lookup_sets(keyspace, argv[2:])
    sets = [first, *_distinct(others)]
    if are_long([first]):
        left = long_sets.set_of(keyspace, sets, long_sets.difference)
    else:
        left = _set_of(_difference(keyspace, sets))
    return _store(keyspace, argv[1], left, b"sdiffstore")


def _lookup_sets(keyspace: Keyspace, keys: list[bytes]) -> list[Operand]:
    return operands_at(keyspace, keys, ("set",))


def _distinct(sets: list[Operand]) -> list[Operand]:
    """Drop repeated sets: naming a key twice does not change the result."""
    return list({id(set_): set_ for set_ in sets}.values())


def _smallest_first(keyspace: Keyspace, keys: list[bytes]) -> list[Operand]:
    # A stable sort, so that all replicas get the same order.
    return sorted(_distinct(_lookup_sets(keyspace, keys)), key=lambda set_: set_.size)


def _long_reply(
    keyspace: Keyspace, sets: list[Operand], compute: long_sets.Compute, examined: int
) -> Reply:
    """A result from very many members keeps their order, even if it has only a few integers."""
    if examined >= LONG_ITEMS:
        return long_sets.reply_of(keyspace, sets, compute, examined, SetReply)
    return long_sets.reply_of(keyspace, sets, compute, examined, partial(_reply, keyspace))


def _intersection(sets: list[Operand]) -> list[bytes]:
    return filtered(sets[0].members(), sets[1:], True)


def _union(sets: list[Operand]) -> list[bytes]:
    members: dict[bytes, None] = {}
    for set_ in sets:
        members.update(dict.fromkeys(set_.members()))
    return list(members)


def _difference(keyspace: Keyspace, sets: list[Operand]) -> list[bytes]:
    """Return the members of the first set that are in no other set, in the first set's order."""
    if len(sets) > SEPARATE_MAX + 1 and sets[0].size > FIRST_CANDIDATES:
        return long_sets.members_of(keyspace, sets, long_sets.difference)
    return filtered(sets[0].members(), sets[1:], False)


def _reply(keyspace: Keyspace, members: list[bytes]) -> Reply:
    """Return a set reply, sorted numerically if Redis would encode the members as an intset."""
    if 0 < len(members) <= keyspace.node.limits.set_max_intset_entries and all_integers(members):
        members.sort(key=int)
    return SetReply(members)


def _set_of(members: list[bytes]) -> Set:
    set_ = MemorySet()
    set_.extend(members)
    return set_


def _store(keyspace: Keyspace, key: bytes, set_: Set, event: bytes) -> int:
    return store(keyspace, key, set_, SET, event) if len(set_) or keyspace.contains(key) else 0


# Random members and iteration


def _asked(sizes: Sizes, keys: Keys, argv: Argv) -> int:
    return count_in(argv)


def _spopped(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    return sizes.of(keys[0]).part(count_in(argv))


@command(arity=-2, flags=WRITE | FAST, group="set", keys=(1, 1, 1), access="RW access delete",
         tips=VARIES,
         size=SizeRule(_spopped, LOWER_COUNT, COUNTED | ADDS_UP, words_min=3, elements=_asked))  # fmt: skip
def spop(keyspace: Keyspace, argv: Argv) -> Reply:
    if len(argv) > 3:
        raise BadSyntax
    key = argv[1]
    count = parse_natural(argv[2]) if len(argv) == 3 else -1
    set_ = lookup_set(keyspace, key)
    if set_ is None:
        return None if count < 0 else SetReply([])
    if count < 0:
        member = set_.pop(keyspace.rng().below(len(set_)))
        keyspace.shrunk(key, set_, SET, b"spop", [member])
        return member
    left = len(set_) - count
    if left <= 0:
        popped = set_.all()
        keyspace.notify(SET, b"spop", key)
        keyspace.delete(key)
        keyspace.notify(GENERIC, b"del", key)
    elif left < count and keyspace.context.semantics >= BULK_REMOVAL_SEMANTICS:
        # Copy the smaller part, and free the old set lazily.
        remaining = sorted(pick(keyspace.rng(), len(set_), left))
        is_popped = bytearray(b"\1") * len(set_)
        for position in remaining:
            is_popped[position] = 0
        keyspace.notify(SET, b"spop", key)
        members = set_.all()
        popped = list(compress(members, is_popped))
        # Valkey and Redis build a new listpack if at most a sixth remains.
        keeps_peak = 5 * left > count or set_.only_integers or answers_as_redis_7(keyspace)
        rest = set_.of_remaining([members[at] for at in remaining], keeps_peak)
        keyspace.set(key, rest, keeps_deadline=True)
    else:
        rng = keyspace.rng()
        popped = [set_.pop(rng.below(len(set_))) for _ in range(count)]
        if popped:
            keyspace.shrunk(key, set_, SET, b"spop", popped)
    return SetReply(popped)


@command(arity=-2, flags=READONLY, group="set", keys=(1, 1, 1), access="RO access", tips=VARIES,
         size=RANDOM_PICKS)  # fmt: skip
def srandmember(keyspace: Keyspace, argv: Argv) -> Reply:
    if len(argv) > 3:
        raise BadSyntax
    count = parse_picks(keyspace, argv, b"")[0] if len(argv) == 3 else 1
    set_ = lookup_set(keyspace, argv[1])
    if set_ is None:
        return None if len(argv) == 2 else []
    if len(argv) == 2:
        return pick_one(keyspace.rng(), set_)
    check_picks(count)
    return picks_from(keyspace.rng(), count, set_, False)


@command(arity=-3, flags=READONLY, group="set", keys=(1, 1, 1), access="RO access", tips=VARIES,
         size=SCANNED)  # fmt: skip
def sscan(keyspace: Keyspace, argv: Argv) -> Reply:
    options = scan_options(keyspace, argv)
    set_ = lookup_set(keyspace, argv[1])
    if set_ is None:
        return [b"0", []]
    options.parse(argv, 3)
    if set_.is_intset(keyspace.node.limits):
        return options.page_reply(0, set_.in_order(keyspace.node.limits))
    options.resume_in(keyspace, argv[1], len(set_))
    if options.goes_by_hashes:
        return elements_by_hashes(keyspace, argv[1], set_, options)
    return options.reply(set_)
