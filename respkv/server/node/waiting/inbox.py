"""The inbox: the one place where a connection's commands wait.

1. A command is either in its connection's inbox or in flight. In the inbox it has had no effect.
2. An inbox has at most one `Wait`. Whoever begins it keeps it, and ends it.
3. Ending a wait runs nothing. It makes the inbox READY, and the `ReadyList` runs it from the event
   loop, where the requests start again at their first check.
4. Ending a wait twice, or after its connection has closed, does nothing.

    IDLE --- input ---> DISPATCHING --- a wait has begun ---> WAITING
     ^                   |  |    ^                              |
     '--- all has run ---'  |    '------- READY <--- it ends ---'
                            '-- backlog ---^

Any state can change to CLOSED, which is final.
"""

from collections.abc import Callable
from typing import Final

from respkv.base.clock import Clock
from respkv.base.errors import InvariantViolation
from respkv.data.wire.reply import Reply
from respkv.data.wire.request import RequestParser
from respkv.data.wire.run import Argv, Run, encode_command
from respkv.server.node.waiting.query_buffer import QueryBuffer
from respkv.server.node.waiting.reasons import Reason
from respkv.server.node.waiting.timer import RequestTimer
from respkv.server.runtime.loop import Loop

IDLE: Final = 0
DISPATCHING: Final = 1
WAITING: Final = 2
READY: Final = 3
CLOSED: Final = 4

NO_RUNS: Final[list[Run]] = []  # shared, and never changed
PARSED_COMMAND_BYTES: Final = 200  # of memory, besides its RESP form


class Wait:
    """One wait of one inbox. A handler that replies later returns it in place of the reply."""

    def __init__(self, inbox: Inbox, reason: Reason, began_ms: int) -> None:
        self.reason = reason
        self.began_ms = began_ms  # by the monotonic clock
        self.has_timed_out = False  # set by the holder, for the command's next attempt
        # Called once the requests have run again, or the connection has closed.
        self.clean_up: Callable[[], object] | None = None
        self._inbox: Inbox | None = inbox

    @property
    def is_pending(self) -> bool:
        """Whether the wait has neither ended nor lost its connection."""
        return self._inbox is not None

    def end(self) -> None:
        """Let the requests run again soon."""
        inbox, self._inbox = self._inbox, None
        if inbox is not None:
            inbox.wait_ended(self)

    def release(self) -> None:
        """Let the holder forget this wait."""
        call, self.clean_up, self._inbox = self.clean_up, None, None
        if call is not None:
            call()


class Inbox:
    """A connection's input that has not run: `runs`, then what the parser holds, then `backlog`."""

    def __init__(self, ready: ReadyList) -> None:
        self.state = IDLE
        self.runs = NO_RUNS
        self.parser = RequestParser(0)
        self.backlog = QueryBuffer()
        self.timer = RequestTimer()
        self.wait: Wait | None = None  # it stays here after its end, until the requests run again
        self.resumed: Wait | None = None  # while DISPATCHING: the wait that has just ended
        self.is_interrupted = False  # the rest of the current stretch must be put back
        self.is_ending = False  # the connection closes once everything has run
        self.returned_runs = 0  # at the start of `runs`: what the current stretch has put back
        # What the peers have answered for these requests, by the `id` of their arguments.
        self.peer_replies: dict[int, dict[int, Reply]] | None = None
        self.on_ready: Callable[[], None] | None = None
        self._partial_ms = 0  # when the parser's incomplete request began to arrive; 0: none has
        self._ready = ready

    # --- contents ----------------------------------------------------------------------------

    @property
    def has_requests(self) -> bool:
        """Whether anything could run, apart from an incomplete request."""
        return len(self.runs) > 0 or self.backlog.size > 0 or self.parser.held

    def unparsed_bytes(self) -> int:
        """Return the size of the input that is not parsed yet."""
        return self.parser.buffered_bytes + self.backlog.size

    def parsed_bytes(self) -> int:
        """Estimate the memory of `runs`."""
        return sum([len(raw) + PARSED_COMMAND_BYTES * len(argvs) for argvs, raw in self.runs])

    def add(self, data: bytes, arrived_ms: int) -> None:
        """Keep input for a later turn."""
        self.backlog.add(data, arrived_ms)
        self._wake()

    def parse(self, data: bytes, arrived_ms: int) -> int:
        """Fill `runs` with the next input, and return when the first of them began to arrive."""
        assert not self.runs
        began_ms = self._partial_ms or arrived_ms
        self.runs = self.parser.feed(data)
        if self.runs or not self._partial_ms:
            self._partial_ms = arrived_ms if self.parser.buffered_bytes else 0
        return began_ms

    def take(self, count: int) -> list[Run]:
        """Remove and return the first runs, as the next stretch."""
        runs = self.runs
        self.returned_runs, self.is_interrupted = 0, False
        if count == len(runs):
            self.runs = NO_RUNS
            return runs
        taken = runs[:count]
        del runs[:count]
        return taken

    def put_back(self, argvs: list[Argv]) -> None:
        """Return calls of one run that have not run. A stretch puts its calls back in order."""
        if argvs:
            self.put_back_runs([(argvs, b"".join([encode_command(argv) for argv in argvs]))])

    def put_back_runs(self, runs: list[Run]) -> None:
        """Like `put_back`, for whole runs."""
        if runs and self.state != CLOSED:
            self._insert(self.returned_runs, runs)
            self.returned_runs += len(runs)

    def interrupt(self) -> None:
        """Have the rest of the current stretch pass the gates again."""
        self.is_interrupted = True

    def put_first(self, runs: list[Run]) -> None:
        """Return the end of a stretch that has not begun."""
        self._insert(0, runs)

    def take_back(self, argvs: list[Argv]) -> None:
        """Outside dispatch: take back the last calls that were in flight, and run them again."""
        self._insert(0, [(argvs, b"".join([encode_command(argv) for argv in argvs]))])
        self._wake()

    def _insert(self, position: int, runs: list[Run]) -> None:
        if self.runs is NO_RUNS:
            self.runs = []
        self.runs[position:position] = runs

    # --- waiting -----------------------------------------------------------------------------

    def begin_wait(self, reason: Reason) -> Wait:
        """Run no further request until the wait that is returned has ended."""
        wait = Wait(self, reason, self._ready.clock.fast_monotonic_ms())
        if self.state == CLOSED:
            wait.release()
            return wait
        if self.wait is not None or self.state == READY:
            raise InvariantViolation(f"a connection that already waits cannot await {reason.name}")
        self.wait, self.is_interrupted = wait, True
        if self.state == IDLE:
            self.state = WAITING
        return wait

    def pending(self, reason: Reason) -> Wait | None:
        """Return the wait for this reason, unless there is none or it has ended."""
        wait = self.wait
        return wait if wait is not None and wait.reason is reason and wait.is_pending else None

    def end_wait(self, reason: Reason) -> None:
        """End the wait for this reason, if there is one."""
        wait = self.pending(reason)
        if wait is not None:
            wait.end()

    def take_resumed(self, reason: Reason) -> Wait | None:
        """Return `resumed` if it had this reason, to one caller only."""
        wait = self.resumed
        if wait is None or wait.reason is not reason:
            return None
        self.resumed = None
        return wait

    # --- transitions -------------------------------------------------------------------------

    def wait_ended(self, wait: Wait) -> None:
        """Handle `Wait.end`."""
        assert wait is self.wait
        if self.timer.is_running and wait.reason.is_cause:
            waited_ms = self._ready.clock.fast_monotonic_ms() - wait.began_ms
            if waited_ms:
                self.timer.add(wait.reason.name, float(waited_ms))
        if self.state != WAITING:
            return  # `end_dispatch` follows
        if self.has_requests or self.is_ending or self.parser.error or wait.clean_up is not None:
            self.state = READY
            self._ready.add(self, False)
        else:
            self.state, self.wait = IDLE, None

    def begin_dispatch(self) -> None:
        """Begin to run requests."""
        assert self.state in (IDLE, READY)
        self.state, self.resumed, self.wait = DISPATCHING, self.wait, None

    def end_dispatch(self) -> None:
        """Stop running requests. What is left and need not wait runs in the next turn."""
        self.resumed, self.returned_runs = None, 0
        if self.state != DISPATCHING:
            return
        wait = self.wait
        if wait is not None and wait.is_pending:
            self.state = WAITING
        elif wait is not None or self.has_requests:
            self.state = READY
            self._ready.add(self, True)
        else:
            self.state = IDLE

    def end_input(self) -> None:
        """Have the connection look at the inbox again once it is empty, in order to close."""
        self.is_ending = True
        self._wake()

    def close(self) -> None:
        """Discard all requests, and cancel the wait. No reference cycle remains."""
        self.state, self.is_interrupted, self.on_ready = CLOSED, True, None
        self.runs, self.backlog = [], QueryBuffer()
        wait, self.wait = self.wait, None
        if wait is not None:
            wait.release()

    def _wake(self) -> None:
        if self.state == IDLE:
            self.state = READY
            self._ready.add(self, True)


class ReadyList:
    """A node's READY inboxes, which run in the order in which they became ready."""

    def __init__(self, loop: Loop, clock: Clock) -> None:
        self.clock = clock
        self._loop = loop
        self._due: list[Inbox] = []
        self._next: list[Inbox] = []  # these have had their share of the current pass
        self._is_scheduled = self._is_running = False

    def add(self, inbox: Inbox, yields: bool) -> None:
        """Queue an inbox. If it `yields`, the node reads its sockets before the inbox runs again."""
        (self._next if yields and self._is_running else self._due).append(inbox)
        if not self._is_running:
            self._schedule()

    def run(self) -> None:
        """Run the inboxes, and those whose waits they end. No request may be running."""
        assert not self._is_running
        due, position, self._is_running = self._due, 0, True
        try:
            while position < len(due):
                call = due[position].on_ready
                position += 1
                if call is not None:
                    call()
        finally:  # the loop reports an error, and the other inboxes still run
            self._due, self._next, self._is_running = due[position:] + self._next, [], False
            self._schedule()

    def _schedule(self) -> None:
        if self._due and not self._is_scheduled:
            self._is_scheduled = True
            self._loop.call_soon(self._run_scheduled)

    def _run_scheduled(self) -> None:
        self._is_scheduled = False
        self.run()
