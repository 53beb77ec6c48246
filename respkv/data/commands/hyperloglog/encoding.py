"""Redis' HyperLogLog string format: header, dense and sparse encodings, and register updates.

header  "HYLL", encoding u8 (0 dense, 1 sparse), 3 unused bytes, cached count u64 little endian,
        whose highest bit marks the cache as stale
dense   16,384 registers of 6 bits, least significant bits first
sparse  runs: 00llllll          l+1 registers with value 0
              01llllll llllllll l+1 registers with value 0, up to all 16,384
              1vvvvvll          l+1 registers with value v+1
"""

from binascii import a2b_base64, b2a_base64
from typing import Final

from respkv.base.errors import NotHyperLogLog
from respkv.data.commands.arguments import lookup_string
from respkv.data.commands.hyperloglog.sparse import HEADER_BYTES, REGISTERS, merge_sparse
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.strings.long_string import LongString

DENSE_BYTES: Final = HEADER_BYTES + REGISTERS * 6 // 8
DENSE: Final = 0
SPARSE: Final = 1
EMPTY: Final = b"HYLL\x01" + bytes(11) + b"\x7f\xff"
_DENSE_HEAD: Final = b"HYLL%c" % DENSE
_SPARSE_HEAD: Final = b"HYLL%c" % SPARSE
OUT_OF_DATE: Final = 0x80  # in the last byte of the cached count


def lookup_hll(keyspace: Keyspace, key: bytes, is_source: bool = False) -> bytes | bytearray | None:
    """Return the HyperLogLog at `key`, or None if the key does not exist. See `lookup_string`.

    Raises:
        CommandError: the key holds another type, or a string that is not a HyperLogLog.
    """
    value = lookup_string(keyspace, key, is_source)
    if value is None:
        return None
    head, size = value[:5], len(value)
    is_dense = size == DENSE_BYTES and head == _DENSE_HEAD
    if not (is_dense or (size >= HEADER_BYTES and head == _SPARSE_HEAD)):
        raise NotHyperLogLog
    return bytes(value) if isinstance(value, LongString) else value


def registers_of(hll: bytes | bytearray) -> bytes:
    """Decode the registers of either encoding, one byte each.

    Raises:
        CorruptedHyperLogLog: the sparse runs do not cover exactly all registers.
    """
    if hll[4] == DENSE:
        return _unpack(bytes(hll[HEADER_BYTES:]))
    registers = bytearray(REGISTERS)
    merge_sparse(bytes(hll), registers)
    return bytes(registers)


def to_dense(hll: bytes | bytearray, registers: bytes) -> bytearray:
    """Return the dense encoding of these registers, with the header of `hll`."""
    return with_dense_body(hll, _pack(registers))


def with_dense_body(hll: bytes | bytearray, body: bytes) -> bytearray:
    """Return the dense encoding of registers that are already packed, with the header of `hll`."""
    dense = bytearray(hll[:HEADER_BYTES])
    dense[4] = DENSE
    dense += body
    return dense


def raise_dense(hll: bytearray, index: int, value: int) -> bool:
    """Raise a register in the dense encoding to `value`; return whether it was lower."""
    at = HEADER_BYTES + (index * 6 >> 3)
    shift = index * 6 & 7
    has_two = shift > 2  # the register continues in the next byte
    pair = hll[at] | hll[at + 1] << 8 if has_two else hll[at]
    if (pair >> shift & 0x3F) >= value:
        return False
    pair = pair & ~(0x3F << shift) | value << shift
    hll[at] = pair & 0xFF
    if has_two:
        hll[at + 1] = pair >> 8
    return True


# Base64 also puts four groups of six bits in three bytes, but from the most significant bit on.
# Reversing both sides gives the dense encoding's order.
_DIGITS: Final = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
_TO_DIGITS: Final = bytes.maketrans(bytes(range(64)), _DIGITS)
_FROM_DIGITS: Final = bytes.maketrans(_DIGITS, bytes(range(64)))


def _unpack(packed: bytes) -> bytes:
    return b2a_base64(packed[::-1], newline=False).translate(_FROM_DIGITS)[::-1]


def _pack(registers: bytes) -> bytes:
    return a2b_base64(registers[::-1].translate(_TO_DIGITS))[::-1]
