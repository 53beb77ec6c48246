"""Network I/O for bootstrap: sends bootstrap and join requests to the peers' client ports."""

import asyncio
import contextlib
import logging
import time
from typing import Any, Final

from hiredis import ReplyError

from respkv.base.config import Config
from respkv.data.wire.run import encode_command
from respkv.replication.cluster.addresses import bind_advice, bound_hosts
from respkv.replication.cluster.bootstrap import Bootstrapper
from respkv.replication.cluster.join import Answer
from respkv.replication.cluster.view import has_tls_links
from respkv.server.network.addresses import UNKNOWN, local_address
from respkv.server.network.peer.tls import PeerTls
from respkv.server.network.reply_reader import ReplyReader, read_reply, send_request
from respkv.server.network.resolver import NameResolver
from respkv.server.node.stats.readiness import WAITING_FOR_PEERS, WAITING_TO_JOIN, Readiness

logger = logging.getLogger("respkv")

RETRY_SECONDS: Final = 0.05
WAITING_SECONDS: Final = 1.0  # before the log names the nodes that have not answered
SLOW_RETRY_SECONDS: Final = 0.5  # of a joining node, and of any node after `FAST_SECONDS`
FAST_SECONDS: Final = 10.0
REPLY_TIMEOUT_SECONDS: Final = 2.0
REPLY_BYTES_MAX: Final = 1 << 20


class PeerCaller:
    """Sends one request to several client ports. `sources` has the local addresses used so far."""

    def __init__(self, tls: PeerTls) -> None:
        self.sources: set[str] = set()
        self._tls = tls
        self._names = NameResolver()

    async def ask(self, peers: list[tuple[str, int]], command: list[bytes]) -> list[Answer]:
        """Return each peer's answer, in the same order."""
        encoded = encode_command(command)
        return await asyncio.gather(*(self._call(peer, encoded) for peer in peers))

    async def _call(self, peer: tuple[str, int], encoded: bytes) -> Answer:
        try:
            async with asyncio.timeout(REPLY_TIMEOUT_SECONDS):
                reader, writer = await self._connect(*peer)
            try:
                if (source := local_address(writer)) != UNKNOWN:
                    self.sources.add(source[0])
                send_request(writer, encoded)
                async with asyncio.timeout(REPLY_TIMEOUT_SECONDS):
                    return _parse_reply(await read_reply(reader, ReplyReader(REPLY_BYTES_MAX)))
            finally:
                writer.close()
        except OSError, UnicodeError, TimeoutError, EOFError:
            return None  # the peer is not up yet
        except ValueError:
            return b""  # the peer is not a respkv node

    async def _connect(
        self, host: str, port: int
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        context = self._tls.dialing if self._tls.is_required else None
        *others, last = await self._names.addresses(host, port)
        for address in others:
            with contextlib.suppress(OSError):
                return await asyncio.open_connection(address, port, ssl=context)
        return await asyncio.open_connection(last, port, ssl=context)


class WaitReport:
    """Reports what a starting node waits for: each reason once in the log, and all to clients."""

    def __init__(self, readiness: Readiness) -> None:
        self._readiness = readiness
        self._logged: set[str] = set()
        self._began = time.monotonic()

    @property
    def retry_seconds(self) -> float:
        """The pause before the next round: short while the peers are probably starting too."""
        is_early = time.monotonic() - self._began < FAST_SECONDS
        return RETRY_SECONDS if is_early else SLOW_RETRY_SECONDS

    def update(
        self, code: str, headline: str, problems: list[str], missing: list[str], prefix: str = ""
    ) -> None:
        """Report the outcome of a round. `code` is for INFO, and `prefix` for the log."""
        silence = [f"no answer yet from {', '.join(missing)}"] if missing else []
        reasons = "; ".join([*problems, *silence])
        self._readiness.wait(code, f"{headline}: {reasons}" if reasons else headline)
        if time.monotonic() - self._began > WAITING_SECONDS:
            problems = [*problems, *[f"{headline}: {each}" for each in silence]]
        for problem in problems:
            if problem not in self._logged:
                self._logged.add(problem)
                logger.warning("%s%s", prefix, problem)


def unreachable_self(config: Config) -> list[str]:
    """Return the problem of a node that no address in `cluster-peers` leads to, if it is known."""
    problem = "this node does not answer at any address in cluster-peers"
    listed = {port for _, port in config["cluster-peers"]}
    own = {config["tls-port"], config["cluster-announce-tls-port"]}
    if has_tls_links(config) and not own & listed:
        return [f"{problem}: the nodes connect with TLS, so list each node's tls-port there"]
    if not bound_hosts(config):  # its name may not resolve yet
        return []
    return [f"{problem}: {bind_advice(config)}"]


async def run_bootstrap(
    bootstrapper: Bootstrapper, config: Config, tls: PeerTls, readiness: Readiness
) -> None:
    """Poll the peers until this node is a confirmed member; without peers, bootstrap alone."""
    if not bootstrapper.peers and not bootstrapper.store.is_confirmed:
        bootstrapper.bootstrap_alone()
    caller, report = PeerCaller(tls), WaitReport(readiness)
    bootstrapper.sources = caller.sources
    _report(bootstrapper, config, [], report)
    while not bootstrapper.store.is_confirmed:
        problems = await _round(bootstrapper, caller)
        if not bootstrapper.store.is_confirmed:
            _report(bootstrapper, config, problems, report)
            is_joining = bootstrapper.is_joining
            await asyncio.sleep(SLOW_RETRY_SECONDS if is_joining else report.retry_seconds)
    readiness.end_wait()


def _report(
    bootstrapper: Bootstrapper, config: Config, problems: list[str], report: WaitReport
) -> None:
    missing = bootstrapper.missing
    if bootstrapper.is_joining:
        headline = "this node waits to join a cluster"
        report.update(WAITING_TO_JOIN, headline, problems, [] if problems else missing)
        return
    if bootstrapper.misses_itself:
        problems = [*unreachable_self(config), *problems]
    headline, prefix = "this node waits for its peers", "cluster bootstrap is blocked: "
    report.update(WAITING_FOR_PEERS, headline, problems, missing, prefix)


async def _round(bootstrapper: Bootstrapper, caller: PeerCaller) -> list[str]:
    requests = bootstrapper.round()
    request = next(requests)
    while True:
        answers = await caller.ask(bootstrapper.peers, bootstrapper.command(request))
        try:
            request = requests.send(answers)
        except StopIteration as end:
            problems: list[str] = end.value
            return problems


def _parse_reply(reply: Any) -> Answer:
    if isinstance(reply, ReplyError):
        return b"-" + str(reply).encode()
    if isinstance(reply, list) and all(isinstance(field, bytes) for field in reply):
        return reply
    return b"+OK" if reply == b"OK" else b""
