"""All that respkv asks of an operating system, done with what Python has on every one."""

import locale
import os
import signal
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop

SELECTED_FILES_MAX: Final = 500  # `select` takes 512 on Windows
ONLY_WHEN_IDLE: Final = 20  # a niceness: only cores that nobody else wants, where the system can


class System(ABC):
    """Each system replaces what it can do better."""

    direct_flag = 0  # opens a file past the page cache; 0: there is none
    has_sync_process = False  # `fork`, and sockets for packets with descriptors in them
    has_unix_sockets = False
    sockets_are_files = False  # `os.write` takes their numbers
    hang_up = 0  # the number of SIGHUP; 0: there is none

    # --- files -------------------------------------------------------------------------------

    def open(self, path: str, flags: int) -> int:
        """Open a file of bytes that may be renamed or removed meanwhile; a new one is private."""
        return os.open(path, flags, 0o600)

    def read_at(self, fd: int, size: int, offset: int) -> bytes:
        """Return up to `size` bytes. One thread at a time may read or write a descriptor."""
        os.lseek(fd, offset, os.SEEK_SET)
        return os.read(fd, size)

    def write_at(self, fd: int, data: bytes | memoryview, offset: int) -> int:
        """Write some or all of `data`; return how much."""
        os.lseek(fd, offset, os.SEEK_SET)
        return os.write(fd, data)

    def allocate(self, fd: int, size: int) -> None:
        """Give an empty file `size` zero bytes and reserve room for them."""
        zeros = memoryview(bytes(1 << 20))
        done = 0
        while done < size:
            done += self.write_at(fd, zeros[: size - done], done)

    def datasync(self, fd: int) -> None:
        """Make what was written to a file durable, and the metadata needed to read it."""
        os.fsync(fd)

    def sync_directory(self, directory: str) -> None:
        """Make creations, renames and removals durable, where a directory can be opened."""

    def forget_pages(self, fd: int) -> None:
        """Ask the system to read from the disk next time; it may ignore this."""

    def free_bytes(self, directory: str) -> int:
        """Return how many more bytes the disk has room for."""
        import shutil  # it takes long to load

        return shutil.disk_usage(directory).free

    def may_map(self, path: str) -> bool:
        """Return whether writes to the mapped pages of a file are sure to need no new room."""
        return False

    @abstractmethod
    def try_lock(self, fd: int) -> bool:
        """Lock a file until it is closed; False if somebody else has it."""

    def inherited(self, fd: int) -> list[int]:
        """Return the `pass_fds` that let a child process hold a descriptor, where that can be."""
        return []

    def files_max(self) -> int:
        """Return how many files and sockets this process may have open."""
        return SELECTED_FILES_MAX

    def allow_files(self, count: int) -> None:
        """Raise `files_max` to `count`, or as far as it goes."""

    # --- processes ---------------------------------------------------------------------------

    @abstractmethod
    def is_alive(self, process_id: int) -> bool:
        """Return whether there is such a process."""

    def has_parent(self, process_id: int) -> bool:
        """Return whether the process that has started this one still runs."""
        return self.is_alive(process_id)

    def end_with_parent(self) -> None:
        """Have this process killed when its parent ends, where the system offers that."""

    def lower_priority(self, niceness: int) -> None:
        """Let other processes go first."""

    def volunteer_for_oom_kill(self) -> None:
        """Have the system kill this process before others when memory runs out."""

    def leave_terminal(self) -> None:
        """Go on as a process that no terminal and no shell waits for."""
        raise OSError("daemonize: this system has no fork; start respkv as a service")

    def end_after(self, cpu_seconds: float) -> None:
        """End this process with its stack after so much more CPU, unless this is called again."""

    def use_ascii_letters(self) -> None:
        """Have C, and so Lua's %a and upper, take no byte from 0x80 on for a letter, as in Redis."""
        locale.setlocale(locale.LC_CTYPE, "C")

    def on_signal(self, loop: "AbstractEventLoop", number: int, call: Callable[[], None]) -> None:
        """Have the loop call something whenever a signal comes."""
        signal.signal(number, lambda *_: loop.call_soon_threadsafe(call))

    # --- facts -------------------------------------------------------------------------------

    def clock_ns(self) -> Callable[[], int]:
        """Return a monotonic clock, if possible one that counts the time of a suspended machine."""
        return time.monotonic_ns

    def cpu_seconds(self) -> tuple[float, ...]:
        """Return user and system time of this process, and then of the children that have ended."""
        return os.times()[:4]

    def cpu_seconds_of(self, process_id: int) -> float | None:
        """Return the user and system time of another process; None: unknown."""
        return None

    def machine_start(self) -> bytes:
        """Return bytes that identify this start of the machine; empty: unknown."""
        return b""

    def memory_bytes(self) -> int:
        """Return how much memory the machine has; 0: unknown."""
        return 0

    def memory_headroom(self) -> int | None:
        """Return how many more bytes this container or service may allocate; None: no limit."""
        return None

    def resident_bytes(self) -> int:
        """Return how much memory this process holds; 0: unknown."""
        return 0
