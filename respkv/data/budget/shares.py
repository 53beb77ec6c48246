"""How a memory limit is divided. A share is a divisor: 8 stands for an eighth."""

from typing import Final

from respkv.base.config import Config

MIB: Final = 1 << 20
SERVER_BYTES: Final = 58 * MIB  # of an empty server, with its fsync process and a probe
HTTP_BYTES: Final = 50 * MIB
USABLE_BYTES_MIN: Final = 12 * MIB
SPARE_SHARE: Final = 8  # of the limit: for buffers, checkpoints and fragmentation
CACHE_SHARE: Final = 3  # of the usable memory, by default
MACHINE_SHARE: Final = 8  # of the machine's memory: the default cache without a limit
MACHINE_CACHE_BYTES_MAX: Final = 1024 * MIB
CACHE_SHARE_MIN: Final = 32  # of the usable memory, which the index may not take
BUFFER_SHARE: Final = 16  # of the usable memory, for each queue
TRACKING_SHARE: Final = 3  # of what the index leaves
PARSED_SHARE: Final = 64  # of the usable memory: so much JSON text may always stay parsed
UPDATES_SHARE: Final = 16  # the last part of the index's memory is kept for existing keys
COMMAND_SHARE_MIN: Final = 32  # of the limit, that a command may always take
GAP_SHARE: Final = 64  # of the limit
CLIENTS_SHARE: Final = 4  # of the limit: the default of `maxmemory-clients`
SCRATCH_SHARE: Final = 20  # of the limit; a build stops a little more than this below it


def lower_limit(first_bytes: int, second_bytes: int) -> int:
    """Return the lower of two limits, where 0 is none."""
    return min(first_bytes, second_bytes) or max(first_bytes, second_bytes)


def usable_bytes(config: Config, limit_bytes: int) -> int:
    """Return the memory for one node's cache and index; negative if the limit is too low."""
    share: int = limit_bytes // max(config["processes"], 1)
    return share - share // SPARE_SHARE - SERVER_BYTES - HTTP_BYTES * bool(config["http-port"])


def least_limit_bytes(config: Config) -> int:
    """Return the lowest limit that needs no warning, in whole MiB."""
    needed = USABLE_BYTES_MIN - usable_bytes(config, 0)
    nodes: int = max(config["processes"], 1)
    return (needed * SPARE_SHARE // (SPARE_SHARE - 1) // MIB + 1) * MIB * nodes
