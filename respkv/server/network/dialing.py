"""Connects a tool to a node, also while the node's listen queue turns most clients away.

The kernel repeats an unanswered attempt only once a second. So a second socket tries anew every
`RETRY_SECONDS`, while the first one stays open for a host that is further away than that.
"""

import errno
import os
import selectors
import socket
import time
from collections.abc import Generator
from contextlib import closing, suppress
from typing import Any, Final

POLL_SECONDS_MIN: Final = 0.0005
RETRY_SECONDS: Final = 0.016
_UNDER_WAY: Final = (0, errno.EINPROGRESS, errno.EWOULDBLOCK)

Dialing = Generator[float, None, socket.socket]  # yields the seconds to sleep


def dial(host: str, port: int, timeout: float) -> socket.socket:
    """Do what `socket.create_connection` does."""
    steps = dialing(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM), timeout)
    with closing(steps):
        try:
            while True:
                time.sleep(next(steps))
        except StopIteration as end:
            link: socket.socket = end.value
    link.settimeout(timeout)
    return link


def dialing(addresses: list[Any], timeout: float) -> Dialing:
    """Return a non-blocking connection to one of the results of `getaddrinfo`.

    Raises:
        OSError: the error of the last address. Each gets the whole timeout.
    """
    *others, last = addresses
    for family, *_, address in others:
        with suppress(OSError):
            return (yield from _dialing_address(family, address, timeout))
    return (yield from _dialing_address(last[0], last[-1], timeout))


def _dialing_address(family: int, address: Any, timeout: float) -> Dialing:
    deadline, seconds = time.monotonic() + timeout, POLL_SECONDS_MIN
    links: list[socket.socket] = []
    selector = selectors.DefaultSelector()

    def attempt() -> None:
        if len(links) > 1:
            selector.unregister(links[-1])
            links.pop().close()
        links.append(link := socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP))
        link.setblocking(False)
        _check(link.connect_ex(address))
        selector.register(link, selectors.EVENT_WRITE, link)

    try:
        attempt()
        while not (ended := selector.select(0)):
            if time.monotonic() >= deadline:
                raise TimeoutError("timed out")
            if seconds >= RETRY_SECONDS:
                attempt()
            yield seconds
            seconds = min(2 * seconds, RETRY_SECONDS)
        link: socket.socket = ended[0][0].data
        _check(link.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR))
        links.remove(link)
        return link
    finally:
        selector.close()
        for link in links:
            link.close()


def _check(number: int) -> None:
    if number not in _UNDER_WAY:
        raise OSError(number, os.strerror(number))
