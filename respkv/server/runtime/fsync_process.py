"""A forked process that calls fdatasync, so that neither the loop nor the GIL waits for the disk.

A thread reports a finished sync up to 15 ms late while the loop is busy (the GIL switch interval).
The process replies over a socket pair in about 130 us, and a request costs 16 us.
"""

import asyncio
import errno
import mmap
import os
import signal
import socket
import struct
import time
from collections.abc import Callable
from typing import Final

from respkv.base.errors import LogFailed
from respkv.base.system import system
from respkv.data.log.file_io import BLOCK, STAGED_BYTES_MAX, write_blocks
from respkv.data.log.files import File
from respkv.server.runtime.fsync import Fail, OnSynced, Syncer

_REQUEST: Final = struct.Struct("<QQ")  # LSN, file offset of the staged blocks that follow, if any
_FD = struct.Struct("@i")
_ANSWER: Final = struct.Struct("<Q?Id")  # LSN, write succeeded, errno (0: durable), seconds
_ANSWER_BYTES: Final[int] = _ANSWER.size
_pack_request: Final = _REQUEST.pack  # compiled code would look these up each time
_unpack_answer: Final = _ANSWER.unpack
_EXITED_MESSAGE = (
    "the process that syncs the log has exited, possibly killed for lack of memory, so the server "
    "stops: restart the server"
)


class SyncHelper(Syncer):
    """Syncs in a child process. Create it before the event loop and any thread, as it forks."""

    def __init__(self, datasync: Callable[[int], None]) -> None:
        super().__init__(datasync)
        parent, child = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self.process_id = os.fork()
        if self.process_id == 0:
            parent.close()
            try:
                system.exit_with_parent()
                _serve(child, datasync)
            finally:
                os._exit(0)
        child.close()
        parent.setblocking(False)
        self._socket = parent
        self._shared: File | None = None

    def attach(self, loop: asyncio.AbstractEventLoop, on_synced: OnSynced, fail: Fail) -> None:
        """Watch the socket for the sync process's replies, and for its exit."""
        self._on_synced = on_synced
        loop.add_reader(self._socket.fileno(), self._readable, loop, fail)

    def sync(self, file: File, lsn: int) -> None:
        """Ask the sync process to write the staged blocks of `file`, and to fdatasync it."""
        offset, blocks = file.staged()
        request: list[bytes | memoryview] = [_pack_request(lsn, offset), blocks]
        if file is self._shared:
            self._socket.sendmsg(request)
        else:
            fds = [file.fd] if self.lock_descriptor < 0 else [file.fd, self.lock_descriptor]
            socket.send_fds(self._socket, request, fds)
            self._shared = file  # compared by identity, since descriptor numbers are reused

    def close(self, loop: asyncio.AbstractEventLoop) -> None:
        """Stop the sync process, and wait for it to exit."""
        loop.remove_reader(self._socket.fileno())
        self._socket.close()
        os.waitpid(self.process_id, 0)

    def _readable(self, loop: asyncio.AbstractEventLoop, fail: Fail) -> None:
        try:
            answer = self._socket.recv(_ANSWER_BYTES)
        except ConnectionResetError:  # the process exited with a request unread
            answer = b""
        if not answer:
            loop.remove_reader(self._socket.fileno())
            fail(LogFailed(_EXITED_MESSAGE))
            return
        lsn, written, error, seconds = _unpack_answer(answer)
        if written and self._shared is not None:
            self._shared.staged_written()
        self._on_synced(lsn, written, error, seconds)


def _serve(requests: socket.socket, datasync: Callable[[int], None]) -> None:
    """Serve sync requests until the parent exits. SIGINT and SIGTERM are left to the parent."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    fds: tuple[int, ...] = ()  # the segment file and the directory lock
    request = bytearray(_REQUEST.size)
    memory = memoryview(mmap.mmap(-1, STAGED_BYTES_MAX + 2 * BLOCK))  # aligned
    while True:
        size, ancillary, _, _ = requests.recvmsg_into(
            [request, memory], socket.CMSG_SPACE(2 * _FD.size)
        )
        if not size:
            return
        for _, _, data in ancillary:
            before, fds = fds, tuple(fd for (fd,) in _FD.iter_unpack(data))
            for fd in before:
                os.close(fd)
        lsn, offset = _REQUEST.unpack(request)
        error, written = 0, False
        started = time.perf_counter()
        try:
            if size > _REQUEST.size:
                write_blocks(fds[0], offset, memory[: size - _REQUEST.size])
            written = True
            datasync(fds[0])
        except OSError as failure:
            error = failure.errno or errno.EIO
        requests.send(_ANSWER.pack(lsn, written, error, time.perf_counter() - started))
