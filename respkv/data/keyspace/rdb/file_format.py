"""The frame of an RDB file: a header, records that each begin with an opcode or a type, a checksum."""

from typing import Final

from respkv.data.keyspace.rdb.versions import is_valkey

HEADER_BYTES: Final = 9
CHECKSUM_BYTES: Final = 8  # all zero if the server computed none
CHECKSUM_VERSION: Final = 5  # older files have none

FLASH_LRU: Final = 107  # in Redis Enterprise: a number, about the use of the next key
SLOT_NUMBER: Final = 121  # in Redis Enterprise: a slot's number
HASH_TEMPLATE: Final = 242  # in Redis
KEY_METADATA: Final = 243  # in Redis: what modules have attached to the next key
SLOT_IMPORT: Final = 243  # in Valkey: an unfinished slot migration
SLOT_SIZES: Final = 244
FUNCTION: Final = 245
FUNCTION_BEFORE_RELEASE: Final = 246  # only release candidates of Redis 7.0 wrote it
MODULE_STATE: Final = 247
IDLE: Final = 248
FREQUENCY: Final = 249
AUXILIARY: Final = 250
DATABASE_SIZES: Final = 251
DEADLINE_MS: Final = 252
DEADLINE_SECONDS: Final = 253
SELECT: Final = 254
END: Final = 255

# An auxiliary field, which other servers ignore: a count, and that many arguments of FT.CREATE
INDEX_FIELD: Final = b"respkv-index"


def header_of(version: int) -> bytes:
    """Return the first bytes of a file."""
    return b"VALKEY%03d" % version if is_valkey(version) else b"REDIS%04d" % version


def version_in(header: bytes) -> int | None:
    """Return the version that a file's first bytes name; None if it is not an RDB file."""
    digits = header[6 if header.startswith(b"VALKEY") else 5 : HEADER_BYTES]
    if (
        len(header) >= HEADER_BYTES
        and digits.isdigit()
        and header.startswith((b"REDIS", b"VALKEY"))
    ):
        return int(digits)
    return None
