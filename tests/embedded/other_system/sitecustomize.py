"""Imitates the system in LIKE_SYSTEM by removing what it lacks from Python; put on PYTHONPATH."""

import os
import signal
import socket
import sys
import time

import respkv.base.system
from respkv.base.system.macos import MacOs
from respkv.base.system.portable import System
from respkv.base.system.posix import Posix

NOT_ON_MACOS = {
    os: "O_DIRECT fdatasync posix_fallocate posix_fadvise",
    socket: "TCP_KEEPIDLE TCP_USER_TIMEOUT SOCK_SEQPACKET",
    time: "CLOCK_BOOTTIME",
}
ALSO_NOT_ON_WINDOWS = {
    os: "fork register_at_fork pread preadv pwrite nice setsid sysconf fchmod O_CLOEXEC",
    signal: "SIGHUP SIGPROF SIGSTOP SIGCHLD setitimer",
    socket: "send_fds",
    time: "clock_gettime_ns",
}


class LikeWindows(System):
    """Borrows two POSIX implementations, as the Windows calls are unavailable here."""

    try_lock = Posix.try_lock
    is_alive = Posix.is_alive


def remove(lacking):
    for module, names in lacking.items():
        for name in names.split():
            delattr(module, name)


remove(NOT_ON_MACOS)
respkv.base.system.system = MacOs()
if os.environ["LIKE_SYSTEM"] == "windows":
    import asyncio  # noqa: F401 - on Linux, importing these needs the removed names
    import concurrent.futures.thread  # noqa: F401

    remove(ALSO_NOT_ON_WINDOWS)
    sys.modules.update(uvloop=None, resource=None, fcntl=None)
    respkv.base.system.system = LikeWindows()
