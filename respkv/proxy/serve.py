"""Drives the proxy on an event loop: listeners, ticks and signals."""

import asyncio
import logging
import os
import signal
from contextlib import suppress
from typing import Final, cast

from respkv.base.config.parsers import shown_address
from respkv.proxy.admission import Admission
from respkv.proxy.errors import CLOSING
from respkv.proxy.host import TICK_SECONDS, Address
from respkv.proxy.monitoring import HttpConnection
from respkv.proxy.proxy import Proxy
from respkv.proxy.shared import Options
from respkv.proxy.sockets import SocketHost
from respkv.server.network.listener import ListeningPorts
from respkv.server.node.host.systemd import READY, notify
from respkv.tools.remote.reloading_tls import ReplaceableContext

logger = logging.getLogger("respkv")

BACKLOG: Final = 4096
KEEPALIVE_SECONDS: Final = 300  # as the default of a node
STOP_SECONDS: Final = 5.0  # for the commands in flight
LINGER_SECONDS: Final = 0.1  # for the last replies to leave


class UnsuitableNodes(Exception):
    """The proxy cannot serve these nodes; the text says why."""


async def serve(
    options: Options, tls: ReplaceableContext | None, address: Address, http: Address
) -> None:
    """Serve until SIGTERM or SIGINT.

    Raises:
        OSError: a port is not available.
        UnsuitableNodes: the first nodes that answer are unsuitable.
    """
    loop, proxy = asyncio.get_running_loop(), Proxy(SocketHost(tls), options)
    nodes = proxy.shared.nodes
    listener = ListeningPorts(
        lambda: cast(asyncio.Protocol, proxy.accept()),
        "--bind or --port",
        BACKLOG,
        Admission(proxy.shared.links),
    )
    listener.listen([address[0]], address[1])
    listener.keep_alive(KEEPALIVE_SECONDS)
    if http[1]:
        options_text = "--http-bind or --http-port"
        pages = ListeningPorts(lambda: cast(asyncio.Protocol, HttpConnection(proxy)), options_text)
        pages.listen([http[0]], http[1])
    for number in (signal.SIGTERM, signal.SIGINT):
        with suppress(NotImplementedError):  # on Windows
            loop.add_signal_handler(number, proxy.stop)
    logger.info("listening on %s", shown_address(*address))
    notify(os.environ.get("NOTIFY_SOCKET", ""), READY)
    while not proxy.is_stopping:
        proxy.tick()
        if nodes.refusal and not nodes.has_started:
            proxy.end_sessions(nodes.refusal.encode())
            raise UnsuitableNodes(nodes.refusal)
        await asyncio.sleep(TICK_SECONDS)
    listener.close()
    deadline = loop.time() + STOP_SECONDS
    while proxy.shared.sessions and loop.time() < deadline:
        proxy.stop()  # also for the clients that were accepted meanwhile
        proxy.tick()
        await asyncio.sleep(TICK_SECONDS)
    proxy.end_sessions(CLOSING)
    nodes.close()
    await asyncio.sleep(LINGER_SECONDS)
    logger.info("stopped")
