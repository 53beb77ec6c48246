"""Chooses the ciphers of TLS 1.3, for which Python's ssl has no function before 3.15.

OpenSSL has one. It wants the context that a Python object holds in its first field.
"""

import ctypes
import ssl
import sys


def choose_suites(context: ssl.SSLContext, suites: str) -> None:
    """Let a context use these ciphers of TLS 1.3 only, as `openssl ciphers` names them.

    Raises:
        ValueError: OpenSSL does not know one of them.
        NotImplementedError: this Python does not let us.
    """
    chosen = getattr(context, "set_ciphersuites", None)
    if chosen is not None:
        try:
            chosen(suites)
        except ssl.SSLError as error:
            raise ValueError(str(error)) from None
        return
    if sys.implementation.name != "cpython":
        raise NotImplementedError
    import _ssl

    try:  # the module that is built into Python itself has no file
        choose = ctypes.CDLL(getattr(_ssl, "__file__", None)).SSL_CTX_set_ciphersuites
    except (OSError, AttributeError):
        raise NotImplementedError from None
    choose.argtypes = [ctypes.c_void_p, ctypes.c_char_p]
    held = ctypes.c_void_p.from_address(id(context) + object.__basicsize__)
    if not choose(held, suites.encode()):
        raise ValueError("OpenSSL does not know one of them")
