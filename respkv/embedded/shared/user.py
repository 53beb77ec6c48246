"""One user's handle on a shared server; `supervisor.py` is the other side."""

import os
import time
import weakref
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from respkv.base.keywords import directives
from respkv.base.own_modules import run_module
from respkv.embedded.child import Address
from respkv.embedded.group import POLL_SECONDS, Error
from respkv.embedded.resources import start_detached
from respkv.embedded.shared.files import (
    MUTEX,
    OPTIONS,
    REPLY,
    REQUEST,
    SHIFT,
    SUPERVISOR,
    SharedFiles,
    files_for,
)

_kept_locks: dict[Path, int] = {}


def _keep_until_exit(directory: Path, lock: int) -> None:
    """Keep the lock of a handle that was dropped without `close`: its clients may be in use."""
    if (earlier := _kept_locks.pop(directory, None)) is not None:
        os.close(earlier)
    _kept_locks[directory] = lock


class SharedServer:
    """Implements `Nodes`. The server runs until each handle is closed, also in each fork."""

    def __init__(self, directory: Path, options: Mapping[str, object]) -> None:
        """Join the users of a directory, and start its server if necessary."""
        self._directory = directory
        self._options = options
        self._files: SharedFiles
        with self._mutex(creates=True):
            files = self._files
            if self._has_ended():
                files.remove(SHIFT)
                files.write(OPTIONS, directives(options))
            else:
                self._check_options(directives(options))
            self._lock = files.add_user()
            try:
                self._start()
            except BaseException as error:
                os.close(self._lock)
                if isinstance(error, Error):  # but Ctrl-C does not wait
                    self._has_ended()
                raise
        self._finalizer = weakref.finalize(self, _keep_until_exit, directory, self._lock)
        self._finalizer.atexit = False

    def __reduce__(self) -> tuple[Any, ...]:
        """Make a copy join as a new user: the lock's descriptor means nothing in its process."""
        return SharedServer, (self._directory, self._options)

    def addresses(self) -> list[Address]:
        return [self._address]

    def log(self, lines: int) -> str:
        return str(self._call("log", lines))

    def start_stopped(self) -> None:
        with self._mutex():
            self._start()

    def heal(self) -> None:
        self.start_stopped()

    def kill(self) -> None:
        self._call("kill")

    def advance_time(self, ms: int) -> None:
        self._call("advance_time", ms)

    def restore_time(self) -> None:
        if any(self._files.read(SHIFT) or ()):
            self._call("restore_time")

    def close(self) -> None:
        """Leave. The last user waits until the server has stopped."""
        self._finalizer.detach()
        os.close(self._lock)
        # The directory may be gone, or a fork may have dropped its privileges.
        with suppress(FileNotFoundError, PermissionError), self._files.lock(MUTEX):
            self._has_ended()

    def _call(self, *request: object) -> Any:
        with self._mutex():
            return self._request(*request)

    @contextmanager
    def _mutex(self, creates: bool = False) -> Iterator[None]:
        try:
            if creates:
                self._files = files_for(self._directory)
            with self._files.lock(MUTEX):
                yield
        except OSError as error:
            is_deleted = isinstance(error, FileNotFoundError) and not creates
            advice = ". For a new, empty server, call stop() and then start()" if is_deleted else ""
            raise Error(f"cannot share a server in {self._directory}: {error}{advice}") from None

    # --- with the mutex ----------------------------------------------------------------------

    def _has_ended(self) -> bool:
        """Return False if there are users. Otherwise wait until no supervisor is left."""
        self._files.remove_former_users()
        if self._files.users():
            return False
        with self._files.lock(SUPERVISOR):
            return True

    def _check_options(self, own: dict[str, str]) -> None:
        used = self._files.read(OPTIONS) or {}
        if names := sorted(name for name in own | used if own.get(name) != used.get(name)):
            raise Error(  # without the values, which may be secrets
                f"the shared server in {self._directory} runs with different options: "
                f"{', '.join(names).replace('-', '_')}. Pass the same options in every process, "
                "or first stop all processes that use it"
            )

    def _start(self) -> None:
        files = self._files
        if files.is_locked(SUPERVISOR):
            try:
                self._address = Address(*self._request("start"))
                return
            except Error:
                if files.is_locked(SUPERVISOR):  # a killed one holds its lock until it has exited
                    raise
        files.remove(REQUEST)
        command = [*run_module("respkv.embedded.shared.supervisor"), str(self._directory)]
        output = start_detached([*command, str(files.path)])
        if not files.is_locked(SUPERVISOR):
            raise Error(f"the shared server in {self._directory} failed to start:\n{output}")
        self._address = Address(*self._request("start"))

    def _request(self, *request: object) -> Any:
        files, request_id = self._files, os.urandom(8).hex()
        while files.read(REQUEST) and files.is_locked(SUPERVISOR):  # its sender was killed
            time.sleep(POLL_SECONDS)
        files.write(REQUEST, [request_id, *request])
        while (reply := files.read(REPLY) or {}).get("id") != request_id:
            if not files.is_locked(SUPERVISOR):
                raise Error(f"the shared server in {self._directory} was killed: call start()")
            time.sleep(POLL_SECONDS)
        if "error" in reply:
            raise (ValueError if reply["is_invalid"] else Error)(reply["error"])
        return reply["result"]
