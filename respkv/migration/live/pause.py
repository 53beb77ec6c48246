"""Pauses the writes of all masters, so that the source recovers by itself if this process dies."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from respkv.migration.errors import MigrationError, ServerUnavailable
from respkv.migration.server import Server, Shard

LEASE_MS: Final = 10_000
RENEWAL_SECONDS: Final = 2.0


def pause_writes(server: Server, shards: list[Shard], duration_ms: int) -> None:
    """Pause writes for at least this long.

    Raises:
        MigrationError: some master is not paused.
    """
    for shard in shards:
        try:
            server.call(shard.address, "CLIENT", "PAUSE", str(duration_ms), "WRITE")
        except ServerUnavailable:
            raise
        except MigrationError as error:
            raise MigrationError(
                f"{error}. The cut-over needs CLIENT PAUSE WRITE of Redis 6.2: stop all writers "
                "yourself, and add --no-pause"
            ) from None


@contextmanager
def paused_writes(server: Server, shards: list[Shard]) -> Iterator[None]:
    """Keep writes paused by renewing a short pause. If the body fails, they resume at once."""
    ended = threading.Event()

    def renew() -> None:
        while not ended.wait(RENEWAL_SECONDS):
            with suppress(MigrationError):  # the caller pauses once more, and drains after that
                pause_writes(server, shards, LEASE_MS)

    renewer = threading.Thread(target=renew, daemon=True)
    renewer.start()
    try:
        try:
            pause_writes(server, shards, LEASE_MS)
            yield
        finally:
            ended.set()
            renewer.join()
    except BaseException:
        for shard in shards:
            with suppress(MigrationError):
                server.call(shard.address, "CLIENT", "UNPAUSE")
        raise
