"""A tool's connection to a listener whose queue is full."""

import socket
import sys

import pytest

from respkv.server.network.dialing import RETRY_SECONDS, dial, dialing

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="other systems round the backlog")


@pytest.fixture
def full_listener():
    listener = socket.create_server(("127.0.0.1", 0), backlog=0)
    with listener, socket.create_connection(listener.getsockname()):
        yield listener


def result_of(steps):
    """Run the steps without sleeping, so that the kernel has no time to repeat an attempt."""
    try:
        for _ in range(100):
            next(steps)
    except StopIteration as end:
        return end.value


def test_the_next_attempt_takes_a_place_that_has_become_free(full_listener):
    steps = dialing(socket.getaddrinfo(*full_listener.getsockname(), type=socket.SOCK_STREAM), 30)
    while next(steps) < RETRY_SECONDS:
        pass
    full_listener.accept()[0].close()
    with result_of(steps) as link, full_listener.accept()[0] as accepted:
        assert accepted.getpeername() == link.getsockname()


def test_a_queue_that_stays_full_is_a_timeout(full_listener):
    with pytest.raises(TimeoutError):
        dial(*full_listener.getsockname(), 0.05)


def test_an_address_that_refuses_is_skipped_unless_it_is_the_last():
    with socket.socket() as closed, socket.create_server(("127.0.0.1", 0)) as listener:
        closed.bind(("127.0.0.1", 0))
        with pytest.raises(ConnectionRefusedError):
            dial(*closed.getsockname(), 30)
        steps = dialing([(socket.AF_INET, each.getsockname()) for each in (closed, listener)], 30)
        with result_of(steps) as link:
            assert link.getpeername() == listener.getsockname()
