"""TLS contexts that can be reloaded, for tools that outlive a certificate."""

import ssl
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Self

from respkv.server.network.tls.file_versions import file_versions


class ReplaceableContext(ssl.SSLContext):
    """Makes each connection with `context`, because OpenSSL cannot remove a CA from a context.

    The settings of this object itself have no effect.
    """

    def __new__(cls, *_: object) -> Self:
        """Create the object; `SSLContext` takes its protocol here."""
        return super().__new__(cls, ssl.PROTOCOL_TLS_CLIENT)

    def __init__(self, context: ssl.SSLContext) -> None:
        self.context = context

    def current(self) -> ssl.SSLContext:
        """Return the context for a new connection."""
        return self.context

    def wrap_socket(self, *arguments: Any, **options: Any) -> ssl.SSLSocket:
        """Begin a blocking connection."""
        return self.current().wrap_socket(*arguments, **options)

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        """Begin a connection of asyncio."""
        return self.current().wrap_bio(*arguments, **options)


class ReloadingContext(ReplaceableContext):
    """Makes each connection with the result of `build`, which runs again if a file has changed.

    If that fails, as when only half of a key pair is renewed, the previous context stays in use.

    Raises:
        OSError, ValueError: the first call of `build` does.
    """

    def __init__(self, build: Callable[[], ssl.SSLContext], paths: list[str]) -> None:
        self._build = build
        self._paths = [path for path in paths if path]
        self._lock = threading.Lock()
        self._loaded_versions = file_versions(self._paths)
        super().__init__(build())

    def current(self) -> ssl.SSLContext:
        """Return the context for a new connection."""
        with self._lock, suppress(OSError, ValueError):
            if (versions := file_versions(self._paths)) != self._loaded_versions:
                self.context, self._loaded_versions = self._build(), versions
        return self.context
