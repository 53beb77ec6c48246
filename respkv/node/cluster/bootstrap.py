"""Forms the cluster: carries the questions of cluster/forming to the peers' client ports."""

import asyncio
import contextlib
import logging
import time
from typing import Any, Final

from hiredis import ReplyError

from respkv.cluster.bootstrap import FormingNode
from respkv.cluster.join import Answer
from respkv.network.peer.tls import PeerTls
from respkv.network.reply_reader import ReplyReader, read_reply, send_request
from respkv.network.resolver import NameResolver
from respkv.wire.run import encode_command

logger = logging.getLogger("respkv")

RETRY_SECONDS: Final = 0.05
WAITING_SECONDS: Final = 1.0  # before the log names the nodes that have not answered
NEWCOMER_RETRY_SECONDS: Final = 0.5
ANSWER_SECONDS: Final = 2.0
REPLY_BYTES_MAX: Final = 1 << 20


async def form(forming: FormingNode, tls: PeerTls) -> None:
    """Ask the peers until this node is a confirmed member; without peers, form a cluster alone."""
    shown: set[str] = set()
    names = NameResolver()
    late = time.monotonic() + WAITING_SECONDS
    if not forming.peers and not forming.kept.is_confirmed:
        forming.form_alone()
    while not forming.kept.is_confirmed:
        complaints = await _round(forming, names, tls)
        prefix = "" if forming.is_newcomer else "the cluster does not form: "
        if forming.missing and not forming.is_newcomer and time.monotonic() > late:
            missing = ", ".join(forming.missing)
            complaints.append(f"it waits for {missing}: no answer yet")
        for complaint in complaints:
            if complaint not in shown:
                shown.add(complaint)
                logger.warning("%s%s", prefix, complaint)
        if not forming.kept.is_confirmed:
            newcomer = forming.is_newcomer
            await asyncio.sleep(NEWCOMER_RETRY_SECONDS if newcomer else RETRY_SECONDS)


async def _round(forming: FormingNode, names: NameResolver, tls: PeerTls) -> list[str]:
    questions = forming.round()
    question = next(questions)
    while True:
        asked = encode_command(forming.command(question))
        answers = await asyncio.gather(*(_ask(peer, names, asked, tls) for peer in forming.peers))
        try:
            question = questions.send(answers)
        except StopIteration as end:
            complaints: list[str] = end.value
            return complaints


async def _ask(peer: tuple[str, int], names: NameResolver, asked: bytes, tls: PeerTls) -> Answer:
    try:
        reader, writer = await asyncio.wait_for(_connect(peer, names, tls), ANSWER_SECONDS)
        try:
            send_request(writer, asked)
            reply = read_reply(reader, ReplyReader(REPLY_BYTES_MAX))
            return _understood(await asyncio.wait_for(reply, ANSWER_SECONDS))
        finally:
            writer.close()
    except (OSError, UnicodeError, TimeoutError, EOFError):
        return None  # not there yet
    except ValueError:
        return b""  # no reply of a respkv


async def _connect(
    peer: tuple[str, int], names: NameResolver, tls: PeerTls
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    host, port = peer
    context = tls.dialing if tls.is_wanted else None
    *others, last = await names.addresses(host, port)
    for address in others:
        with contextlib.suppress(OSError):
            return await asyncio.open_connection(address, port, ssl=context)
    return await asyncio.open_connection(last, port, ssl=context)


def _understood(reply: Any) -> Answer:
    if isinstance(reply, ReplyError):
        return b"-" + str(reply).encode()
    if isinstance(reply, list) and all(isinstance(field, bytes) for field in reply):
        return reply
    return b"+OK" if reply == b"OK" else b""
