"""Pauses the writes of all masters, so that the source recovers by itself if this process dies."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from respkv.data.keyspace.slots import tag_of
from respkv.tools.migration.errors import MigrationError, ServerUnavailable
from respkv.tools.migration.live.sentinel import check_sentinel
from respkv.tools.migration.server import Server, Shard
from respkv.tools.remote.client import ErrorReply, Unreachable

LEASE_MS: Final = 10_000
RENEWAL_SECONDS: Final = 2.0
PROBE_SECONDS: Final = 1.0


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
def paused_writes(
    server: Server, shards: list[Shard], is_final: Callable[[], bool]
) -> Iterator[Callable[[int], None]]:
    """Keep writes paused by renewing a short pause. If the body fails, they resume at once.

    They do not if `is_final` returns True: the pause then belongs to a cut-over that has succeeded.
    Nor where they were paused before, unless the body has extended the pause with the yielded function.
    """
    for shard in shards:
        check_sentinel(server, shard.address)
    to_resume = [shard for shard in shards if not is_paused(server, shard)]
    ended = threading.Event()

    def extend(duration_ms: int) -> None:
        to_resume[:] = shards
        pause_writes(server, shards, duration_ms)

    def renew() -> None:
        while not ended.wait(RENEWAL_SECONDS):
            with suppress(MigrationError):  # the caller pauses once more, and drains after that
                pause_writes(server, shards, LEASE_MS)

    renewer = threading.Thread(target=renew, daemon=True)
    renewer.start()
    try:
        try:
            pause_writes(server, shards, LEASE_MS)
            yield extend
        finally:
            ended.set()
            renewer.join()
    except BaseException:
        for shard in () if is_final() else to_resume:
            with suppress(MigrationError):
                server.call(shard.address, "CLIENT", "UNPAUSE")
        raise


def is_paused(server: Server, shard: Shard) -> bool:
    """Probe with PFCOUNT, which a pause holds and any reader may run: Redis' INFO does not tell."""
    key = f"respkv-probe{{{tag_of(shard.slots.index(1)).decode()}}}"
    try:
        with server.connect(shard.address, PROBE_SECONDS) as client, suppress(ErrorReply):
            client.call("PFCOUNT", key)
    except Unreachable, ServerUnavailable:
        return True
    return False
