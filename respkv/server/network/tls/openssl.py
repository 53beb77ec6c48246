"""Settings of OpenSSL for which Python's ssl has no API: TLS 1.3 cipher suites, and sessions.

They call OpenSSL through ctypes, with the SSL_CTX pointer from the first field of the Python object.
"""

import ctypes
import functools
import ssl
import sys
from contextlib import suppress
from typing import Final

_SET_CACHE_MODE: Final = 44  # SSL_CTRL_SET_SESS_CACHE_MODE; the mode 0 is off


def choose_suites(context: ssl.SSLContext, suites: str) -> None:
    """Restrict a context to these TLS 1.3 cipher suites, named as in `openssl ciphers`.

    Raises:
        ValueError: OpenSSL does not know one of the suites.
        NotImplementedError: this Python build gives no access to the setting.
    """
    chosen = getattr(context, "set_ciphersuites", None)
    if chosen is not None:
        try:
            chosen(suites)
        except ssl.SSLError as error:
            raise ValueError(str(error)) from None
        return
    if not _call("SSL_CTX_set_ciphersuites", context, suites.encode()):
        raise ValueError("OpenSSL does not know one of them")


def limit_sessions(context: ssl.SSLContext, may_resume: bool, seconds: int) -> None:
    """Set whether and for how long a server's sessions resume, as far as this Python build can."""
    if not may_resume:
        context.options |= ssl.OP_NO_TICKET
        context.num_tickets = 0
    with suppress(NotImplementedError):
        _call("SSL_CTX_set_timeout", context, ctypes.c_long(seconds))
        if not may_resume:
            _call("SSL_CTX_ctrl", context, _SET_CACHE_MODE, ctypes.c_long(0), None)


def _call(name: str, context: ssl.SSLContext, *arguments: object) -> int:
    if sys.implementation.name != "cpython":
        raise NotImplementedError
    try:
        function = getattr(_openssl(), name)
    except OSError, AttributeError, TypeError:
        raise NotImplementedError from None
    held = ctypes.c_void_p.from_address(id(context) + object.__basicsize__)
    return int(function(held, *arguments))


@functools.cache  # each library and each of its functions is a reference cycle
def _openssl() -> ctypes.CDLL:
    import _ssl

    return ctypes.CDLL(getattr(_ssl, "__file__", None))  # a statically linked _ssl has no file
