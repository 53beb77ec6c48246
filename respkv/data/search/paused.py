"""Searches that have paused; see "A long search pauses" in DESIGN.md."""

import weakref

from respkv.base.errors import CommandError, copy_of
from respkv.base.steps import ENDS_SLICE, Steps
from respkv.data.wire.reply import Reply, SteppedReply


class _Search:
    """Its client's reply advances it, and so does whoever must change the index."""

    def __init__(self, steps: Steps[Reply]) -> None:
        self.is_done = False
        self._steps = steps
        self._reply: Reply = None
        self._failure: Exception | None = None

    def advance(self) -> None:
        try:
            next(self._steps)
            return
        except StopIteration as end:
            self._reply = end.value
        except CommandError as error:
            self._reply = copy_of(error)
        except Exception as error:  # it concerns only this search's client
            self._failure = error.with_traceback(None)  # its frames refer to this object
        self.is_done = True

    def reply_steps(self, held: list[list[Reply]]) -> Steps[Reply]:
        while not self.is_done:
            self.advance()
            yield ENDS_SLICE
        if self._failure is not None:
            try:
                raise self._failure
            finally:
                self._failure = None
        if not isinstance(self._reply, SteppedReply):
            return self._reply
        held += self._reply.held
        return (yield from self._reply.steps)


class PausedSearches:
    """Those of one index, which may not change until they end. One whose client has left is gone."""

    def __init__(self) -> None:
        self._searches: list[weakref.ref[_Search]] = []

    def add(self, steps: Steps[Reply]) -> Reply:
        """Return the reply of a search that has taken its first step."""
        search = _Search(steps)
        self._first()
        self._searches.append(weakref.ref(search))
        held: list[list[Reply]] = []
        return SteppedReply(search.reply_steps(held), held)

    def __bool__(self) -> bool:
        return self._first() is not None

    def advance(self) -> bool:
        """Take a step of the oldest search; return False if there is none."""
        search = self._first()
        if search is not None:
            search.advance()
        return search is not None

    def _first(self) -> _Search | None:
        while self._searches:
            search = self._searches[0]()
            if search is not None and not search.is_done:
                return search
            del self._searches[0]
        return None
