"""Warns of client libraries that `report-cluster` or `report-role` misleads in replicated mode.

A library is known by CLIENT SETINFO. Whether it will fail depends on how it was configured, which
shows in its behaviour: it asks for the slot map, it asks Sentinel, or it connects to all nodes.

These are no alarms: the nodes are healthy, and no client may make `respkv cluster check` fail.
"""

import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final
from urllib.parse import quote

from respkv.base.config import Config
from respkv.data.wire.reply import Reply
from respkv.data.wire.run import Argv
from respkv.replication.cluster.info_parser import CLIENT_ADVICE_PREFIX, CLIENT_WARNING_PREFIX
from respkv.server.node.clients.session import Session

logger = logging.getLogger("respkv")

# A node RPC. Its arguments identify applications, and the reply lists those that are not connected.
ABSENT_CLIENTS: Final = b"ABSENT-CLIENTS"

REVIEW_MS: Final = 2_000  # also the time that an application has to connect to the other nodes
RECENT_MS: Final = 10_000  # so long after its last connection, an application counts as connected
KEEP_MS: Final = 600_000  # a warning outlasts its application, which may have crashed
LOG_MS: Final = 3_600_000  # between two log lines for one kind of warning
APPLICATIONS_MAX: Final = 1024
TEXT_BYTES_MAX: Final = 100

_GO: Final = (b"rueidis", b"valkey")  # the second is valkey-go
DOTNET: Final = (b"SE.Redis", b"NRedisStack")  # prefixes: frameworks append their own names

# What goes wrong and the next step, by kind of warning
_TEXTS: Final = {
    "cluster": (
        "takes the nodes for a cluster because report-cluster is auto, and will panic at a "
        "command with keys of two slots",
        "run CONFIG SET report-cluster no, and restart the application with a single address. If "
        "other applications use cluster clients, set ForceSingleClient in this one instead. If it "
        "is meant to be a cluster client, run CONFIG SET report-cluster slots",
    ),
    "role": (
        "is not connected to all nodes, and cannot write while its node is a follower because "
        "the nodes report their actual roles",
        "run CONFIG SET report-role master. If other applications use Sentinel or look for the "
        "master among the nodes, give this one the addresses of all nodes instead",
    ),
    "sentinel": (
        "seems to use Sentinel, and may not recover from a failover because report-role is master",
        "run CONFIG SET report-role actual. If other applications need report-role master, give "
        "this one the addresses of all nodes instead of Sentinel",
    ),
}


@dataclass
class _Application:
    """The connections that have the same `_identity`."""

    description: str
    host: str
    checks_role: bool
    first_seen_ms: int
    last_seen_ms: int
    client_id: int = 0  # of a Go library: the id of the last client that got the slot map
    uses_sentinel: bool = False
    reaches_all: bool | None = None  # None until the peers have answered


class LibraryWarnings:
    """The applications of one node that use such a library. Only replicated mode calls `tick`."""

    def __init__(
        self,
        config: Config,
        hides_role: Callable[[], bool],
        clients: dict[int, Session],
        monotonic_ms: Callable[[], int],
        call_peers: Callable[[list[int], Argv, Callable[[dict[int, Reply]], None]], None],
    ) -> None:
        self._config = config
        self._hides_role = hides_role
        self._clients = clients
        self._monotonic_ms = monotonic_ms
        self._call_peers = call_peers
        self._applications: dict[bytes, _Application] = {}  # by identity, oldest first
        self._sentinel_hosts: dict[str, int] = {}  # when each last asked, oldest first
        self._log_due_ms: dict[str, int] = {}  # by kind
        self._review_due_ms = 0

    def record_library(self, client: Session) -> None:
        """Note that a client has named its library."""
        if client.library.name.startswith(DOTNET):
            self._record(client)

    def record_slot_map(self, client: Session) -> None:
        """Note that a client was given the slot map."""
        if client.library.name in _GO:
            self._record(client).client_id = client.id

    def record_sentinel_request(self, host: str) -> None:
        """Note who asks Sentinel. StackExchange.Redis does not name itself on that port."""
        self._sentinel_hosts.pop(host, None)
        self._sentinel_hosts[host] = self._monotonic_ms()
        if len(self._sentinel_hosts) > APPLICATIONS_MAX:
            del self._sentinel_hosts[next(iter(self._sentinel_hosts))]

    def _record(self, client: Session) -> _Application:
        identity, now_ms = _identity(client), self._monotonic_ms()
        known = self._applications.get(identity)
        if known is not None and now_ms - known.last_seen_ms <= RECENT_MS:
            known.last_seen_ms = now_ms
            return known
        name = f" named {_escaped(client.name)}" if client.name else ""
        description = f"the {_escaped(client.library.name)} client{name} at {client.host}"
        self._applications[identity] = _Application(
            description, client.host, client.library.name not in _GO, now_ms, now_ms
        )
        if len(self._applications) > APPLICATIONS_MAX:
            del self._applications[next(iter(self._applications))]
        return self._applications[identity]

    def tick(self, reachable_peers: Callable[[], list[int]]) -> None:
        """Review the applications when that is due."""
        if not self._applications or (now_ms := self._monotonic_ms()) < self._review_due_ms:
            return
        self._review_due_ms = now_ms + REVIEW_MS
        for client in self._clients.values():
            is_dotnet = client.library.name.startswith(DOTNET)
            if is_dotnet and (known := self._applications.get(_identity(client))):
                known.last_seen_ms = now_ms
        undecided = {}
        for identity, each in list(self._applications.items()):
            if each.client_id in self._clients:
                each.last_seen_ms = now_ms
            elif now_ms - each.last_seen_ms > KEEP_MS:
                del self._applications[identity]
            elif each.checks_role and now_ms - each.first_seen_ms >= REVIEW_MS:
                asked_ms = self._sentinel_hosts.get(each.host)
                if asked_ms is not None and abs(asked_ms - each.first_seen_ms) <= RECENT_MS:
                    each.uses_sentinel = True
                if not each.reaches_all and now_ms - each.last_seen_ms <= RECENT_MS:
                    undecided[identity] = each
        if undecided and not self._hides_role():
            self._ask_peers(reachable_peers(), undecided)
        self._log()

    def _ask_peers(self, peers: list[int], undecided: dict[bytes, _Application]) -> None:
        def answered(replies: dict[int, Reply]) -> None:
            if lists := [each for each in replies.values() if isinstance(each, list)]:
                absent = {identity for each in lists for identity in each}
                for identity, application in undecided.items():
                    application.reaches_all = identity not in absent
                self._log()

        self._call_peers(peers, [ABSENT_CLIENTS, *undecided], answered)

    def handle_request(self, _: int, argv: Argv, answered: Callable[[Reply], None]) -> None:
        """Answer `ABSENT_CLIENTS`."""
        since_ms = self._monotonic_ms() - RECENT_MS
        present = {key for key, each in self._applications.items() if each.last_seen_ms >= since_ms}
        answered([identity for identity in argv[1:] if identity not in present])

    def _kind(self, application: _Application) -> str:
        """Return the kind of warning that applies with the current options; empty for none."""
        if not application.checks_role:  # `slots` and `nodes` say that cluster clients are wanted
            return "cluster" if self._config["report-cluster"] == "auto" else ""
        if self._hides_role():
            return "sentinel" if application.uses_sentinel else ""
        return "role" if application.reaches_all is False and not application.uses_sentinel else ""

    def _warnings(self) -> dict[str, tuple[str, str]]:
        """Return what goes wrong and the next step, for one application of each kind."""
        if not self._applications or self._config["cluster-enabled"]:
            return {}
        examples = {self._kind(each): each for each in self._applications.values()}
        return {
            kind: (f"{examples[kind].description} {what}", advice)
            for kind, (what, advice) in _TEXTS.items()
            if kind in examples
        }

    def _log(self) -> None:
        now_ms = self._monotonic_ms()
        for kind, (what, advice) in self._warnings().items():
            if now_ms >= self._log_due_ms.get(kind, now_ms):
                self._log_due_ms[kind] = now_ms + LOG_MS
                logger.warning("%s: %s", what, advice)

    def info_fields(self) -> dict[str, object]:
        """Return two INFO fields for each warning."""
        fields: dict[str, object] = {}
        for kind, (what, advice) in self._warnings().items():
            fields |= {CLIENT_WARNING_PREFIX + kind: what, CLIENT_ADVICE_PREFIX + kind: advice}
        return fields


def _identity(client: Session) -> bytes:
    """Return what the connections of one application have in common, on all nodes.

    StackExchange.Redis names them after its machine. A proxy hides that machine's address.
    """
    return b"%d %b" % (
        client.library.name in _GO,
        client.name[:TEXT_BYTES_MAX] or client.host.encode(),
    )


def _escaped(text: bytes) -> str:
    """Percent-encode a client's text: parsers of INFO split a value at `,` and `=`."""
    return quote(text[:TEXT_BYTES_MAX], safe="()")
