"""The operations that a backup needs from an object store."""

import os
import socket
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Final, Protocol

LOCK: Final = "writer.lock"


class Store(Protocol):
    """Named objects under one URL. A name is `OBJECT` or `FOLDER/OBJECT`.

    All methods may be called from several threads. They raise `BackupError` if the store fails.
    """

    url: str

    def get(self, name: str) -> bytes | None:
        """Return an object, or None if it does not exist."""

    def exists(self, name: str) -> bool:
        """Return whether an object exists, without a listing and without downloading it."""

    def put(self, name: str, data: bytes) -> None:
        """Create or replace an object, atomically and durably. `prune` does so without the lock."""

    def delete(self, names: list[str]) -> None:
        """Delete objects; those that do not exist are ignored."""

    def folders(self, is_wanted: Callable[[str], bool]) -> list[str]:
        """Return the names of the folders that hold an object whose full name `is_wanted`."""

    def objects(self, folder: str) -> list[str]:
        """Return the full names of a folder's objects. Both listings may be incomplete."""

    def sync(self, folder: str) -> None:
        """Make a folder's objects durable, which another program may have copied there."""

    def lock(self) -> AbstractContextManager[None]:
        """Exclude other writers while the context is open; a killed process loses the lock.

        Raises:
            Busy: another process holds the lock.
        """


def writer_name() -> str:
    """Return how this process is named to a second writer."""
    return f"process {os.getpid()} on {socket.gethostname()}"
