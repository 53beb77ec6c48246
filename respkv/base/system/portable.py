"""The operating system interface, with portable default implementations."""

import locale
import os
import signal
import socket
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop

SELECTED_FILES_MAX: Final = 500  # `select` accepts 512 descriptors on Windows
UNKNOWN_FREE_BYTES: Final = 1 << 50  # of a file system that reports no size, such as ramfs

CACHED_READ_SECONDS: Final = 0.000_05
CACHED_BYTES_PER_SECOND: Final = 500e6
SLOW_READ_SHARE: Final = 20  # timed reads wait for the device for about 1/20 of the time
SLOW_READS_APART: Final = 32  # a single slow read may only have been preempted


class NowaitRead(NamedTuple):
    """`preadv(fd, vector_of(buffer), offset, flag)` reads only what the page cache has."""

    preadv: Callable[[int, Any, int, int], int]
    vector_of: Callable[[memoryview], object]  # the caller keeps the buffer, which is not empty
    flag: int


class System(ABC):
    """Portable defaults, which each platform overrides where it has something better."""

    direct_flag = 0  # O_DIRECT, to bypass the page cache; 0: not available
    has_sync_process = False  # needs `fork`, and descriptor passing over packet sockets
    has_unix_sockets = False
    times_closes = False  # `waited_before_close` works
    sockets_are_files = False  # `os.write` accepts socket descriptors
    sighup = 0  # the signal number of SIGHUP; 0: not available
    _slow_reads_until = 0.0
    _reads_since_slow = SLOW_READS_APART

    # --- sockets -----------------------------------------------------------------------------

    def runnable_ms(self) -> int:
        """Return for how long the main thread has run or, if that is known, waited for a CPU."""
        return time.thread_time_ns() // 1_000_000

    def poll_socket(self, fd: int) -> tuple[bool, bool]:
        """Return whether a socket is readable, and whether its peer is known to have closed.

        This implementation sees a close only once the input before it has been read.
        """
        connected = socket.socket(fileno=fd)
        try:
            connected.setblocking(False)
            return True, not connected.recv(1, socket.MSG_PEEK)
        except BlockingIOError:
            return False, False
        except OSError:
            return True, True
        finally:
            connected.detach()

    # --- files -------------------------------------------------------------------------------

    def open(self, path: str, flags: int) -> int:
        """Open a binary file that may be renamed or removed while open; new files get mode 0600."""
        return os.open(path, flags, 0o600)

    def read_at(self, fd: int, size: int, offset: int) -> bytes:
        """Return up to `size` bytes. One thread at a time may read or write a descriptor."""
        os.lseek(fd, offset, os.SEEK_SET)
        return os.read(fd, size)

    def write_at(self, fd: int, data: bytes | memoryview, offset: int, /) -> int:
        """Write some or all of `data`; return the number of bytes written."""
        os.lseek(fd, offset, os.SEEK_SET)
        return os.write(fd, data)

    def allocate(self, fd: int, size: int) -> None:
        """Preallocate `size` zero bytes in an empty file."""
        zeros = memoryview(bytes(1 << 20))
        done = 0
        while done < size:
            done += self.write_at(fd, zeros[: size - done], done)

    def datasync(self, fd: int) -> None:
        """Make a file's data durable, with the metadata needed to read it."""
        os.fsync(fd)

    def sync_file(self, path: str) -> None:
        """Make a file durable that this process has not opened. Windows needs write access for it."""
        if os.access(path, os.W_OK):
            with open(path, "rb+") as file:
                os.fsync(file.fileno())

    def sync_directory(self, directory: str) -> None:
        """Make creations, renames and removals durable, where a directory can be opened."""

    def nowait_read(self) -> NowaitRead | None:
        """Return a read that never waits for the device, if any. A file system may refuse it."""
        return None

    def read_cached(self, fd: int, size: int, offset: int) -> bytes | None:
        """Return these bytes, or None if reading them would wait for the device.

        This is for a system without `nowait_read`, and times the read. After slow ones, all count as
        slow for a while.
        """
        began = time.perf_counter()
        if began < self._slow_reads_until:
            return None
        data = self.read_at(fd, size, offset)
        seconds = time.perf_counter() - began
        self._reads_since_slow += 1
        if seconds > CACHED_READ_SECONDS + size / CACHED_BYTES_PER_SECOND:
            if self._reads_since_slow < SLOW_READS_APART:
                self._slow_reads_until = began + seconds + min(seconds, 1) * SLOW_READ_SHARE
            self._reads_since_slow = 0
        return data

    def advise_random(self, fd: int) -> None:
        """Turn readahead and access times off for a descriptor; the system may ignore this."""

    def start_reading(self, fd: int, size: int, offset: int) -> None:
        """Begin to bring these bytes into the page cache; the system may ignore this."""

    def start_writeback(self, fd: int) -> None:
        """Begin to write a file's dirty pages; errors are left to a sync. May do nothing."""

    def drop_page_cache(self, fd: int) -> None:
        """Drop a file's pages from the page cache; the system may ignore this."""

    def free_bytes(self, directory: str) -> int:
        """Return the free disk space in bytes, or `UNKNOWN_FREE_BYTES`."""
        import shutil  # slow to import

        usage = shutil.disk_usage(directory)
        return usage.free if usage.total else UNKNOWN_FREE_BYTES

    def may_map(self, path: str) -> bool:
        """Return whether writes to a file's mapped pages never allocate disk space."""
        return False

    @abstractmethod
    def try_lock(self, fd: int) -> bool:
        """Lock a file until it is closed; return False if it is already locked."""

    def inherited(self, fd: int) -> list[int]:
        """Return the `pass_fds` that let a child process inherit a descriptor, if supported."""
        return []

    def unsent_bytes(self, fd: int, or_unacknowledged: bool = False) -> int:
        """Return how much output the kernel has yet to send on a TCP socket; 0 if unknown."""
        return 0

    def waited_before_close(self, connected: socket.socket) -> bool | None:
        """Return whether a TCP peer has closed some time after its last bytes; None after a reset.

        A client that wants no reply, or that half-closes, does so right after its last bytes.
        """
        return False

    def queued_connections(self, listener: socket.socket) -> int:
        """Return how many connections wait in a TCP listen queue, or 0 if that is unknown."""
        return 0

    def files_max(self) -> int:
        """Return how many files and sockets this process may have open."""
        return SELECTED_FILES_MAX

    def open_files(self) -> int | None:
        """Return how many files and sockets this process has open, or None if that is unknown."""
        try:
            return len(os.listdir("/dev/fd")) - 1
        except OSError:
            return None

    def allow_files(self, count: int) -> None:
        """Raise `files_max` to `count`, or as far as permitted."""

    # --- processes ---------------------------------------------------------------------------

    @abstractmethod
    def is_alive(self, process_id: int) -> bool:
        """Return whether a process exists."""

    def has_parent(self, process_id: int) -> bool:
        """Return whether this process's parent, `process_id`, is still running."""
        return self.is_alive(process_id)

    def start_child(self, command: list[str], **options: Any) -> subprocess.Popen[bytes]:
        """Like `Popen`. If supported, the child is killed when this process exits."""
        return subprocess.Popen(command, **options)

    def exit_with_parent(self) -> None:
        """Have this process killed when its parent exits, if supported."""

    def adopt_orphans(self) -> None:
        """Become the parent of each descendant whose own parent exits, if supported."""

    def children(self) -> list[int]:
        """Return the process ids of this process's children; empty: unknown."""
        return []

    def lower_priority(self, niceness: int) -> None:
        """Lower this process's scheduling priority."""

    def volunteer_for_oom_kill(self) -> None:
        """Have the system kill this process before others when memory runs out."""

    def daemonize(self) -> None:
        """Daemonize: continue in the background, detached from the terminal."""
        raise OSError("daemonize: this system has no fork; start respkv as a service")

    def set_cpu_watchdog(self, cpu_seconds: float) -> None:
        """Arm or reset a watchdog that dumps the stack and exits after this much CPU time."""

    def use_ascii_letters(self) -> None:
        """Set a locale in which Lua's %a and upper match only ASCII letters, as in Redis."""
        locale.setlocale(locale.LC_CTYPE, "C")

    def on_signal(self, loop: AbstractEventLoop, number: int, call: Callable[[], None]) -> None:
        """Run `call` on the event loop whenever the signal arrives."""
        signal.signal(number, lambda *_: loop.call_soon_threadsafe(call))

    # --- system information ------------------------------------------------------------------

    def clock_ns(self) -> Callable[[], int]:
        """Return a monotonic clock that, if possible, keeps counting during system suspend."""
        return time.monotonic_ns

    def cpu_seconds(self) -> tuple[float, ...]:
        """Return user and system time of this process, followed by those of exited children."""
        return os.times()[:4]

    def thread_cpu_seconds(self) -> tuple[float, float] | None:
        """Return the user and system time of the calling thread; None: unknown."""
        return None

    def boot_id(self) -> bytes:
        """Return the machine's boot id; empty: unknown."""
        return b""

    def memory_bytes(self) -> int:
        """Return how much memory the machine has; 0: unknown."""
        return 0

    def group_memory_limit(self) -> int:
        """Return the limit on this process's group, if it is below the machine's memory; else 0."""
        return 0

    def has_own_memory_limit(self) -> bool:
        """Return whether `group_memory_limit` last found a limit on the group itself."""
        return False

    def share_heap(self) -> None:
        """Make all threads allocate from one heap; call it before any thread starts."""

    def trim_heap(self) -> None:
        """Return the heap's free pages to the system. Other threads cannot allocate meanwhile."""

    def use_huge_pages(self) -> Iterator[float]:
        """Move this process's densely used memory to huge pages; the system may ignore this.

        Yield the seconds that each page has taken, during which other threads may have waited.
        """
        yield from ()

    def disable_huge_pages(self) -> None:
        """Keep this process and its children from getting transparent huge pages.

        Raises:
            OSError: the system refuses; `use_huge_pages` then still does nothing.
        """

    def current_resident_bytes(self) -> int:
        """Like `resident_bytes`, but never an approximation by the peak."""
        return 0

    def resident_bytes(self) -> int:
        """Return this process's resident set size; 0: unknown."""
        return 0
