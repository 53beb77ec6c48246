"""Imports the part of search that needs the extra `search`."""

import os
import sys
from typing import Final

from respkv.base.config.extras import install_command
from respkv.data.search.indexer import NewIndex

SWITCH_SECONDS: Final = 0.0002
NOT_LOADED: Final = b"ERR this node could not load the libraries for search"
_RETRY_ADVICE: Final = (
    b"It keeps trying. If that does not help, give it more memory and file descriptors, reinstall "
    b"respkv[search], and restart it"
)


def import_index() -> NewIndex | bytes:
    """Return the class of indexes, or the error for searches. This takes long: use a thread."""
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")  # idle BLAS threads spin on other cores
    # After each system call, the event loop waits this long for the interpreter's lock.
    usual = sys.getswitchinterval()
    sys.setswitchinterval(SWITCH_SECONDS)
    try:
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
