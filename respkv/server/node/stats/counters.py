"""The node's counters of connections, traffic and error replies, for INFO."""

from collections.abc import Collection
from typing import Final

from mypy_extensions import i64

from respkv.base.errors import DISCARDED, REFUSAL_PREFIXES, CommandError, RelayedError
from respkv.server.node.stats.samples import Samples

ERROR_NAMES_MAX: Final = 1_000
SLOW_REQUESTS_MAX: Final = 8  # in a second; under overload, every request is slow
_LINE_ENDS: Final = bytes.maketrans(b"\r\n", b"  ")  # the same replacement as in the reply
_UNSAFE: Final = bytes.maketrans(b"#:", b"__")


class NodeStats:
    """Counts since the start, or since CONFIG RESETSTAT, which replaces the instance."""

    def __init__(self, unknown_outcomes: int = 0) -> None:
        self.unknown_outcomes = unknown_outcomes  # carried over: it counts since the start
        self.connections_received = 0
        self.connections_rejected = 0
        self.input_bytes: i64 = 0  # from clients
        self.output_bytes: i64 = 0
        self.socket_reads: i64 = 0
        self.socket_writes: i64 = 0
        self.input_limit_closes = 0  # clients closed by client-query-buffer-limit
        self.output_limit_closes = 0
        self.evicted_clients = 0  # by maxmemory-clients
        self.errors: dict[str, int] = {}
        self.error_replies = 0
        self.refusals = {error_name(prefix, ()): 0 for prefix in REFUSAL_PREFIXES}
        self.samples = Samples()
        self._requests_until_ms = self._requests = self._longest_request_ms = 0

    def samples_request(self, now_ms: int, duration_ms: int) -> bool:
        """Return whether to record a slow request: it is early in its second, or clearly longest."""
        if now_ms >= self._requests_until_ms:
            self._requests_until_ms, self._requests, self._longest_request_ms = now_ms + 1000, 0, 0
        self._requests += 1
        if self._requests > SLOW_REQUESTS_MAX and 4 * duration_ms <= 5 * self._longest_request_ms:
            return False
        self._longest_request_ms = max(self._longest_request_ms, duration_ms)
        return True

    def count_error(self, error: CommandError) -> None:
        """Count an error reply for INFO errorstats, and as a refusal if it is one."""
        name = error_name(error.text, self.errors)
        self.errors[name] = self.errors.get(name, 0) + 1
        self.error_replies += 1
        reason = error.text.removeprefix(DISCARDED)
        if reason.startswith(REFUSAL_PREFIXES) and not isinstance(error, RelayedError):
            self.refusals[error_name(reason, ())] += 1


def error_name(message: bytes, known: Collection[str]) -> str:
    """Return an error's code for INFO: its first word, made safe for a field name.

    As in Redis, an error that does not start with a word of at most 30 bytes counts as ERR. Scripts
    can invent error codes, so the number of distinct codes is limited.
    """
    word, space, _ = message.rstrip(b"\r\n")[:31].translate(_LINE_ENDS).partition(b" ")
    name = word.translate(_UNSAFE).decode(errors="replace") if space else "ERR"
    return name if name in known or len(known) < ERROR_NAMES_MAX else "ERR"
