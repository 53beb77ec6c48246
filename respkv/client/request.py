"""One call or pipeline across all its attempts: its tickets, and the decision to try again."""

import os
import time
from base64 import b64encode
from collections.abc import Iterable, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, Final, Self

from redis import exceptions

from respkv.client.blocking import BlockingCall
from respkv.client.commands import SCRIPTS, Kind, kind_of
from respkv.client.errors import MARKED_ID_SUFFIX, add_server_advice, is_transient
from respkv.client.real_time import real_seconds

RETRY_SECONDS: Final = 30.0  # from the first failure
PAUSE_SECONDS_MAX: Final = 0.5
CLOCK_MARGIN_US: Final = 60_000_000
SERVED_SECONDS: Final = 1.0  # a node that keeps a call blocked for this long has ended an outage
_RETRY_SETTINGS: Final = ("retry", "cluster_error_retry_attempts")

_current: Final[ContextVar["Request | None"]] = ContextVar("request", default=None)


def current_request() -> "Request | None":
    """Return the running request. A task that was created during one does not keep it afterwards."""
    request = _current.get()
    return request if request is not None and request.is_running else None


class Name(str):
    """The name of one command of a request."""

    kind = Kind.OTHER
    is_script = False
    call: BlockingCall | None = None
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

    def __init__(
        self, is_cluster: bool, seconds: float = RETRY_SECONDS, settings: Iterable[str] = ()
    ) -> None:
        """`settings`: the names of those that the user has given to redis-py."""
        self._settings = frozenset(settings)
        self.has_own_timeout = "socket_timeout" in self._settings
        # Only its cluster clients resend commands without being asked to.
        self.restrains_redis_py = is_cluster and self._settings.isdisjoint(_RETRY_SETTINGS)
        self.is_cluster = is_cluster
        self.seconds = seconds
        self.idle: list[Identity] = []
        self._offset_us = 0  # added to a clock that is far behind the servers'

    def __reduce__(self) -> tuple[Any, ...]:
        # A copy must not share the identities.
        return Retries, (self.is_cluster, self.seconds, self._settings)

    def take_identity(self) -> Identity:
        """Return an identity that no other request uses, with a new sequence."""
        try:
            while (identity := self.idle.pop()).process != os.getpid():
                pass
        except IndexError:
            identity = Identity(b64encode(os.urandom(12)).decode() + MARKED_ID_SUFFIX, os.getpid())
        identity.sequence = max(identity.sequence + 1, time.time_ns() // 1000 + self._offset_us)
        return identity

    def stay_above(self, horizon: int) -> None:
        """Keep later sequences above those that a server has forgotten."""
        behind_us = horizon - time.time_ns() // 1000
        if behind_us >= self._offset_us:
            self._offset_us = behind_us + CLOCK_MARGIN_US


def adopt(pipeline: Any, subclass: type, retries: Retries | None) -> Any:
    """Turn a pipeline that redis-py has made into one of ours; constructors vary by version."""
    if retries is not None:
        pipeline.__class__, pipeline.retries = subclass, retries
    return pipeline


class Request:
    """A context manager around all attempts."""

    def __init__(self, retries: Retries) -> None:
        self.is_running = False
        self.is_watching = False  # it is a transaction with watched keys
        self.is_in_doubt = False  # a connection was lost after a write had been sent
        self.retries = retries
        self.blocking_calls: list[BlockingCall] = []
        self._identity: Identity | None = None
        self._steps = 0
        self._writes = False
        self._is_queueing = False  # between MULTI and EXEC
        self._is_repeatable = True
        self._sent_steps = 0  # with repeats, like `_expired_steps`
        self._expired_steps = 0
        self._was_refused = False
        self._has_keyless_script = False  # in cluster mode, where it cannot be wrapped
        self._failures = 0
        self._deadline = 0.0

    def __enter__(self) -> Self:
        self._token = _current.set(self)
        self.is_running = True
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if error is not None:
            add_server_advice(error)
        self.is_running = False
        _current.reset(self._token)
        if self._identity is not None and not self._expired_steps:
            self.retries.idle.append(self._identity)

    def named(self, args: Sequence[Any]) -> tuple[Any, ...]:
        """Return a command's arguments with a new `Name`."""
        name = Name(args[0].decode() if isinstance(args[0], bytes) else args[0])
        name.kind = kind_of(args, self.retries.is_cluster)
        name.is_script = name.kind is not Kind.WRITE and name.upper().startswith(SCRIPTS)
        self._writes |= name.kind is Kind.WRITE
        if name.kind is Kind.BLOCKING:
            name.call = BlockingCall((name, *args[1:]))
            self.blocking_calls.append(name.call)
        return name, *args[1:]

    def blocking_call(self, name: object) -> BlockingCall | None:
        """Return the call of a command that is being sent, if it may block."""
        return name.call if isinstance(name, Name) and not self._is_queueing else None

    def wrapped(self, args: tuple[Any, ...], has_watched: bool) -> tuple[Any, ...]:
        """Return the arguments to send for a command, which may be one of redis-py's own.

        `has_watched`: WATCH has been sent on the connection since it was opened.
        """
        name = args[0]
        if name == "MULTI":
            self._is_queueing = True
        elif name == "EXEC" or (self._is_queueing and name[:5] == "EXEC "):
            self._is_queueing = False
            # Watches end with their connection, so a later attempt only asks what has happened.
            is_settling = self.is_watching and (
                self._failures or self._identity is not None or not has_watched
            )
            if self._writes or is_settling:
                # A caller may queue MULTI and EXEC itself, several times in one pipeline.
                step = self._step_of(name) if isinstance(name, Name) else 0
                conditions = *name.split()[1:], *args[1:]
                return *self._ticket(step), "DISCARD" if is_settling else "EXEC", *conditions
        elif isinstance(name, Name):
            if self._is_queueing:
                # Nothing blocks in a transaction.
                self._writes |= name.kind in (Kind.BLOCKING, Kind.UNREPEATABLE)
                self._writes |= name.upper().endswith("PUBLISH")
            elif name.kind is Kind.WRITE or (
                name.is_script and name.kind is Kind.READ and (self._writes or self._was_refused)
            ):
                return *self._ticket(self._step_of(name)), *name.split(), *args[1:]
            elif name.kind is Kind.UNREPEATABLE:
                self._is_repeatable = False
            elif name.is_script and name.kind is Kind.OTHER:
                self._has_keyless_script = True
        return args

    def note_disconnect(self) -> None:
        """Record that a connection has closed."""
        self.is_in_doubt = self._identity is not None

    def note_blocked(self, seconds: float) -> None:
        """Record how long a call was blocked at a working node."""
        if seconds >= SERVED_SECONDS:
            self._deadline = 0.0  # one call may outlast many restarts

    def note_refusal(self) -> bool:
        """Record an error that asks for another attempt; return False if it is a script's result.

        The server marks the errors of wrapped scripts only. So the next attempt wraps the scripts
        that only read. In cluster mode, one without keys cannot be wrapped, but needs no leader.
        """
        self._was_refused = True
        return not self._has_keyless_script or self._writes

    def note_expiry(self, horizon: str) -> bool:
        """Record ONCEEXPIRED, which ends the identity's use; return False if it may be a result."""
        if self._identity is None or self._has_keyless_script or not horizon.isdecimal():
            return False
        self._expired_steps += 1
        self.retries.stay_above(int(horizon))
        return True

    def renew_identity(self) -> bool:
        """Go on with another identity if the expired steps have certainly never run."""
        if self.is_in_doubt or not self._expired_steps or self._is_overdue():
            return False
        self._identity, self._expired_steps = None, 0
        return True

    def pause_after(self, error: Exception) -> float | None:
        """Return the seconds to wait before another attempt, or None to give up."""
        has_all_expired = self._steps <= 1 or self._expired_steps == self._sent_steps
        is_repeatable = self._is_repeatable and all(
            call.is_repeatable for call in self.blocking_calls
        )
        if is_repeatable and has_all_expired and self.renew_identity():
            self._failures += 1
            return 0.0  # none of its writes has run
        if isinstance(error, exceptions.WatchError):
            if self._failures or not self.is_in_doubt:
                return None
        elif not (is_repeatable and is_transient(error)):
            return None
        if self._is_overdue():
            return None
        self._failures += 1
        self.note_disconnect()  # the replies of this attempt are lost, even if they had arrived
        return min(PAUSE_SECONDS_MAX, 0.005 * self._failures**2)

    def _is_overdue(self) -> bool:
        """Return whether the time for retries is over. The first call starts it."""
        if self._deadline:
            return real_seconds() >= self._deadline
        self._deadline = real_seconds() + self.retries.seconds
        return False

    def _step_of(self, name: Name) -> int:
        if name.step < 0:
            name.step = self._steps = self._steps + 1
        return name.step

    def _ticket(self, step: int) -> tuple[str, str, str]:
        self._sent_steps += 1
        self._identity = self._identity or self.retries.take_identity()
        return "RESPKV.ONCE", self._identity.id, f"{self._identity.sequence}.{step}"
