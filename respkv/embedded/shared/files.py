"""The files and locks through which the users of a shared server reach its supervisor."""

import hashlib
import json
import os
import stat
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final, Self

from respkv.base.file_names import SHARED_DIRECTORY, SHARED_USER
from respkv.base.system import system
from respkv.embedded.group import POLL_SECONDS, Error

MUTEX: Final = "mutex"  # locked to join, to leave, to test the users' locks, and for a request
SUPERVISOR: Final = "supervisor"  # locked while the supervisor runs
ADDRESS: Final = "address"  # the port and the generated password, which later servers reuse
OPTIONS: Final = "options"  # those of the first user
SHIFT: Final = "time-shift"  # exists once the server has started for the current users
REQUEST: Final = "request"
REPLY: Final = "reply"

_brief_locks: set[int] = set()


def _drop_brief_locks() -> None:
    """After a fork, close the locks of other threads, which nothing would ever release."""
    while _brief_locks:
        os.close(_brief_locks.pop())


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_drop_brief_locks)


def _owner_of_new_files(directory: Path) -> int:
    """Return this user's id, unless the volume shows another owner for all files."""
    with suppress(OSError):
        if directory.stat().st_uid != os.geteuid():
            with tempfile.TemporaryFile(dir=directory) as probe:
                return os.fstat(probe.fileno()).st_uid
    return os.geteuid()


def files_for(data_directory: Path) -> "SharedFiles":
    """Create the data directory and its shared files' directory, which is normally inside it.

    A volume with one owner for all files cannot show who has prepared a directory, or keep a
    password private. The home directory is used instead.
    """
    data_directory.mkdir(0o700, parents=True, exist_ok=True)
    if not hasattr(os, "geteuid") or _owner_of_new_files(data_directory) == os.geteuid():
        return SharedFiles(data_directory / SHARED_DIRECTORY).create()
    digest = hashlib.sha256(bytes(data_directory.resolve())).hexdigest()[:16]
    try:
        return SharedFiles(Path.home() / f"{SHARED_DIRECTORY}-{digest}").create()
    except (OSError, RuntimeError) as error:
        raise Error(
            f"the volume of {data_directory} shows one owner for all files, so a shared server "
            f"needs a home directory: set HOME to a private, writable directory ({error})"
        ) from None


class SharedFiles:
    """A directory that only its owner can read."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def create(self) -> Self:
        """Create the directory; raise `Error` if something else has its name."""
        with suppress(FileExistsError):
            self.path.mkdir(0o700)
        status = self.path.lstat()
        if not stat.S_ISDIR(status.st_mode):
            raise Error(f"{self.path} is not a directory: move it away, or choose another dir")
        if hasattr(os, "geteuid") and status.st_uid != _owner_of_new_files(self.path.parent):
            raise Error(f"{self.path} belongs to another user: run all processes as that user")
        self.path.chmod(0o700)  # a copy may have lost the mode
        return self

    def open(self, name: str) -> int:
        """Return a descriptor of a file, which is created if necessary."""
        return system.open(str(self.path / name), os.O_RDWR | os.O_CREAT)

    def read(self, name: str) -> Any:
        """Return the value in a file; None if it is missing or only partly written."""
        try:
            with open(system.open(str(self.path / name), os.O_RDONLY), "rb") as file:
                return json.load(file)
        except FileNotFoundError, ValueError:
            return None

    def write(self, name: str, value: object) -> None:
        """Store a list or a dict."""
        with open(self.open(name), "w") as file:
            file.truncate()
            file.write(json.dumps(value))

    def remove(self, *names: str) -> None:
        """Delete those of the files that exist."""
        for name in names:
            (self.path / name).unlink(missing_ok=True)

    @contextmanager
    def lock(self, name: str, waits: bool = True) -> Iterator[bool]:
        """Lock a file for the duration of the block; yield whether that has succeeded."""
        _brief_locks.add(fd := self.open(name))
        try:
            while not (is_locked := system.try_lock(fd)) and waits:
                time.sleep(POLL_SECONDS)
            yield is_locked
        finally:
            _brief_locks.discard(fd)
            os.close(fd)

    def is_locked(self, name: str) -> bool:
        """Return whether a file is locked. This briefly takes its lock, so it needs the mutex."""
        with self.lock(name, waits=False) as was_free:
            return not was_free

    def users(self) -> list[str]:
        """Return the names of the users' files."""
        return list(filter(SHARED_USER.fullmatch, os.listdir(self.path)))

    def add_user(self) -> int:
        """Return a descriptor that counts as a user while it is open. Needs the mutex."""
        fd = self.open(f"user-{os.urandom(8).hex()}")
        system.try_lock(fd)
        return fd

    def remove_former_users(self) -> None:
        """Delete the files of the users that have left or died. Needs the mutex."""
        self.remove(*[name for name in self.users() if not self.is_locked(name)])
