"""Times a connection's requests from their dispatch to their replies."""

from typing import Final

from respkv.data.wire.run import Argv, Run

_NO_RUNS: Final[list[Run]] = []


class RequestTimer:
    """Runs only for requests that wait or execute slowly, so a quick read costs no clock."""

    def __init__(self) -> None:
        self.is_running = False
        self.began_ms = 0  # by the monotonic clock
        self.began_work_ms = 0  # by `Runtime.clients_work_ms`
        self.input_serial = 0  # of the timed requests
        self.runs = _NO_RUNS
        self.later_runs: list[Run] | None = None  # the next input, if it came before the reply
        self.slow_call: Argv | None = None  # the last of them that has executed slowly
        self.slow_entry: object = None  # in SLOWLOG, of `slow_call`
        self.parts: dict[str, float] | None = None  # milliseconds, by the reason of each wait

    def start(self, now_ms: int, work_ms: int, input_serial: int, runs: list[Run]) -> None:
        """Begin to time these requests."""
        self.is_running, self.began_ms, self.began_work_ms = True, now_ms, work_ms
        self.input_serial, self.runs = input_serial, runs

    def add(self, reason: str, milliseconds: float) -> None:
        """Account for a part of the time."""
        parts = self.parts = self.parts or {}
        parts[reason] = parts.get(reason, 0.0) + milliseconds

    def stop(self) -> None:
        """Forget the requests."""
        self.is_running, self.runs = False, _NO_RUNS
        self.later_runs = None
        self.slow_call = None
        self.parts = None
