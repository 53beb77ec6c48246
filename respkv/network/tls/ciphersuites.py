"""Sets the TLS 1.3 cipher suites, for which Python's ssl has no API before 3.15.

The fallback calls OpenSSL through ctypes, with the SSL_CTX pointer from the first field of the
Python object.
"""

import ctypes
import ssl
import sys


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
    if sys.implementation.name != "cpython":
        raise NotImplementedError
    import _ssl

    try:  # a statically linked _ssl has no __file__
        choose = ctypes.CDLL(getattr(_ssl, "__file__", None)).SSL_CTX_set_ciphersuites
    except (OSError, AttributeError):
        raise NotImplementedError from None
    choose.argtypes = [ctypes.c_void_p, ctypes.c_char_p]
    held = ctypes.c_void_p.from_address(id(context) + object.__basicsize__)
    if not choose(held, suites.encode()):
        raise ValueError("OpenSSL does not know one of them")
