"""Protects the user's files that have one of the fixed names of a data directory, such as `lock`.

Where no server has had a log, a file with unknown contents is the user's, and the start is refused.
Beside a log it may as well be respkv's own, damaged, which must not stop the server. A copy of it
is then kept before the server replaces it.
"""

import hashlib
import logging
import os
import re
import shutil
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from respkv.base import file_names
from respkv.data.log.apply_marks import FILE_SIZES as APPLY_MARKS_SIZES
from respkv.data.log.damage import ForeignDirectory, reading
from respkv.data.log.directory import holds_data
from respkv.data.log.filesystem import RealFileSystem
from respkv.data.log.records import SEGMENT_MAGIC

logger = logging.getLogger("respkv")

_HEAD_BYTES: Final = 4096
_Test = Callable[[bytes, int], object]  # of a file's first bytes and its size


def _begins(start: bytes, offset: int = 0) -> _Test:
    """Return a test for a file that has `start` at `offset`, or was cut off within it."""
    return lambda head, size: size > offset and start.startswith(head[offset:][: len(start)])


def _is_log_end(head: bytes, size: int) -> bool:
    return size == 20 and b"\0" in head


_OF_EVERY_NODE: Final[dict[str, _Test]] = {
    "lock": lambda head, _: re.fullmatch(rb"[0-9]{1,10}\n", head),
    "identity": _begins(b"respkv log format "),
    "spare": lambda *_: False,  # only zeros
    "segment": _begins(SEGMENT_MAGIC),
    "log-end": _is_log_end,
    "log-end-mapped": _is_log_end,
    "applying": lambda head, size: size in APPLY_MARKS_SIZES and b"\0" in head,
    "running-script": _begins(b"unning: partition ", 1),
    "running-script-in-snapshot": _begins(b"unning: partition ", 1),
    "users": _begins(b"user "),
    "backup-state": _begins(b'{"server_id": '),
}
_OF_MEMBER: Final[dict[str, _Test]] = {
    "cluster": lambda head, _: re.match(rb'\{"format": \d+, "node_id": ', head),
    "settings": _begins(b'{"shared": '),
    "rollback-guard": _begins(b' {"reported": ', 8),
}
_TESTS: Final = _OF_EVERY_NODE | _OF_MEMBER
_NODE_NAMES: Final = (
    *[name for name in _OF_EVERY_NODE if name not in ("spare", "segment")],
    *file_names.UNFINISHED_FIXED,
)
_MEMBER_NAMES: Final = (*_OF_MEMBER, *file_names.UNFINISHED_OF_MEMBER)
_NEVER_DISCARDED: Final = ("identity", "cluster")  # the node stops if one of these is damaged
_DELETED_AT_START: Final = (
    file_names.SEGMENT,
    file_names.ENGINE_FILE,
    file_names.KEPT_LOG,
    file_names.UNFINISHED_STATE,
    file_names.UNFINISHED_SEGMENT,
)


def protect_foreign_files(directory: str, has_peers: bool) -> None:
    """Check the files that a starting node would overwrite or delete; call it before the lock.

    Raises:
        ForeignDirectory: one of them is not respkv's.
        OSError: one cannot be read.
    """
    if not os.path.isdir(directory):
        return
    refuse_irregular_segments(directory)
    fs = RealFileSystem()
    names, has_log = fs.names(directory), holds_data(fs, directory)
    if not ({"lock", "identity"} & set(names) or any(map(file_names.STATE.fullmatch, names))):
        _refuse_lookalikes(directory, names)
    if "cluster" in names and not (has_log and "rollback-guard" in names):
        refuse_foreign_file(directory, "cluster")  # it would make a standalone server a member
    for name in _NODE_NAMES + _MEMBER_NAMES * (has_peers or "cluster" in names):
        path = os.path.join(directory, name)
        if not has_log or _is_irregular(path):
            refuse_foreign_file(directory, name)
        elif name not in _NEVER_DISCARDED and _is_known_foreign(directory, name):
            _keep_copy(path)


def _refuse_lookalikes(directory: str, names: list[str]) -> None:
    """Where no server has run, even a file with one of the generated names is the user's."""
    segments = list(filter(file_names.SEGMENT.fullmatch, names))
    if any([_head(os.path.join(directory, name)).startswith(SEGMENT_MAGIC) for name in segments]):
        return  # a partial copy of a data directory, which recovery judges
    for name in names:
        is_at_risk = name == "users" or any([at.fullmatch(name) for at in _DELETED_AT_START])
        if is_at_risk and os.path.getsize(path := os.path.join(directory, name)):
            raise _refusal(path)


def refuse_foreign_file(directory: str, name: str) -> None:
    """Raise `ForeignDirectory` if something with this fixed name exists, and is not respkv's."""
    if is_foreign(directory, name):
        raise _refusal(os.path.join(directory, name))


def refuse_foreign_member_files(directory: str) -> None:
    """Raise `ForeignDirectory` if a standalone server would overwrite a file by getting peers."""
    for name in _MEMBER_NAMES:
        refuse_foreign_file(directory, name)


def refuse_irregular_segments(directory: str) -> None:
    """Raise `ForeignDirectory` for a directory or a dangling link with the name of a segment.

    Recovery would not see it, although the link may lead to a volume that is not mounted.
    """
    for name in filter(file_names.SEGMENT.fullmatch, sorted(os.listdir(directory))):
        if _is_irregular(path := os.path.join(directory, name)):
            raise _refusal(path)


def is_foreign(directory: str, name: str) -> bool:
    """Return whether something with this fixed name exists, and does not look like respkv's file.

    A crash can leave any of respkv's files empty, or full of zeros.
    """
    path = os.path.join(directory, name)
    if _is_irregular(path):
        return True
    with suppress(FileNotFoundError, NotADirectoryError):
        head, size = _head(path), os.path.getsize(path)
        return any(head) and not _TESTS[name.removesuffix(".new")](head, size)
    return False


def _head(path: str) -> bytes:
    with reading(path), open(path, "rb") as file:
        return file.read(_HEAD_BYTES)


def _is_irregular(path: str) -> bool:
    """An operator may have linked a file to another place, but not a temporary one."""
    if os.path.islink(path):
        return path.endswith(".new") or not os.path.isfile(path)
    return not os.path.isfile(path) and os.path.exists(path)


def _refusal(path: str) -> ForeignDirectory:
    if os.path.islink(path) and not os.path.exists(path):
        problem = f"is a link to {os.readlink(path)}, which does not exist. Restore that, or move"
    elif _is_irregular(path):
        problem = "is not a regular file, and respkv needs that name for one. Move"
    else:
        problem = (
            "has the name of one of respkv's files, but respkv did not write it, or it is "
            "damaged. Nothing was changed. If it is your file, move"
        )
    return ForeignDirectory(f"{path} {problem} it away, or choose another directory with --dir")


def _is_known_foreign(directory: str, name: str) -> bool:
    """A file that cannot be read is left to its reader, which may not need it."""
    with suppress(OSError):
        return is_foreign(directory, name)
    return False


def _keep_copy(path: str) -> None:
    with open(path, "rb") as file:
        copy = f"{path}.kept-{hashlib.file_digest(file, 'sha256').hexdigest()[:16]}"
    fs = RealFileSystem()
    if not os.path.exists(copy):
        temporary = file_names.temporary_name(path, fs.random_salt())
        try:
            fs.open(temporary, create=True).close()  # only the owner may read it
            shutil.copyfile(path, temporary)
            with open(temporary, "r+b") as file:
                os.fsync(file.fileno())
            fs.rename(temporary, copy)
        except OSError as error:
            fs.remove(temporary)
            raise ForeignDirectory(f"{_refusal(path)} (no copy of it: {error.strerror})") from None
        fs.sync_directory(os.path.dirname(path))
    logger.warning(
        "%s is damaged, or respkv did not write it. The server will replace or delete it, and has "
        "kept its contents as %s",
        path,
        copy,
    )
