"""Calls in their order. Compiled, a linked list costs a fraction of a deque."""

from respkv.proxy.calls import Call


class CallQueue:
    """A call is in at most one queue."""

    def __init__(self) -> None:
        self.first: Call | None = None
        self.last: Call | None = None
        self.count = 0

    def append(self, call: Call) -> None:
        """Add a call at the end."""
        call.following = None
        if self.last is None:
            self.first = call
        else:
            self.last.following = call
        self.last = call
        self.count += 1

    def prepend(self, calls: list[Call]) -> None:
        """Let calls precede all others."""
        for call in reversed(calls):
            call.following, self.first = self.first, call
            self.last = self.last or call
        self.count += len(calls)

    def remove_first(self) -> None:
        """Remove the first call, if there is one."""
        call = self.first
        if call is not None:
            self.first, call.following = call.following, None
            self.count -= 1
            if not self.count:
                self.last = None

    def as_list(self) -> list[Call]:
        """Return the calls."""
        calls, call = list[Call](), self.first
        while call is not None:
            calls.append(call)
            call = call.following
        return calls

    def take_all(self) -> list[Call]:
        """Remove and return the calls."""
        calls = self.as_list()
        for call in calls:
            call.following = None
        self.first, self.last, self.count = None, None, 0
        return calls
