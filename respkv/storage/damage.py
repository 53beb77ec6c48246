"""The error of a read that meets damaged data."""

import errno

from respkv.log.damage import LogDamaged


class RecordDamaged(OSError):
    """A record cannot be read. Like any OSError it concerns this machine, and not the request."""

    def __init__(self, damage: LogDamaged) -> None:
        super().__init__(errno.EIO, str(damage))
        self.damage = damage
