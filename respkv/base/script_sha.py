"""The name under which servers and clients know a script."""

from hashlib import sha1


def sha_of(source: bytes) -> bytes:
    """Return a script's SHA1 in hexadecimal, as EVALSHA takes it."""
    return sha1(source, usedforsecurity=False).hexdigest().encode()
