"""Linux, the platform for production."""

import ctypes
import fcntl
import locale
import os
import re
import resource
import select
import signal
import socket
import struct
import subprocess
import sys
import time
import weakref
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any, Final

from respkv.base.system.cgroup import cgroup_memory_limits
from respkv.base.system.portable import NowaitRead
from respkv.base.system.posix import Posix

_libc: Final = ctypes.CDLL(None, use_errno=True)
_SYNC_FILE_RANGE_WRITE: Final = 2
_PR_SET_PDEATHSIG: Final = 1
_PR_SET_CHILD_SUBREAPER: Final = 36
_PR_SET_THP_DISABLE: Final = 41
_M_ARENA_MAX: Final = -8
_MADV_COLLAPSE: Final = 25  # since Linux 6.1
_HUGE_PAGE_KB: Final = 2_048
_HOLES_SHARE_MAX: Final = 32  # of a huge page, which fills them; Python's arenas have a few
_ANONYMOUS_MAPPING: Final = re.compile(
    rb"^(\w+)-\w+ rw-p 0+ 00:00 0 .*\nSize: +(\d+) kB\n(?:.*\n)*?Rss: +(\d+)", re.MULTILINE
)
_COPY_ON_WRITE: Final = (0x9123683E, 0x2FC12FC1, 0xCA451A4E)  # btrfs, ZFS, bcachefs
_SIOCOUTQ: Final = 0x5411
_SIOCOUTQNSD: Final = 0x894B
# Of struct tcp_info: state, last_data_recv, last_ack_recv and data_segs_out.
_TCP_INFO: Final = struct.Struct("B51xII96xI")
_LISTENER_INFO: Final = struct.Struct("24xI")  # its field unacked, which counts the listen queue
_TCP_ESTABLISHED: Final = 1
_TCP_CLOSE: Final = 7
_JIFFY_MS_MAX: Final = 10
_RWF_NOWAIT: Final = 8
_IOVEC: Final = struct.Struct("PN")


def _is_dense(address: int, size: int) -> bool:
    """Return whether nearly all of a range is resident."""
    pages = ctypes.create_string_buffer(size // resource.getpagesize())
    _libc.mincore(ctypes.c_void_p(address), ctypes.c_size_t(size), pages)  # a failure leaves zeros
    return pages.raw.count(0) <= len(pages) // _HOLES_SHARE_MAX


def _passes_flags() -> bool:
    """Return whether `os.preadv` takes flags. In a build for glibc 2.17, as conda's, it does not."""
    try:
        with suppress(OSError):
            os.preadv(-1, [], 0, _RWF_NOWAIT)
    except NotImplementedError:
        return False
    return True


def _libc_vector(view: memoryview) -> bytes:
    return _IOVEC.pack(ctypes.addressof(ctypes.c_char.from_buffer(view)), len(view))


def _libc_preadv(function: Any, fd: int, vector: bytes, offset: int, flags: int) -> int:
    count: int = function(fd, vector, 1, ctypes.c_int64(offset), flags)
    if count < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return count


class Linux(Posix):
    """Linux implementations; `System` documents the methods."""

    direct_flag = os.O_DIRECT
    has_sync_process = True
    times_closes = True
    _wants_huge_pages = True
    _group_limit = 0
    _schedstat = -1  # a descriptor
    _has_own_limit = False

    def poll_socket(self, fd: int) -> tuple[bool, bool]:
        poll = select.poll()
        poll.register(fd, select.POLLIN | select.POLLRDHUP)
        events = dict(poll.poll(0)).get(fd, 0)
        return events != 0, events & ~select.POLLIN != 0

    def runnable_ms(self) -> int:
        with suppress(OSError):  # the kernel may lack these statistics
            if self._schedstat < 0:
                self._schedstat = os.open("/proc/thread-self/schedstat", os.O_RDONLY)
            waited_ns = int(os.pread(self._schedstat, 128, 0).split()[1])
            return super().runnable_ms() + waited_ns // 1_000_000
        return super().runnable_ms()

    def allocate(self, fd: int, size: int) -> None:
        os.posix_fallocate(fd, 0, size)

    def datasync(self, fd: int) -> None:
        os.fdatasync(fd)

    def advise_random(self, fd: int) -> None:
        with suppress(OSError):
            os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_RANDOM)
            fcntl.fcntl(fd, fcntl.F_SETFL, os.O_NOATIME)

    def nowait_read(self) -> NowaitRead | None:
        if _passes_flags():
            return NowaitRead(os.preadv, lambda view: (view,), _RWF_NOWAIT)
        # The offset has 64 bits in glibc's first function, and in musl's second.
        function = getattr(_libc, "preadv64v2", None) or getattr(_libc, "preadv2", None)
        if function is None:
            return None
        function.restype = ctypes.c_ssize_t
        return NowaitRead(partial(_libc_preadv, function), _libc_vector, _RWF_NOWAIT)

    def start_reading(self, fd: int, size: int, offset: int) -> None:
        with suppress(OSError):
            os.posix_fadvise(fd, offset, size, os.POSIX_FADV_WILLNEED)

    def start_writeback(self, fd: int) -> None:
        _libc.sync_file_range(fd, ctypes.c_int64(0), ctypes.c_int64(0), _SYNC_FILE_RANGE_WRITE)

    def drop_page_cache(self, fd: int) -> None:
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)

    def unsent_bytes(self, fd: int, or_unacknowledged: bool = False) -> int:
        request = _SIOCOUTQ if or_unacknowledged else _SIOCOUTQNSD
        try:
            return int.from_bytes(fcntl.ioctl(fd, request, bytes(4)), sys.byteorder)
        except OSError, ValueError:  # it is closed, or a Unix socket
            return 0

    def waited_before_close(self, connected: socket.socket) -> bool | None:
        try:
            info = connected.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
            state, data_ms, ack_ms, sent = _TCP_INFO.unpack(info)
        except OSError, struct.error:  # a sandbox may report fewer fields
            return False
        if state == _TCP_CLOSE and not sent:  # a reset that no reply has caused carries no time
            return None
        return bool(state != _TCP_ESTABLISHED and data_ms - ack_ms > _JIFFY_MS_MAX)

    def queued_connections(self, listener: socket.socket) -> int:
        try:
            info = listener.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _LISTENER_INFO.size)
            return int(_LISTENER_INFO.unpack(info)[0])
        except OSError, struct.error:
            return 0

    def may_map(self, path: str) -> bool:
        status = ctypes.create_string_buffer(512)  # struct statfs begins with the type
        if _libc.statfs(os.fsencode(path), status):
            return False
        return int.from_bytes(status.raw[:4], sys.byteorder) not in _COPY_ON_WRITE

    def start_child(self, command: list[str], **options: Any) -> subprocess.Popen[bytes]:
        # The kernel sends SIGKILL when our end of this pipe closes. `exit_with_parent` would miss
        # a child that stalls while Python starts, and `preexec_fn` would need a slow fork.
        theirs, ours = os.pipe()
        options["pass_fds"] = [*options.get("pass_fds", ()), theirs]
        try:
            child = subprocess.Popen(command, **options)
        except BaseException:
            os.close(ours)
            raise
        else:
            weakref.finalize(child, os.close, ours)
            with suppress(OSError):  # a sandbox may refuse it
                fcntl.fcntl(theirs, fcntl.F_SETOWN, child.pid)
                fcntl.fcntl(theirs, fcntl.F_SETSIG, signal.SIGKILL)
                fcntl.fcntl(theirs, fcntl.F_SETFL, os.O_ASYNC)
            return child
        finally:
            os.close(theirs)

    def exit_with_parent(self) -> None:
        _libc.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)

    def adopt_orphans(self) -> None:
        _libc.prctl(_PR_SET_CHILD_SUBREAPER, *map(ctypes.c_ulong, (1, 0, 0, 0)))

    def children(self) -> list[int]:
        found = []
        for name in filter(str.isdigit, os.listdir("/proc")):
            with suppress(OSError), open(f"/proc/{name}/stat", "rb") as file:
                if file.read().rpartition(b")")[2].split()[1:2] == [b"%d" % os.getpid()]:
                    found.append(int(name))
        return found

    def volunteer_for_oom_kill(self) -> None:
        with suppress(OSError), open("/proc/self/oom_score_adj", "wb") as file:
            file.write(b"1000")

    def thread_cpu_seconds(self) -> tuple[float, float] | None:
        usage = resource.getrusage(resource.RUSAGE_THREAD)
        return usage.ru_utime, usage.ru_stime

    def use_ascii_letters(self) -> None:
        if locale.getencoding() != "UTF-8":
            locale.setlocale(locale.LC_CTYPE, "C.UTF-8")

    def clock_ns(self) -> Callable[[], int]:
        return partial(time.clock_gettime_ns, time.CLOCK_BOOTTIME)

    def boot_id(self) -> bytes:
        try:
            with open("/proc/sys/kernel/random/boot_id", "rb") as file:
                return file.read(64).strip()
        except OSError:
            return b""

    def group_memory_limit(self) -> int:
        with suppress(OSError):  # a lack of descriptors or of memory does not lift the limit
            limits = [each for each in cgroup_memory_limits() if 0 < each < self.memory_bytes()]
            own = cgroup_memory_limits(with_ancestors=False) if limits else []
            self._group_limit = min(limits, default=0)
            self._has_own_limit = any(each in limits for each in own)
        return self._group_limit

    def has_own_memory_limit(self) -> bool:
        return self._has_own_limit

    def share_heap(self) -> None:
        # glibc has up to eight arenas a core, and each keeps its threads' largest freed buffers.
        if hasattr(_libc, "mallopt"):
            _libc.mallopt(_M_ARENA_MAX, 1)

    def trim_heap(self) -> None:
        # By itself, glibc returns only what is free at the end of the heap.
        if hasattr(_libc, "malloc_trim"):
            _libc.malloc_trim(ctypes.c_size_t(0))

    def disable_huge_pages(self) -> None:
        self._wants_huge_pages = False
        arguments = map(ctypes.c_ulong, (1, 0, 0, 0))  # the kernel checks the unused ones
        if _libc.prctl(_PR_SET_THP_DISABLE, *arguments):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))

    def use_huge_pages(self) -> Iterator[float]:
        if not self._wants_huge_pages:
            return
        with suppress(OSError):
            with open("/sys/kernel/mm/transparent_hugepage/enabled") as setting:
                if "[never]" in setting.read():  # MADV_COLLAPSE would disregard it
                    return
            with open("/proc/self/smaps", "rb", buffering=0) as file:
                mappings = _ANONYMOUS_MAPPING.findall(file.read())
            madvise, page = _libc.madvise, _HUGE_PAGE_KB << 10
            for start, size_kb, resident_kb in mappings:
                if int(resident_kb) >= _HUGE_PAGE_KB:
                    first = -(-int(start, 16) // page) * page
                    for at in range(first, int(start, 16) + (int(size_kb) << 10) - page + 1, page):
                        if _is_dense(at, page):  # only now, as the heap may have been trimmed
                            began = time.monotonic()
                            madvise(ctypes.c_void_p(at), ctypes.c_size_t(page), _MADV_COLLAPSE)
                            yield time.monotonic() - began

    def current_resident_bytes(self) -> int:
        return self.resident_bytes()

    def resident_bytes(self) -> int:
        fd = os.open("/proc/self/statm", os.O_RDONLY)  # `open` takes four more system calls
        try:
            return int(os.read(fd, 256).split()[1]) * resource.getpagesize()
        finally:
            os.close(fd)
