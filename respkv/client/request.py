"""One call or pipeline across all its attempts: its tickets, and the decision to try again."""

import os
import time
from base64 import b64encode
from collections.abc import Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, Final, Self

from redis import exceptions

from respkv.client.commands import Kind, kind_of

RETRY_SECONDS: Final = 30.0  # from the first failure
PAUSE_SECONDS_MAX: Final = 0.5
CLOCK_MARGIN_US: Final = 60_000_000

_TRANSIENT: Final = (
    *(exceptions.ConnectionError, exceptions.TimeoutError, exceptions.ClusterError),
    *(exceptions.SlotNotCoveredError, exceptions.AskError),
)
_PERMANENT: Final = (exceptions.AuthenticationError, exceptions.MaxConnectionsError)

current_request: Final[ContextVar["Request | None"]] = ContextVar("request", default=None)
# redis-py answers NOSCRIPT by loading the script and calling it again. If an earlier attempt may
# still arrive, that call must have the same ticket.
_lacking_script: Final[ContextVar["Request | None"]] = ContextVar("lacking", default=None)


class Name(str):
    """The name of one command of a request."""

    kind = Kind.OTHER
    step = -1  # assigned when it is first sent
    _parts: dict[int, "Name"] | None = None

    def part(self, slot: int) -> "Name":
        """Return the name of one slot's share, for a command that redis-py splits by slot."""
        self._parts = self._parts or {}
        part = self._parts.setdefault(slot, Name(self))
        part.kind = self.kind
        return part


def with_own_names(name: object, splits: Any) -> Any:
    """Give each result of redis-py's `_split_multi_shard_command` a step of its own."""
    if not (splits and isinstance(name, Name)) or len(splits) == 1:
        return splits
    return [(slot, (name.part(slot), *args[1:]), *rest) for slot, args, *rest in splits]


@dataclass
class Identity:
    """A client id of RESPKV.ONCE. It serves one request at a time."""

    id: str
    process: int
    sequence: int = 0


class Retries:
    """What the requests of one client share. It is safe in threads, tasks and forks."""

    def __init__(self, is_cluster: bool, seconds: float = RETRY_SECONDS) -> None:
        self.is_cluster = is_cluster
        self.seconds = seconds
        self.idle: list[Identity] = []
        self._offset_us = 0  # added to a clock that is far behind the servers'

    def adopt(self, made: Any, subclass: type) -> Any:
        """Turn an object that redis-py has made into one of ours; constructors vary by version."""
        made.__class__ = subclass
        made.retries = self
        return made

    def request_for(self, args: tuple[Any, ...]) -> tuple["Request", tuple[Any, ...]]:
        """Return the request for a single command, and its arguments with a `Name`."""
        request = _lacking_script.get()
        if request is not None and request.retries is self and request.args == args:
            _lacking_script.set(None)
        else:
            request = Request(self)
            request.args = request.named(args)
        return request, request.args

    def take_identity(self) -> Identity:
        """Return an identity that no other request uses, with a new sequence."""
        try:
            while (identity := self.idle.pop()).process != os.getpid():
                pass
        except IndexError:
            identity = Identity(b64encode(os.urandom(12)).decode(), os.getpid())
        identity.sequence = max(identity.sequence + 1, time.time_ns() // 1000 + self._offset_us)
        return identity

    def stay_above(self, horizon: int) -> None:
        """Keep later sequences above those that a server has forgotten."""
        behind_us = horizon - time.time_ns() // 1000
        if behind_us >= self._offset_us:
            self._offset_us = behind_us + CLOCK_MARGIN_US


class Request:
    """A context manager around all attempts."""

    def __init__(self, retries: Retries) -> None:
        self.args: tuple[Any, ...] = ()  # of a single command
        self.is_watching = False  # it is a transaction with watched keys
        self.is_in_doubt = False  # a connection was lost after a write had been sent
        self.retries = retries
        self._identity: Identity | None = None
        self._steps = 0
        self._writes = False
        self._is_queueing = False  # between MULTI and EXEC
        self._is_repeatable = True
        self._is_expired = False
        self._failures = 0
        self._deadline = 0.0

    def __enter__(self) -> Self:
        self._token = current_request.set(self)
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        current_request.reset(self._token)
        if kind is exceptions.NoScriptError and self.is_in_doubt:
            _lacking_script.set(self)
        elif self._identity is not None and not self._is_expired:
            self.retries.idle.append(self._identity)

    def named(self, args: Sequence[Any]) -> tuple[Any, ...]:
        """Return a command's arguments with a `Name`. Pass a pipeline's commands last to first."""
        name = Name(args[0].decode() if isinstance(args[0], bytes) else args[0])
        name.kind = kind_of(args, self.retries.is_cluster)
        if name.kind is Kind.READ and self._writes:
            name.kind = Kind.WRITE  # read again, it would see the writes that follow it
        self._writes |= name.kind is Kind.WRITE
        return name, *args[1:]

    def wrapped(self, args: tuple[Any, ...]) -> tuple[Any, ...]:
        """Return the arguments to send for a command, which may be one of redis-py's own."""
        name = args[0]
        if name == "MULTI":
            self._is_queueing = True
        elif name == "EXEC":
            self._is_queueing = False
            # Watches end with their connection, so a later attempt only asks what has happened.
            is_settling = self.is_watching and (self._failures or self._identity is not None)
            if self._writes or is_settling:
                # A caller may queue MULTI and EXEC itself, several times in one pipeline.
                step = self._step_of(name) if isinstance(name, Name) else 0
                return *self._ticket(step), "DISCARD" if is_settling else "EXEC"
        elif isinstance(name, Name):
            if self._is_queueing:
                self._writes |= name.kind is Kind.UNREPEATABLE  # nothing blocks in a transaction
                self._writes |= name.upper().endswith("PUBLISH")
            elif name.kind is Kind.WRITE:
                return *self._ticket(self._step_of(name)), *name.split(), *args[1:]
            elif name.kind is Kind.UNREPEATABLE:
                self._is_repeatable = False
        return args

    def note_disconnect(self) -> None:
        """Record that a connection has closed."""
        self.is_in_doubt = self._identity is not None

    def note_expiry(self, horizon: int) -> None:
        """Record an ONCEEXPIRED error: the identity is of no further use."""
        self._is_expired = True
        self.retries.stay_above(horizon)

    def pause_after(self, error: Exception) -> float | None:
        """Return the seconds to wait before another attempt, or None to give up."""
        if self._is_expired and self._is_repeatable and not self.is_in_doubt and self._steps <= 1:
            self._identity, self._is_expired = None, False  # its only write was never run
        elif isinstance(error, exceptions.WatchError):
            if self._failures or not self.is_in_doubt:
                return None
        elif not (self._is_repeatable and is_transient(error)):
            return None
        if not self._failures:
            self._deadline = time.monotonic() + self.retries.seconds
        elif time.monotonic() >= self._deadline:
            return None
        self._failures += 1
        return min(PAUSE_SECONDS_MAX, 0.005 * self._failures**2)

    def _step_of(self, name: Name) -> int:
        if name.step < 0:
            name.step = self._steps = self._steps + 1
        return name.step

    def _ticket(self, step: int) -> tuple[str, str, str]:
        self._identity = self._identity or self.retries.take_identity()
        return "RESPKV.ONCE", self._identity.id, f"{self._identity.sequence}.{step}"


def is_transient(error: object) -> bool:
    """Return whether an error may pass with a failover or a restart."""
    if isinstance(error, exceptions.RedisClusterException) and error.__cause__ is not None:
        return is_transient(error.__cause__)
    if type(error) is exceptions.RedisClusterException:
        return "slots are not covered" in str(error) or "cannot be connected" in str(error)
    return isinstance(error, _TRANSIENT) and not isinstance(error, _PERMANENT)
