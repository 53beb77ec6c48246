"""Refuses a cut-over during which Sentinel could send clients to a master that is not paused."""

import re
import time
from contextlib import suppress
from typing import Final

from respkv.replication.cluster.info_parser import parse_info_value
from respkv.tools.migration.errors import MigrationError
from respkv.tools.migration.server import Server
from respkv.tools.remote.client import ErrorReply, Unreachable
from respkv.tools.remote.slot_map import Address

LISTENING_SECONDS: Final = 3.0  # a Sentinel sees a promotion within 1 s, and publishes every 2 s
_CHANNEL: Final = "__sentinel__:hello"
_SENTINEL: Final = re.compile(rb" name=sentinel-[0-9a-f]{8}-(cmd|pubsub) ")  # in CLIENT LIST


def check_sentinel(server: Server, master: Address) -> None:
    """Raise MigrationError if Sentinel has promoted a replica, or a pause would make it do so.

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
    for host, port in _announced_masters(server, master) - {master}:
        if _is_other_server(server, (host, port), master):
            raise MigrationError(
                f"Sentinel has failed over to {host}:{port}: run the command with that URL"
            )


def _announced_masters(server: Server, master: Address) -> set[Address]:
    """Listen to the Sentinels. For some seconds after a failover, the old master knows nothing."""
    found, deadline = set(), time.monotonic() + LISTENING_SECONDS
    with server.connect(master, LISTENING_SECONDS) as client, suppress(Unreachable):
        try:
            client.call("SUBSCRIBE", _CHANNEL)
        except ErrorReply:
            raise MigrationError(
                f"the cut-over must check that Sentinel has not failed over: give the source's user "
                f"+subscribe &{_CHANNEL}, or stop all writers and add --no-pause"
            ) from None
        while time.monotonic() < deadline:
            fields = client.receive()[2].decode(errors="replace").split(",")
            if len(fields) == 8 and fields[6].isdecimal():
                found.add((fields[5], int(fields[6])))
    return found


def _is_other_server(server: Server, announced: Address, master: Address) -> bool:
    """One server may have several addresses, and Sentinel's may be unreachable from here."""
    with suppress(MigrationError):
        return server.info(announced, "server")["run_id"] != server.info(master, "server")["run_id"]
    return False


def _may_be_promoted(server: Server, replica: Address) -> bool:
    with suppress(MigrationError):
        return server.info(replica, "replication").get("slave_priority") != "0"
    return True
