"""Checks that sorted sets with blocking pops behave as priority queues.

All other rules are those of lists (`queues.py`). Each member starts with its two-digit score, so
that byte order equals the order of the set.
"""

from collections.abc import Iterator

from tests.simulation.checkers.queues import Element, Event, History, QueueCall


class SortedHistory(History):
    """The history of one sorted set, from which either the minimum or the maximum is popped."""

    def __init__(self, left: list[Element], greatest_first: bool) -> None:
        super().__init__(left)
        self._greatest_first = greatest_first

    def _wrong_order(self) -> Iterator[str]:
        """Yield members that were popped while one with a higher priority was in the set."""
        left = set(self.left)
        if self.left != sorted(self.left, reverse=self._greatest_first):
            yield f"{self.left} are not in order"
        for element, pop in self.pops.items():
            push = self.pushes.get(element)
            if push is not None and pop.precedes(push):
                yield f"{element!r} was popped before it was added"
            for better, its_push in self.pushes.items():
                if (better > element) != self._greatest_first or better == element:
                    continue
                its_pop = self.pops.get(better)
                stays = better in left if its_pop is None else pop.precedes(its_pop)
                if stays and its_push.precedes(pop):
                    yield f"{element!r} was popped while {better!r} was there"

    def _serves_later(self, waiting: QueueCall, pop: Event, element: Element) -> bool:
        """Exempt members that one call added: they are served by score, not in argument order."""
        taken = waiting.steps[0].taken
        push = self.pushes.get(taken[0][1]) if taken else None
        other = self.pushes.get(element)
        if push is not None and other is not None and push.call is other.call:
            return False
        return super()._serves_later(waiting, pop, element)
