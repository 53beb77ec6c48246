"""Pauses the writes of all masters, so that the source recovers by itself if this process dies."""

import re
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from respkv.cluster.info_parser import parse_info_value
from respkv.commands.generic.cluster_scan import tag_of
from respkv.migration.errors import MigrationError, ServerUnavailable
from respkv.migration.server import Server, Shard
from respkv.remote.client import Refused, Unreachable
from respkv.remote.slot_map import Address

LEASE_MS: Final = 10_000
RENEWAL_SECONDS: Final = 2.0
PROBE_SECONDS: Final = 1.0
_SENTINEL: Final = re.compile(rb" name=sentinel-[0-9a-f]{8}-(cmd|pubsub) ")  # in CLIENT LIST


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
        _check_sentinel(server, shard.address)
    to_resume = [shard for shard in shards if not _is_paused(server, shard)]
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


def _is_paused(server: Server, shard: Shard) -> bool:
    """INFO does not say so in Redis, but a pause holds PFCOUNT, which any reader may run."""
    key = f"respkv-probe{{{tag_of(shard.slots.index(1)).decode()}}}"
    try:
        with server.connect(shard.address, PROBE_SECONDS) as client, suppress(Refused):
            client.call("PFCOUNT", key)
    except (Unreachable, ServerUnavailable):
        return True
    return False


def _check_sentinel(server: Server, master: Address) -> None:
    """Raise MigrationError if a pause would make Sentinel promote a replica, which is not paused.

    A pause blocks Sentinel's PUBLISH, and with it the PINGs on the same connection.
    """
    clients = b""
    with suppress(MigrationError):  # the user may lack this command
        clients = server.call(master, "CLIENT", "LIST")
    if not _SENTINEL.search(clients):
        return
    fields = map(parse_info_value, server.info(master, "replication").values())
    # An import is listed too, with the port 0.
    replicas = [(each["ip"], int(each["port"])) for each in fields if each.get("port", "0") != "0"]
    if names := ["{}:{}".format(*each) for each in replicas if _may_be_promoted(server, each)]:
        raise MigrationError(
            "Sentinel would take the pause for a failure, and promote a replica whose writes are "
            f"not imported: run CONFIG SET replica-priority 0 on {' and '.join(names)}, which "
            "must be reachable with the same login, or stop all writers and add --no-pause"
        )


def _may_be_promoted(server: Server, replica: Address) -> bool:
    with suppress(MigrationError):
        return server.info(replica, "replication").get("slave_priority") != "0"
    return True
