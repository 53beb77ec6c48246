"""Which of the 16384 slots a key belongs to (the rule of Redis Cluster's specification)."""

from binascii import crc_hqx
from typing import Final

SLOTS: Final = 16384
_OPEN: Final = 0x7B  # "{"; a number is found faster than a text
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
