"""A client's TLS context that follows its files, for tools that outlive a certificate."""

import os
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any


class ReloadingContext(ssl.SSLContext):
    """Makes each connection with the result of `build`, which runs again if a file has changed.

    If that fails, as when only half of a key pair is renewed, the previous context stays in use.
    The settings of this object itself have no effect.

    Raises:
        OSError, ValueError: the first call of `build` does.
    """

    def __new__(cls, build: Callable[[], ssl.SSLContext], paths: list[str]) -> "ReloadingContext":
        """Create the object; `SSLContext` takes its protocol here."""
        return super().__new__(cls, ssl.PROTOCOL_TLS_CLIENT)

    def __init__(self, build: Callable[[], ssl.SSLContext], paths: list[str]) -> None:
        self._build = build
        self._paths = [path for path in paths if path]
        self._loaded = self._versions(), build()  # one attribute, because threads share it

    def current(self) -> ssl.SSLContext:
        """Return the context for a new connection."""
        if (versions := self._versions()) != self._loaded[0]:
            with suppress(OSError, ValueError):
                self._loaded = versions, self._build()
        return self._loaded[1]

    def wrap_socket(self, *arguments: Any, **options: Any) -> ssl.SSLSocket:
        """Begin a blocking connection."""
        return self.current().wrap_socket(*arguments, **options)

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        """Begin a connection of asyncio."""
        return self.current().wrap_bio(*arguments, **options)

    def _versions(self) -> list[tuple[int, int, int]]:
        try:
            files = [os.stat(path) for path in self._paths]
        except (OSError, ValueError):
            return []
        return [(each.st_ino, each.st_size, each.st_ctime_ns) for each in files]
