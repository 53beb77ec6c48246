"""All that the proxy needs from its machine. `sockets.py` has the real one, and tests simulate it."""

from collections.abc import Callable
from typing import Final, Protocol

Address = tuple[str, int]
TICK_SECONDS: Final = 0.05  # between two calls of `Proxy.tick`, which is the only timer


class Transport(Protocol):
    """The part of an asyncio transport that the proxy uses."""

    def write(self, data: bytes) -> None: ...
    def write_eof(self) -> None: ...
    def close(self) -> None: ...
    def abort(self) -> None: ...
    def is_closing(self) -> bool: ...
    def pause_reading(self) -> None: ...
    def resume_reading(self) -> None: ...
    def get_extra_info(self, name: str) -> object: ...


class Receiver(Protocol):
    """An asyncio protocol."""

    def connection_made(self, transport: Transport) -> None: ...
    def data_received(self, data: bytes) -> None: ...
    def eof_received(self) -> bool: ...
    def connection_lost(self, error: Exception | None) -> None: ...
    def pause_writing(self) -> None: ...
    def resume_writing(self) -> None: ...


class Host(Protocol):
    """Time, randomness and connections."""

    def now(self) -> float:
        """Return monotonic seconds, which are above 0."""

    def unix_us(self) -> int:
        """Return the Unix time in microseconds; it may jump either way."""

    def random_bytes(self, count: int) -> bytes:
        """Return bytes that no other proxy draws."""

    def connect(self, address: Address, receiver: Receiver) -> Callable[[], object]:
        """Begin to connect, and return what cancels that until the receiver's first event."""

    def is_dropping(self, transport: Transport) -> bool:
        """Return whether the node's host has not acknowledged several retransmissions."""

    def has_waited(self, transport: Transport) -> bool:
        """Return whether a client has closed some time after its last bytes, as at a timeout."""
