"""Connections to all nodes of a deployment. Each has a thread, so a frozen node delays no other."""

import time
from collections.abc import Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from dataclasses import dataclass, field
from typing import Any, Final

from respkv.tools.backup.errors import BackupError
from respkv.tools.remote.client import ErrorReply, RespClient, Unreachable
from respkv.tools.remote.layout import read_status
from respkv.tools.remote.refusals import (
    code_of,
    is_login_refused,
    is_unknown_command,
)
from respkv.tools.remote.slot_map import Address, parse_members
from respkv.tools.remote.target import Target

SOCKET_SECONDS: Final = 5.0
POLL_SECONDS: Final = 1.0  # how long a poll waits for a node that may lead a partition
GRACE_SECONDS: Final = 0.1  # how long it waits for the others
REFUSED_SECONDS: Final = 5.0  # how long a partition may be unavailable while a login is refused


class NodeLink:
    """A connection to one address. Only STATUS opens it, so its server is always identified."""

    def __init__(self, target: Target) -> None:
        self.address = f"{target.host}:{target.port}"
        self.failed_downloads = 0
        self._target = target.with_timeout(SOCKET_SECONDS)
        self._client: RespClient | None = None
        self._thread = ThreadPoolExecutor(1)
        self._last: Future[Any] | None = None

    def ask_status(self) -> Future[Status] | None:
        """Request the node's status; return None if an earlier request is still unanswered."""
        if self._last is not None and not self._last.done():
            return None
        self._last = self._thread.submit(self._status)
        return self._last

    def submit(self, *words: object) -> Future[Any]:
        """Send a subcommand of RESPKV.BACKUP. The future may raise ErrorReply or Unreachable."""
        return self._thread.submit(self._call, "RESPKV.BACKUP", *words)

    def close(self) -> None:
        """Close the connection, after the requests that have been submitted."""
        self._thread.submit(self._disconnect)
        self._thread.shutdown(wait=False)

    def _status(self) -> Status:
        if self._client is None:
            self._client = self._target.connect(binary=True)
        sent_ms = time.monotonic() * 1000
        fields = read_status(self._call)
        return Status(self, fields, sent_ms, time.monotonic() * 1000 - fields["waited_ms"])

    def _call(self, *words: object) -> Any:
        if self._client is None:
            raise Unreachable(f"no connection to {self.address}")
        try:
            return self._client.call(*map(str, words))
        except Unreachable:
            self._disconnect()
            raise

    def _disconnect(self) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None


@dataclass
class Status:
    """A node's reply to STATUS, which it began to handle between two monotonic times."""

    link: NodeLink
    fields: dict[str, Any]
    earliest_ms: float
    latest_ms: float


@dataclass
class ReplicaStatus:
    """One replica in a `Status`."""

    node: Status
    partition: int
    snapshot_index: int
    applied_index: int
    applied_term: int
    semantics: int
    # Set if a quorum has confirmed that all writes acknowledged before this log time are applied
    complete_ms: int | None = None


@dataclass
class Poll:
    """The replies of the nodes to one round of STATUS."""

    nodes: list[Status] = field(default_factory=list)
    replicas: dict[int, list[ReplicaStatus]] = field(default_factory=dict)  # by partition
    problems: list[str] = field(default_factory=list)  # of the nodes that did not reply

    @property
    def partitions(self) -> int:
        """The highest number of partitions that a node knows of; 0 without a reply."""
        return max([int(each.fields["partitions"]) for each in self.nodes], default=0)

    def add(self, status: Status) -> None:
        """Add a node's reply."""
        self.nodes.append(status)
        for fields in status.fields["replicas"]:
            replica = ReplicaStatus(status, **fields)
            self.replicas.setdefault(replica.partition, []).append(replica)

    def confirmed(self, partition: int) -> ReplicaStatus | None:
        """Return a replica that a quorum has confirmed to be current, or None."""
        replicas = self.replicas.get(partition, [])
        return next((each for each in replicas if each.complete_ms is not None), None)

    def is_complete(self) -> bool:
        """Return whether every partition has a confirmed replica."""
        return bool(self.nodes) and all(map(self.confirmed, range(self.partitions)))


class Nodes:
    """The nodes of one deployment, found through the node at `seed`. Not thread-safe.

    `ids` identify the deployment. If none are given, it is the deployment of the first reply.
    `others` are addresses of members that are known already.
    """

    def __init__(self, seed: Target, ids: list[str], others: Sequence[Address] = ()) -> None:
        self.ids = list(ids)
        self._seed = seed
        self._links = {
            each: NodeLink(seed.peer(*each)) for each in {(seed.host, seed.port), *others}
        }
        self._identified: list[NodeLink] = []  # replied to the last poll
        self._refused_since: float | None = None

    @property
    def has_replied(self) -> bool:
        """Whether a node of this deployment replied to the last poll."""
        return bool(self._identified)

    def connect(self) -> None:
        """Check that the seed node replies and can be backed up.

        Raises:
            BackupError, ErrorReply, Unreachable: it does not, or cannot.
        """
        self._seed.check_release()
        future = self._links[self._seed.host, self._seed.port].ask_status()
        try:
            if future is not None:
                future.result()
        except ErrorReply as refusal:
            if is_unknown_command(refusal):
                raise BackupError(
                    f"the server at {self._seed.host}:{self._seed.port} is not respkv: "
                    "name one with --host and --port"
                ) from None
            if code_of(refusal) != "LOADING":  # the polls wait for that to end
                raise

    def poll(self) -> Poll:
        """Ask all nodes for their status.

        Raises:
            BackupError: only nodes of another deployment reply, or the password is outdated.
        """
        poll = self._ask_all()
        if self._update_links(poll):
            poll = self._ask_all()
        return poll

    def addresses(self) -> list[Address]:
        """Return the addresses of all known nodes."""
        return list(self._links)

    def broadcast(self, *words: object) -> None:
        """Send a subcommand to the nodes that replied to the last poll, and wait briefly."""
        wait([link.submit(*words) for link in self._identified], GRACE_SECONDS)

    def close(self) -> None:
        """Close all connections."""
        for link in self._links.values():
            link.close()

    def _ask_all(self) -> Poll:
        poll, foreign = Poll(), []
        asked = {link: link.ask_status() for link in self._links.values()}
        pending = {future for future in asked.values() if future is not None}
        deadline = time.monotonic() + POLL_SECONDS
        while pending and (seconds := deadline - time.monotonic()) > 0:
            done, pending = wait(pending, seconds, FIRST_COMPLETED)
            for future in done:
                try:
                    status = future.result()
                except ErrorReply, Unreachable:
                    continue
                if self.ids and not set(self.ids) & set(status.fields["ids"]):
                    foreign.append(status.link.address)
                else:
                    self.ids = sorted({*self.ids, *status.fields["ids"]})
                    poll.add(status)
            if poll.is_complete():
                deadline = min(deadline, time.monotonic() + GRACE_SECONDS)
        self._identified = [status.link for status in poll.nodes]
        if foreign and len(foreign) == len(asked):
            raise BackupError(
                f"the server at {foreign[0]} is not the deployment that this backup holds: back it "
                "up to another URL. A deployment that was restored from this backup needs one too"
            )
        for link, reply in asked.items():
            if link.address in foreign:
                poll.problems.append(f"{link.address} belongs to another deployment")
            elif link not in self._identified:
                poll.problems.append(_problem_of(link, reply))
        self._check_logins(poll, [link for link, reply in asked.items() if _is_denied(reply)])
        return poll

    def _check_logins(self, poll: Poll, denied: list[NodeLink]) -> None:
        """Fail if refused logins keep the backup from continuing: only a restart can fix that."""
        if not denied or poll.is_complete():
            self._refused_since = None
            return
        if self._refused_since is None:
            self._refused_since = time.monotonic()
        is_lasting = time.monotonic() - self._refused_since >= REFUSED_SECONDS
        if is_lasting or len(denied) == len(self._links):
            raise BackupError(
                f"the server at {denied[0].address} refuses the login: run this command again with "
                "the current password, in RESPKV_REQUIREPASS_FILE or --password"
            )

    def _update_links(self, poll: Poll) -> bool:
        """Add links to members that did not reply, and drop those to former members.

        Return whether a link was added.
        """
        members = [
            member
            for status in poll.nodes
            for member in parse_members(status.fields["nodes"], self._seed.host)
        ]
        if not members:
            return False
        replied = {member.id for member in members if member.is_asked}
        by_address = {each.address: each for each in members}
        for address in (
            self._links.keys() - by_address.keys() - {(self._seed.host, self._seed.port)}
        ):
            # Without a quorum, the replies may be from nodes that have missed a new member.
            if poll.is_complete() and self._links[address] not in self._identified:
                self._links.pop(address).close()
        added = [
            address
            for address, member in by_address.items()
            if member.id not in replied and address not in self._links
        ]
        self._links |= {address: NodeLink(self._seed.peer(*address)) for address in added}
        return bool(added)


def _error_of(reply: Future[Status] | None) -> BaseException | None:
    return reply.exception() if reply is not None and reply.done() else None


def _is_denied(reply: Future[Status] | None) -> bool:
    error = _error_of(reply)
    return isinstance(error, ErrorReply) and is_login_refused(error)


def _problem_of(link: NodeLink, reply: Future[Status] | None) -> str:
    error = _error_of(reply)
    if isinstance(error, ErrorReply):
        return f"{link.address} replies: {error}"
    return str(error or f"no response from {link.address}")
