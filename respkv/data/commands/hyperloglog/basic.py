"""PFADD, PFCOUNT, PFMERGE, PFDEBUG and PFSELFTEST; `encoding.py` has the string format."""

from typing import Final

from respkv.base.errors import CommandError, quoted
from respkv.data.commands.arguments import wrapped_int64
from respkv.data.commands.common.import_guard import is_read_only
from respkv.data.commands.hyperloglog.dense import (
    dense_bytes,
    dense_frequencies,
    dense_maxima,
    dense_registers,
)
from respkv.data.commands.hyperloglog.encoding import (
    DENSE,
    EMPTY,
    OUT_OF_DATE,
    lookup_hll,
    raise_dense,
    registers_of,
    to_dense,
    with_dense_body,
)
from respkv.data.commands.hyperloglog.estimator import estimate_cardinality, frequencies_of
from respkv.data.commands.hyperloglog.murmur import index_and_rank
from respkv.data.commands.hyperloglog.sparse import (
    FULL,
    HEADER_BYTES,
    REGISTERS,
    SparseWriter,
    add_sparse,
    merge_sparse,
    run_at,
)
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.sizes.rules import LITTLE, UNPREDICTABLE
from respkv.data.commands.table import ADMIN, DENYOOM, FAST, READONLY, WRITE, Argv, command
from respkv.data.keyspace.event_classes import STRING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import OK, Reply

_IS_SET: Final = b"\0" + b"\1" * 255


@command(arity=-2, flags=WRITE | DENYOOM | FAST, group="hyperloglog", keys=(1, 1, 1),
         access="RW insert", size=LITTLE)  # fmt: skip
def pfadd(keyspace: Keyspace, argv: Argv) -> int:
    key = argv[1]
    value = lookup_hll(keyspace, key)
    if value is None:
        hll, changed = bytearray(EMPTY), True
    elif isinstance(value, bytearray) and value[4] == DENSE:
        hll, changed = value, False  # safe in place: a dense value cannot be corrupt
    else:
        hll, changed = bytearray(value), False
    elements = argv[2:]
    if hll[4] != DENSE:
        taken, raised = add_sparse(hll, elements)
        changed = changed or raised
        if taken < len(elements):
            hll, elements = to_dense(hll, registers_of(hll)), elements[taken:]
    if hll[4] == DENSE:
        changed = _add_dense(hll, elements) or changed
    if changed:
        hll[15] |= OUT_OF_DATE
        keyspace.set(key, hll, keeps_deadline=True)
        keyspace.notify(STRING, b"pfadd", key)
    return int(changed)


@command(arity=-2, flags=READONLY | WRITE, group="hyperloglog", keys=(1, -1, 1), access="RW access",
         size=LITTLE)  # fmt: skip
def pfcount(keyspace: Keyspace, argv: Argv) -> int:
    """Estimate the cardinality. For a single key, the result is cached in the value's header."""
    key = argv[1]
    value = lookup_hll(keyspace, key)
    if len(argv) > 2:
        return wrapped_int64(_estimate(_merged(keyspace, argv[1:])))
    if value is None:
        return 0
    if not value[15] & OUT_OF_DATE:
        return int.from_bytes(value[8:16], "little")
    count = _estimate(dense_registers(value) if value[4] == DENSE else registers_of(value))
    if is_read_only(keyspace):
        return wrapped_int64(count)
    hll = value if isinstance(value, bytearray) else bytearray(value)
    hll[8:16] = count.to_bytes(8, "little")
    keyspace.set(key, hll, keeps_deadline=True)
    keyspace.record_change(b"pfcount", key)
    return wrapped_int64(count)


@command(arity=-2, flags=WRITE | DENYOOM, group="hyperloglog",
         specs=(KeySpec("RW access insert", (1, 1, 1)), KeySpec("RO access", (2, -1, 1))),
         size=LITTLE)  # fmt: skip
def pfmerge(keyspace: Keyspace, argv: Argv) -> str:
    key = argv[1]
    registers = _merged(keyspace, argv[1:])
    hll = bytearray(lookup_hll(keyspace, key) or EMPTY)
    if isinstance(registers, int):
        hll = with_dense_body(hll, dense_bytes(registers))
    elif not _raise_all(hll, registers):
        hll = to_dense(hll, registers)
    hll[15] |= OUT_OF_DATE
    keyspace.set(key, hll, keeps_deadline=True)
    keyspace.notify(STRING, b"pfadd", key)
    return OK


def _add_dense(hll: bytearray, elements: list[bytes]) -> bool:
    """Add elements to a dense HyperLogLog; return whether it changed."""
    changed = False
    for element in elements:
        index, rank = index_and_rank(element)
        changed = raise_dense(hll, index, rank) or changed
    return changed


def _merged(keyspace: Keyspace, keys: list[bytes]) -> int | bytes:
    """Return each register's maximum over `keys`: in dense form if a value is, else a byte each."""
    dense: int | None = None
    sparse = bytearray(REGISTERS)
    has_sparse = False
    for key in keys:
        hll = lookup_hll(keyspace, key, is_source=True)
        if hll is None:
            continue
        if hll[4] == DENSE:
            others = dense_registers(hll)
            dense = others if dense is None else dense_maxima(dense, others)
        else:
            merge_sparse(bytes(hll), sparse)
            has_sparse = True
    if dense is None:
        return bytes(sparse)
    if has_sparse:
        return dense_maxima(dense, dense_registers(to_dense(EMPTY, bytes(sparse))))
    return dense


def _estimate(registers: int | bytes) -> int:
    if isinstance(registers, int):
        return estimate_cardinality(dense_frequencies(registers))
    return estimate_cardinality(frequencies_of(registers))


def _raise_all(hll: bytearray, registers: bytes) -> bool:
    """Merge `registers` into a sparse HyperLogLog; return False if it must become dense."""
    writer = SparseWriter(hll)
    is_set = registers.translate(_IS_SET)
    index = is_set.find(1)
    while index >= 0:
        if writer.raise_register(index, registers[index]) == FULL:
            return False
        index = is_set.find(1, index + 1)
    return True


# Debugging commands

SELF_TEST_ELEMENTS: Final = 500
SELF_TEST_ERROR_MAX: Final = 0.05  # six standard errors


@command(arity=3, flags=WRITE | DENYOOM | ADMIN, group="hyperloglog", keys=(2, 2, 1),
         access="RW access", size=UNPREDICTABLE)  # fmt: skip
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
        return _runs(bytearray(hll))
    if subcommand not in (b"GETREG", b"TODENSE"):
        raise CommandError(b"ERR Unknown PFDEBUG subcommand '%b'" % quoted(argv[1]))
    registers = registers_of(hll)
    converted = hll[4] != DENSE
    if converted:
        keyspace.set(key, to_dense(hll, registers), keeps_deadline=True)
        keyspace.record_change(b"pfdebug", key)
    return list(registers) if subcommand == b"GETREG" else int(converted)


@command(arity=1, flags=ADMIN, group="hyperloglog", size=LITTLE)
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
    count = _estimate(dense_registers(dense))
    if abs(count - SELF_TEST_ELEMENTS) > SELF_TEST_ELEMENTS * SELF_TEST_ERROR_MAX:
        raise CommandError(b"ERR TESTFAILED counted %d of %d" % (count, SELF_TEST_ELEMENTS))
    return OK


def _runs(hll: bytearray) -> bytes:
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
