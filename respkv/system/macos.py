"""macOS, for development."""

import errno
import fcntl
import os
import resource
import time
from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.system.posix import Posix

_F_FULLFSYNC: Final = 51
_NOT_SUPPORTED: Final = (errno.ENOTSUP, errno.EINVAL, errno.ENOTTY)


class MacOs(Posix):
    """`System` says what each method is for."""

    def datasync(self, fd: int) -> None:
        """`fsync` leaves data in the disk's own cache here."""
        try:
            fcntl.fcntl(fd, _F_FULLFSYNC)
        except OSError as error:
            if error.errno not in _NOT_SUPPORTED:  # a sync that has failed is never tried again
                raise
            os.fsync(fd)

    def clock_ns(self) -> Callable[[], int]:
        """`time.monotonic` stands still here while the machine sleeps."""
        return partial(time.clock_gettime_ns, time.CLOCK_MONOTONIC)

    def resident_bytes(self) -> int:
        """The most that it has ever held."""
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
