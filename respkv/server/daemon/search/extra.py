"""Imports the part of search that needs the extra `search`."""

import logging
import os
import sys
from collections.abc import Callable
from typing import Final

from respkv.base.config.extras import install_command
from respkv.base.errors import CommandError
from respkv.data.search.indexer import NewIndex
from respkv.replication.replica.runtime import Runtime

logger = logging.getLogger("respkv")

IMPORT_RETRY_MS: Final = 2_000  # after a fault of the machine
SWITCH_SECONDS: Final = 0.0002
NOT_LOADED: Final = b"ERR this node could not load the libraries for search"
_RETRY_ADVICE: Final = (
    b"It keeps trying. If that does not help, give it more memory and file descriptors, reinstall "
    b"respkv[search], and restart it"
)


class Extra:
    """Imports it once for all replicas of a node."""

    def __init__(self, runtime: Runtime) -> None:
        self.index_class: NewIndex | bytes | None = None  # the result of `import_index`
        self._runtime = runtime
        self._import_after_ms = 0
        self._waiting: list[Callable[[], None]] = []

    def require(self) -> NewIndex:
        """Return the class of indexes, and import it on this thread if necessary.

        Raises:
            CommandError: the extra is missing.
        """
        new = self.index_class = self.index_class or import_index()
        if isinstance(new, bytes):
            raise CommandError(new)
        return new

    def load(self, then: Callable[[], None]) -> None:
        """Call `then` once the import has ended, which runs on a thread if it is due."""
        known, now_ms = self.index_class, self._runtime.monotonic_ms()
        may_pass = isinstance(known, bytes) and known.startswith(NOT_LOADED)
        if self._waiting:
            self._waiting.append(then)
        elif known is None or (may_pass and now_ms >= self._import_after_ms):
            self._import_after_ms, self._waiting = now_ms + IMPORT_RETRY_MS, [then]
            self._runtime.run_blocking(self._import, self._imported)
        else:
            then()

    def _import(self) -> None:
        before, self.index_class = self.index_class, import_index()
        if isinstance(self.index_class, bytes) and self.index_class != before:
            logger.warning("%s", self.index_class.removeprefix(b"ERR ").decode())

    def _imported(self, _: object) -> None:
        waiting, self._waiting = self._waiting, []
        for then in waiting:
            then()


def import_index() -> NewIndex | bytes:
    """Return the class of indexes, or the error for searches. This takes long: use a thread."""
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")  # idle BLAS threads spin on other cores
    # After each system call, the event loop waits this long for the interpreter's lock.
    usual = sys.getswitchinterval()
    sys.setswitchinterval(SWITCH_SECONDS)
    try:
        from respkv.data.search.index import merging  # noqa: F401 - like the next
        from respkv.data.search.index.index import Index
        from respkv.server.daemon.search import index_file  # noqa: F401 - so that no later use waits for it
    except Exception as error:  # numpy raises RuntimeError on a processor that it does not support
        cause = str(error).strip().partition("\n")[0]
        if isinstance(error, (OSError, MemoryError, SystemError)) or type(error) is ImportError:
            return b"%b (%b). %b" % (NOT_LOADED, (cause or repr(error)).encode(), _RETRY_ADVICE)
        return (
            f"ERR this node cannot search without the extra respkv[search] ({cause}). Run "
            f"{install_command('search')}, and restart the node"
        ).encode()
    finally:
        if usual > SWITCH_SECONDS:  # otherwise another thread restores it
            sys.setswitchinterval(usual)
    return Index
