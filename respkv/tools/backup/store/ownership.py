"""Lets a tool that runs as root write into a service's directory without locking the service out."""

import os
import stat
from contextlib import suppress

from respkv.base.system import system
from respkv.data.log.file_io import RealFile
from respkv.data.log.filesystem import RealFileSystem


class OwnerPreservingFileSystem(RealFileSystem):
    """Gives what root creates below `top` to that directory's user; `NAME.new` gets NAME's mode.

    A volume's top directory often belongs to root. Its user is then the owner of the file `sample`.
    """

    def __init__(self, top: str, sample: str) -> None:
        super().__init__()
        self._top = top
        self._sample = os.path.join(top, sample)

    def open(self, path: str, create: bool = False) -> RealFile:
        """Open for reading and writing; `create` makes a new, empty file."""
        if create:
            with suppress(FileExistsError):
                return self._create(path)
        return super().open(path, create)

    def touch(self, path: str) -> None:
        """Create an empty file unless it exists."""
        with suppress(FileExistsError):
            self._create(path).close()

    def lock(self, directory: str) -> None:
        """Lock the directory until `unlock` or process exit."""
        self.touch(os.path.join(directory, "lock"))
        super().lock(directory)

    def make_directory(self, directory: str) -> None:
        """Create the directory and its parents where missing."""
        super().make_directory(directory)
        with suppress(OSError):  # as in `_create`
            if (owner := self._owner()) and _differs(os.lstat(directory), owner):
                os.lchown(directory, owner.st_uid, owner.st_gid)

    def _create(self, path: str) -> RealFile:
        # O_EXCL follows no link, so only a new file is ever given away.
        fd = system.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL)
        with suppress(OSError):  # some file systems have no owners, or do not trust root
            owner = self._owner()
            if os.name == "posix" and path.endswith(".new") and os.path.exists(path[:-4]):
                owner = os.stat(path[:-4])
                os.fchmod(fd, owner.st_mode & 0o777)
            if owner and _differs(os.fstat(fd), owner):
                os.fchown(fd, owner.st_uid, owner.st_gid)
        return RealFile(fd)

    def _owner(self) -> os.stat_result | None:
        if os.name != "posix" or os.geteuid():
            return None
        top = os.stat(self._top)
        if top.st_uid:
            return top
        is_shared = top.st_mode & stat.S_ISVTX  # like /tmp, where the sample may be anyone's
        return None if is_shared or not os.path.exists(self._sample) else os.lstat(self._sample)


def _differs(new: os.stat_result, owner: os.stat_result) -> bool:
    """A service's sandbox forbids even a chown that changes nothing."""
    return (new.st_uid, new.st_gid) != (owner.st_uid, owner.st_gid)
