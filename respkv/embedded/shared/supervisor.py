"""The parent process of a shared server. It runs the users' requests, and ends after the last user.

python -m respkv.embedded.shared.supervisor DATA_DIRECTORY SHARED_DIRECTORY
"""

import os
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from respkv.base.system import system
from respkv.embedded.child import Address, Child
from respkv.embedded.group import Error, NodeProcesses
from respkv.embedded.resources import STARTED
from respkv.embedded.shared.files import (
    ADDRESS,
    MUTEX,
    OPTIONS,
    REPLY,
    REQUEST,
    SHIFT,
    SUPERVISOR,
    SharedFiles,
)
from respkv.embedded.time_shift import TimeShift

POLL_SECONDS: Final = 0.05
RESTART_SECONDS: Final = 2.0  # between restarts, so that a lasting failure takes little CPU
LOGIN_OPTIONS: Final = {"requirepass", "requirepass-file", "aclfile", "user"}


class Supervisor:
    """Runs the `NodeProcesses` of a shared server on behalf of its users."""

    def __init__(self, directory: Path, files: SharedFiles, lock: int) -> None:
        self._directory = directory
        self._restart_at = 0.0
        self._files = files
        self._lock = lock
        shift = files.read(SHIFT)  # of a supervisor that was killed
        self._has_clients = shift is not None
        self._group = NodeProcesses(False, TimeShift(*shift or ()))

    def run(self) -> None:
        """Answer requests while there are users, and then stop the server."""
        files = self._files
        try:
            while self._has_users():
                if request := files.read(REQUEST):
                    files.remove(REQUEST)
                    self._answer(*request)
                else:
                    self._restart_after_crash()
                time.sleep(POLL_SECONDS)
            files.remove(OPTIONS, SHIFT, REQUEST, REPLY)
        except FileNotFoundError:  # a graceful stop might write into a new directory of that name
            self._group.kill()
        finally:
            self._group.close()

    def _restart_after_crash(self) -> None:
        has_crashed = any(child.has_crashed for child in self._group.children)
        if has_crashed and time.monotonic() >= self._restart_at:
            with suppress(Error, OSError):  # the log has the reason, and `start` reports it
                self._start()

    def _has_users(self) -> bool:
        """Raises FileNotFoundError if the directory has been deleted or replaced."""
        files = self._files
        self._directory.stat()
        if not os.path.samestat(os.fstat(self._lock), os.stat(files.path / SUPERVISOR)):
            raise FileNotFoundError(files.path)
        with files.lock(MUTEX, waits=False) as is_locked:
            if is_locked:
                files.remove_former_users()
        return bool(files.users())

    def _answer(self, request_id: str, name: str, *arguments: object) -> None:
        reply: dict[str, Any] = {"id": request_id}
        try:
            method = self._start if name == "start" else getattr(self._group, name)
            reply["result"] = method(*arguments)
            self._files.write(SHIFT, self._group.shift)
        except (Error, OSError, ValueError) as error:
            reply.update(error=str(error), is_invalid=isinstance(error, ValueError))
        while self._has_users():  # a full disk must not stop the server
            with suppress(OSError):
                self._files.write(REPLY, reply)
                return
            time.sleep(POLL_SECONDS)

    def _start(self) -> Address:
        group = self._group
        group.children = group.children or [self._new_child()]
        self._restart_at = time.monotonic() + RESTART_SECONDS
        group.start_stopped()
        (child,), (view,) = group.children, group.request(group.children, "view")
        if view:
            child.password = view["password"]  # CONFIG SET may have changed it
        return child.address

    def _new_child(self) -> Child:
        files, resources = self._files, self._group.resources
        options = files.read(OPTIONS)
        saved_port, password = files.read(ADDRESS) or (0, os.urandom(16).hex())
        port = int(options.get("port", 0))
        if not port:
            is_kept = saved_port and (resources.reserve(saved_port) or self._has_clients)
            port = saved_port = saved_port if is_kept else resources.free_port()
        files.write(ADDRESS, [saved_port, password])
        if LOGIN_OPTIONS.isdisjoint(options):
            options["requirepass"] = password
        place = {"port": port, "dir": self._directory}
        return Child({**options, **place}, resources.directory / "log")


def main() -> None:
    """Run the supervisor unless there is one. It prints `STARTED` once it has its lock."""
    files = SharedFiles(Path(sys.argv[2]))
    lock = files.open(SUPERVISOR)
    if system.try_lock(lock):
        supervisor = Supervisor(Path(sys.argv[1]), files, lock)
        with suppress(OSError):  # its first user may have been killed
            print(f"\n{STARTED}", flush=True)
        with open(os.devnull, "wb") as nothing:
            os.dup2(nothing.fileno(), 1)
            os.dup2(nothing.fileno(), 2)
        supervisor.run()


if __name__ == "__main__":
    main()
