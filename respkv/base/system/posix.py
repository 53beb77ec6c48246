"""POSIX implementations shared by Linux, macOS and other Unix systems."""

import contextlib
import errno
import faulthandler
import fcntl
import os
import resource
import signal
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING

from respkv.base.system.portable import UNKNOWN_FREE_BYTES, System

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop


class Posix(System):
    """POSIX implementations; `System` documents the methods."""

    has_unix_sockets = True
    sockets_are_files = True
    sighup = signal.SIGHUP

    def read_at(self, fd: int, size: int, offset: int) -> bytes:
        return os.pread(fd, size, offset)

    write_at = staticmethod(os.pwrite)  # without a wrapper: each turn calls it

    def sync_file(self, path: str) -> None:
        with open(path, "rb") as file:
            try:
                os.fsync(file.fileno())
            except OSError as error:
                if error.errno not in (errno.EINVAL, errno.EROFS):  # a read-only file system
                    raise

    def sync_directory(self, directory: str) -> None:
        fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)

    def free_bytes(self, directory: str) -> int:
        status = os.statvfs(directory)
        return status.f_bavail * status.f_frsize if status.f_blocks else UNKNOWN_FREE_BYTES

    def try_lock(self, fd: int) -> bool:
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        return True

    def inherited(self, fd: int) -> list[int]:
        return [fd] if fd >= 0 else []

    def files_max(self) -> int:
        soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        return sys.maxsize if soft == resource.RLIM_INFINITY else soft

    def allow_files(self, count: int) -> None:
        _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        for limits in ((count, hard), (count, count), (hard, hard)):  # root may raise both
            if self.files_max() < count:
                with contextlib.suppress(OSError, ValueError):
                    resource.setrlimit(resource.RLIMIT_NOFILE, limits)

    def is_alive(self, process_id: int) -> bool:
        try:
            os.kill(process_id, 0)
        except OSError as error:  # the process may belong to another user
            return not isinstance(error, ProcessLookupError)
        return True

    def has_parent(self, process_id: int) -> bool:
        return os.getppid() == process_id

    def lower_priority(self, niceness: int) -> None:
        os.nice(niceness)

    def daemonize(self) -> None:
        if os.fork():
            os._exit(0)
        os.setsid()
        with open(os.devnull, "r+b") as nothing:
            for descriptor in range(3):
                os.dup2(nothing.fileno(), descriptor)

    def set_cpu_watchdog(self, cpu_seconds: float) -> None:
        faulthandler.register(signal.SIGPROF, chain=True)
        signal.setitimer(signal.ITIMER_PROF, cpu_seconds)

    def on_signal(self, loop: AbstractEventLoop, number: int, call: Callable[[], None]) -> None:
        loop.add_signal_handler(number, call)

    def cpu_seconds(self) -> tuple[float, ...]:
        own = resource.getrusage(resource.RUSAGE_SELF)
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        return own.ru_utime, own.ru_stime, children.ru_utime, children.ru_stime

    def memory_bytes(self) -> int:
        return os.sysconf("SC_PHYS_PAGES") * resource.getpagesize()
