"""Maps keys to the 16384 hash slots, by the rule of the Redis Cluster specification."""

from binascii import crc_hqx
from typing import Final

SLOTS: Final = 16384
_OPEN: Final = 0x7B  # "{"; searching for an int is faster than for bytes
_CLOSE: Final = 0x7D
_crc16: Final = crc_hqx  # compiled code would look it up for each key


def slot_of(key: bytes) -> int:
    """Return the slot: CRC16 (XMODEM) of the key, or of its hash tag, modulo 16384.

    The tag is the text between the first `{` and the first `}` after it, unless it is empty. Keys
    with the same tag have the same slot.
    """
    if _OPEN in key:
        start = key.find(_OPEN) + 1
        end = key.find(_CLOSE, start)
        if end > start:
            key = key[start:end]
    return _crc16(key, 0) & 16383
