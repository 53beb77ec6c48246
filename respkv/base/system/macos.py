"""macOS, for development."""

import errno
import fcntl
import os
import resource
import time
from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.system.posix import Posix

_F_FULLFSYNC: Final = 51
_NOT_SUPPORTED: Final = (errno.ENOTSUP, errno.EINVAL, errno.ENOTTY)


class MacOs(Posix):
    """macOS implementations; `System` documents the methods."""

    def datasync(self, fd: int) -> None:
        """Use F_FULLFSYNC: on macOS `fsync` does not flush the drive's write cache."""
        try:
            fcntl.fcntl(fd, _F_FULLFSYNC)
        except OSError as error:
            if error.errno not in _NOT_SUPPORTED:  # a failed sync must never be retried
                raise
            os.fsync(fd)

    def clock_ns(self) -> Callable[[], int]:
        """Use CLOCK_MONOTONIC: on macOS `time.monotonic` stops while the machine sleeps."""
        return partial(time.clock_gettime_ns, time.CLOCK_MONOTONIC)

    def resident_bytes(self) -> int:
        """Return the peak RSS, as an approximation of the current one."""
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
