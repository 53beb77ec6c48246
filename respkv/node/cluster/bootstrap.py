"""Network I/O for bootstrap: sends bootstrap and join requests to the peers' client ports."""

import asyncio
import contextlib
import logging
import time
from typing import Any, Final

from hiredis import ReplyError

from respkv.cluster.bootstrap import Bootstrapper
from respkv.cluster.join import Answer
from respkv.network.peer.tls import PeerTls
from respkv.network.reply_reader import ReplyReader, read_reply, send_request
from respkv.network.resolver import NameResolver
from respkv.wire.run import encode_command

logger = logging.getLogger("respkv")

RETRY_SECONDS: Final = 0.05
WAITING_SECONDS: Final = 1.0  # before the log names the nodes that have not answered
JOIN_RETRY_SECONDS: Final = 0.5
REPLY_TIMEOUT_SECONDS: Final = 2.0
REPLY_BYTES_MAX: Final = 1 << 20


async def run_bootstrap(bootstrapper: Bootstrapper, tls: PeerTls) -> None:
    """Poll the peers until this node is a confirmed member; without peers, bootstrap alone."""
    logged: set[str] = set()
    names = NameResolver()
    warn_at = time.monotonic() + WAITING_SECONDS
    if not bootstrapper.peers and not bootstrapper.store.is_confirmed:
        bootstrapper.bootstrap_alone()
    while not bootstrapper.store.is_confirmed:
        problems = await _round(bootstrapper, names, tls)
        if bootstrapper.store.is_confirmed:
            return
        prefix = "" if bootstrapper.is_joining else "cluster bootstrap is blocked: "
        if bootstrapper.missing and not bootstrapper.is_joining and time.monotonic() > warn_at:
            missing = ", ".join(bootstrapper.missing)
            problems.append(f"waiting for {missing}: no answer yet")
        for problem in problems:
            if problem not in logged:
                logged.add(problem)
                logger.warning("%s%s", prefix, problem)
        await asyncio.sleep(JOIN_RETRY_SECONDS if bootstrapper.is_joining else RETRY_SECONDS)


async def _round(bootstrapper: Bootstrapper, names: NameResolver, tls: PeerTls) -> list[str]:
    requests = bootstrapper.round()
    request = next(requests)
    while True:
        encoded = encode_command(bootstrapper.command(request))
        answers = await asyncio.gather(
            *(_call_peer(peer, names, encoded, tls) for peer in bootstrapper.peers)
        )
        try:
            request = requests.send(answers)
        except StopIteration as end:
            problems: list[str] = end.value
            return problems


async def _call_peer(
    peer: tuple[str, int], names: NameResolver, encoded: bytes, tls: PeerTls
) -> Answer:
    try:
        reader, writer = await asyncio.wait_for(_connect(peer, names, tls), REPLY_TIMEOUT_SECONDS)
        try:
            send_request(writer, encoded)
            reply = read_reply(reader, ReplyReader(REPLY_BYTES_MAX))
            return _parse_reply(await asyncio.wait_for(reply, REPLY_TIMEOUT_SECONDS))
        finally:
            writer.close()
    except (OSError, UnicodeError, TimeoutError, EOFError):
        return None  # the peer is not up yet
    except ValueError:
        return b""  # the peer is not a respkv node


async def _connect(
    peer: tuple[str, int], names: NameResolver, tls: PeerTls
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    host, port = peer
    context = tls.dialing if tls.is_required else None
    *others, last = await names.addresses(host, port)
    for address in others:
        with contextlib.suppress(OSError):
            return await asyncio.open_connection(address, port, ssl=context)
    return await asyncio.open_connection(last, port, ssl=context)


def _parse_reply(reply: Any) -> Answer:
    if isinstance(reply, ReplyError):
        return b"-" + str(reply).encode()
    if isinstance(reply, list) and all(isinstance(field, bytes) for field in reply):
        return reply
    return b"+OK" if reply == b"OK" else b""
