"""Windows, for development. `mypy --platform win32 respkv/base/system/windows.py` checks its types."""

import sys

assert sys.platform == "win32"

import _winapi
import ctypes
import msvcrt
import os
from ctypes.wintypes import DWORD, HANDLE
from typing import Final

from respkv.base.system.portable import System

_SHARE_ALL: Final = 7  # others may read, write, rename and remove
_DISPOSITIONS: Final = {os.O_CREAT | os.O_TRUNC: 2, 0: 3, os.O_CREAT: 4}  # of CreateFile
_LOCKED_BYTE: Final = 1 << 20  # past the content, as other processes cannot read a locked byte
_LOCK_VIOLATION: Final = 33

# Under Wine, `msvcrt.locking` does not say why it has failed.
_lock_file = ctypes.WinDLL("kernel32", use_last_error=True).LockFile
_lock_file.argtypes = HANDLE, DWORD, DWORD, DWORD, DWORD


class Windows(System):
    """Windows implementations; `System` documents the methods."""

    def open(self, path: str, flags: int) -> int:
        """Use CreateFileW: `os.open` would prevent renaming or removing the open file."""
        access = _winapi.GENERIC_READ | _winapi.GENERIC_WRITE
        disposition = _DISPOSITIONS[flags & (os.O_CREAT | os.O_TRUNC)]
        try:
            handle = _winapi.CreateFile(path, access, _SHARE_ALL, 0, disposition, 0, 0)
        except OSError as error:
            error.filename = path
            raise
        return msvcrt.open_osfhandle(handle, os.O_NOINHERIT)

    def try_lock(self, fd: int) -> bool:
        if _lock_file(msvcrt.get_osfhandle(fd), _LOCKED_BYTE, 0, 1, 0):
            return True
        if (number := ctypes.get_last_error()) != _LOCK_VIOLATION:
            raise ctypes.WinError(number)
        return False

    def memory_bytes(self) -> int:
        status = (ctypes.c_uint64 * 8)(64)  # MEMORYSTATUSEX: its size, then ullTotalPhys
        return int(status[1]) if ctypes.WinDLL("kernel32").GlobalMemoryStatusEx(status) else 0

    def is_alive(self, process_id: int) -> bool:
        try:
            handle = _winapi.OpenProcess(_winapi.SYNCHRONIZE, False, process_id)
        except OSError as error:
            return isinstance(error, PermissionError)
        try:
            return _winapi.WaitForSingleObject(handle, 0) == _winapi.WAIT_TIMEOUT
        finally:
            _winapi.CloseHandle(handle)
