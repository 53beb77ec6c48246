"""PFADD, PFCOUNT, PFMERGE, PFDEBUG and PFSELFTEST; `encoding.py` has the string format."""

from typing import Final

from respkv.commands.arguments import wrapped_int64
from respkv.commands.hyperloglog.encoding import (
    CHANGED,
    DENSE,
    EMPTY,
    FULL,
    HEADER_BYTES,
    OUT_OF_DATE,
    REGISTERS,
    SparseWriter,
    lookup_hll,
    raise_dense,
    register_maxima,
    registers_of,
    run_at,
    to_dense,
)
from respkv.commands.hyperloglog.estimator import estimate_cardinality
from respkv.commands.hyperloglog.murmur import murmur64a
from respkv.commands.key_specs import KeySpec
from respkv.commands.table import ADMIN, DENYOOM, FAST, READONLY, WRITE, Argv, command
from respkv.errors import CommandError, quoted
from respkv.keyspace.event_classes import STRING
from respkv.keyspace.keyspace import Keyspace
from respkv.wire.reply import OK, Reply

_SEED: Final = 0xADC83B19
_INDEX_BITS: Final = 14
_LAST_RANK_BIT: Final = 1 << 50
UNPACKED_FROM: Final = 1_000  # with this many elements, PFADD unpacks the registers first


@command(
    arity=-2, flags=WRITE | DENYOOM | FAST, group="hyperloglog", keys=(1, 1, 1), access="RW insert"
)
def pfadd(keyspace: Keyspace, argv: Argv) -> int:
    key = argv[1]
    value = lookup_hll(keyspace, key)
    if value is None:
        hll, changed = bytearray(EMPTY), True
    elif isinstance(value, bytearray) and value[4] == DENSE:
        hll, changed = value, False  # safe in place: a dense value cannot be corrupt
    else:
        hll, changed = bytearray(value), False
    writer = SparseWriter(hll)
    for position in range(2, len(argv)):
        if hll[4] == DENSE and len(argv) - position >= UNPACKED_FROM:
            changed = _raise_many(hll, argv[position:]) or changed
            break
        index, rank = index_and_rank(argv[position])
        if hll[4] != DENSE:
            done = writer.raise_register(index, rank)
            changed = changed or done == CHANGED
            if done != FULL:
                continue
            hll = to_dense(hll, registers_of(hll))
        if raise_dense(hll, index, rank):
            changed = True
    if changed:
        hll[15] |= OUT_OF_DATE
        keyspace.set(key, hll, keeps_deadline=True)
        keyspace.notify(STRING, b"pfadd", key)
    return int(changed)


@command(arity=-2, flags=READONLY | WRITE, group="hyperloglog", keys=(1, -1, 1), access="RW access")
def pfcount(keyspace: Keyspace, argv: Argv) -> int:
    """Estimate the cardinality. For a single key, the result is cached in the value's header."""
    key = argv[1]
    value = lookup_hll(keyspace, key)
    if len(argv) > 2:
        registers, _ = _merged(keyspace, argv[1:])
        return wrapped_int64(estimate_cardinality(registers))
    if value is None:
        return 0
    if not value[15] & OUT_OF_DATE:
        return int.from_bytes(value[8:16], "little")
    count = estimate_cardinality(registers_of(value))
    hll = value if isinstance(value, bytearray) else bytearray(value)
    hll[8:16] = count.to_bytes(8, "little")
    keyspace.set(key, hll, keeps_deadline=True)
    return wrapped_int64(count)


@command(arity=-2, flags=WRITE | DENYOOM, group="hyperloglog",
         specs=(KeySpec("RW access insert", (1, 1, 1)), KeySpec("RO access", (2, -1, 1))))  # fmt: skip
def pfmerge(keyspace: Keyspace, argv: Argv) -> str:
    key = argv[1]
    registers, is_dense = _merged(keyspace, argv[1:])
    hll = bytearray(lookup_hll(keyspace, key) or EMPTY)
    if is_dense or not _raise_all(hll, registers):
        hll = to_dense(hll, registers)
    hll[15] |= OUT_OF_DATE
    keyspace.set(key, hll, keeps_deadline=True)
    keyspace.notify(STRING, b"pfadd", key)
    return OK


def index_and_rank(element: bytes) -> tuple[int, int]:
    """Hash an element; return its register index and its rank (trailing zeros + 1)."""
    hashed = murmur64a(element, _SEED)
    ranked = hashed >> _INDEX_BITS | _LAST_RANK_BIT
    return hashed & (REGISTERS - 1), (ranked & -ranked).bit_length()


def _raise_many(hll: bytearray, elements: list[bytes]) -> bool:
    """Add many elements to a dense HyperLogLog, unpacking it once; return whether it changed."""
    registers = bytearray(registers_of(hll))
    changed = False
    for element in elements:
        index, rank = index_and_rank(element)
        if registers[index] < rank:
            registers[index] = rank
            changed = True
    hll[:] = to_dense(hll, bytes(registers))
    return changed


def _merged(keyspace: Keyspace, keys: list[bytes]) -> tuple[bytes, bool]:
    """Return each register's maximum over `keys`, and whether any of the values is dense."""
    registers = bytes(REGISTERS)
    is_dense = False
    for key in keys:
        hll = lookup_hll(keyspace, key)
        if hll is not None:
            is_dense = is_dense or hll[4] == DENSE
            registers = register_maxima(registers, registers_of(hll))
    return registers, is_dense


def _raise_all(hll: bytearray, registers: bytes) -> bool:
    """Merge `registers` into a sparse HyperLogLog; return False if it must become dense."""
    writer = SparseWriter(hll)
    for index, value in enumerate(registers):
        if value and writer.raise_register(index, value) == FULL:
            return False
    return True


# Debugging commands

SELF_TEST_ELEMENTS: Final = 500
SELF_TEST_ERROR_MAX: Final = 0.05  # six standard errors


@command(
    arity=3, flags=WRITE | DENYOOM | ADMIN, group="hyperloglog", keys=(2, 2, 1), access="RW access"
)
def pfdebug(keyspace: Keyspace, argv: Argv) -> Reply:
    key = argv[2]
    hll = lookup_hll(keyspace, key)
    if hll is None:
        raise CommandError(b"ERR The specified key does not exist")
    subcommand = argv[1].upper()
    if subcommand == b"ENCODING":
        return "dense" if hll[4] == DENSE else "sparse"
    if subcommand == b"DECODE":
        if hll[4] == DENSE:
            raise CommandError(b"ERR HLL encoding is not sparse")
        return _runs(hll)
    if subcommand not in (b"GETREG", b"TODENSE"):
        raise CommandError(b"ERR Unknown PFDEBUG subcommand '%b'" % quoted(argv[1]))
    registers = registers_of(hll)
    converted = hll[4] != DENSE
    if converted:
        keyspace.set(key, to_dense(hll, registers), keeps_deadline=True)
    return list(registers) if subcommand == b"GETREG" else int(converted)


@command(arity=1, flags=ADMIN, group="hyperloglog")
def pfselftest(keyspace: Keyspace, argv: Argv) -> str:
    """Check that both encodings give equal registers, and an estimate within tolerance."""
    sparse = bytearray(EMPTY)
    dense = to_dense(sparse, registers_of(sparse))
    writer = SparseWriter(sparse)
    for number in range(SELF_TEST_ELEMENTS):
        index, rank = index_and_rank(b"%d" % number)
        writer.raise_register(index, rank)
        raise_dense(dense, index, rank)
    if registers_of(sparse) != registers_of(dense):
        raise CommandError(b"ERR TESTFAILED the sparse and the dense form differ")
    count = estimate_cardinality(registers_of(dense))
    if abs(count - SELF_TEST_ELEMENTS) > SELF_TEST_ELEMENTS * SELF_TEST_ERROR_MAX:
        raise CommandError(b"ERR TESTFAILED counted %d of %d" % (count, SELF_TEST_ELEMENTS))
    return OK


def _runs(hll: bytes | bytearray) -> bytes:
    words: list[bytes] = []
    at = HEADER_BYTES
    while at < len(hll):
        size, span, value = run_at(hll, at)
        if value:
            words.append(b"v:%d,%d" % (value, span))
        else:
            words.append(b"%b:%d" % (b"Z" if size == 2 else b"z", span))
        at += size
    return b" ".join(words)
