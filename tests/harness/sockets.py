"""Blocking sockets on virtual time: instead of waiting, a call runs the simulated world."""

import errno
from collections.abc import Callable
from typing import Any

import redis
from greenlet import getcurrent, greenlet
from redis._parsers import _RESP2Parser, _RESP3Parser

from respkv.testing.simulation.machine import Machine
from respkv.testing.simulation.wire import Wire
from respkv.testing.simulation.world import SECOND, World
from tests.harness.wait import WAIT_TIMEOUT_SECONDS


class Task(greenlet):
    """A greenlet that runs a client concurrently with the test. It may block only on sockets."""

    def __init__(self, world: World, work: Callable[[], Any]) -> None:
        super().__init__()
        self.error: BaseException | None = None
        self._world = world
        self._work = work
        self._result: Any = None
        self.wake()

    def run(self) -> None:
        """Run the function, and store its outcome for `result`."""
        try:
            self._result = self._work()
        except (Exception, BaseExceptionGroup) as error:
            self.error = error

    def wake(self, delay: int = 0) -> None:
        """Resume the task after `delay` microseconds."""
        self._world.after(delay, lambda: self.dead or self.switch())

    def result(self) -> Any:
        """Wait for the task to finish; return its result, or raise its exception."""
        assert _block(self._world, lambda: self.dead, WAIT_TIMEOUT_SECONDS), (
            "the task did not finish"
        )
        error, self.error = self.error, None
        if error is not None:
            raise error
        return self._result


def _block(world: World, condition: Callable[[], object], seconds: float) -> bool:
    """Let virtual time pass until the condition holds; return False if it does not in time."""
    deadline = world.now + round(seconds * SECOND)
    current = getcurrent()
    while not condition():
        if world.now >= deadline:
            return False
        if isinstance(current, Task):
            current.wake(deadline - world.now)
            current.parent.switch()
        else:
            world.run_until(min(deadline, world.next_time()))
    return True


def let_pass(world: World, seconds: float) -> None:
    """Let virtual time pass, in a task too."""
    _block(world, lambda: False, seconds)


class VirtualSocket:
    """The methods of a blocking socket that clients use, connected to a simulated node."""

    def __init__(self, machine: Machine, own_port: int, seconds: float | None) -> None:
        self._world = machine.world
        self._seconds = seconds
        self._received = bytearray()
        self._has_ended = False
        self._reader: object = None  # the greenlet that is blocked in `recv`
        self.wire = Wire(self, self, own_port, machine)

    def __enter__(self) -> VirtualSocket:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def sendall(self, data: bytes) -> None:
        self.wire.near.write(data)

    def recv(self, size: int) -> bytes:
        """Return received bytes, or none at the end of the connection."""
        self._reader = getcurrent()
        seconds = WAIT_TIMEOUT_SECONDS if self._seconds is None else self._seconds
        is_readable = _block(self._world, lambda: self._received or self._has_ended, seconds)
        self._reader = None
        if not is_readable:
            raise TimeoutError("timed out") if seconds else BlockingIOError(errno.EAGAIN, "no data")
        data = bytes(self._received[:size])
        del self._received[:size]
        return data

    def settimeout(self, seconds: float | None) -> None:
        self._seconds = seconds

    def gettimeout(self) -> float | None:
        return self._seconds

    def getsockname(self) -> tuple[str, int]:
        return self.wire.near.get_extra_info("sockname")

    def getpeername(self) -> tuple[str, int]:
        return self.wire.near.get_extra_info("peername")

    def shutdown(self, _: int) -> None:
        self.close()

    def close(self) -> None:
        self.wire.near.close()

    def reset(self) -> None:
        """Close the connection by a reset, so that the node does not take it for half-closed."""
        self.wire.reset()

    # --- the event loop and protocol methods that `Wire` calls ---------------------------------

    def call_soon(self, call: Callable[[], object]) -> None:
        call()

    def connection_made(self, _: object) -> None:
        pass

    def data_received(self, data: bytes) -> None:
        self._received += data
        self._wake_reader()

    def eof_received(self) -> bool:
        return False

    def connection_lost(self, _: Exception | None) -> None:
        self._has_ended = True
        self._wake_reader()

    def _wake_reader(self) -> None:
        if isinstance(self._reader, Task):
            self._reader.wake()


def connection_class(connect: Callable[[int, float | None], VirtualSocket]) -> type:
    """Return a connection class for redis-py that gets its sockets from `connect(port, timeout)`."""

    class VirtualConnection(redis.Connection):
        def _connect(self) -> VirtualSocket:
            return connect(self.port, self.socket_timeout)

        def set_parser(self, wanted: type) -> None:
            # The hiredis parser polls a file descriptor, which a virtual socket lacks.
            # Older versions of redis-py set `protocol` later, and then call this again for RESP3.
            is_resp3 = int(getattr(self, "protocol", 2)) == 3
            parser = _RESP3Parser if is_resp3 else _RESP2Parser
            if wanted.__name__ == "ClusterParser":  # in redis-py 5, only this one knows MOVED
                parser = type("Parser", (parser,), {"EXCEPTION_CLASSES": wanted.EXCEPTION_CLASSES})
            super().set_parser(parser)

    return VirtualConnection
