"""The sorted set workload: some clients add, while others block to pop the minimum or maximum."""

from collections.abc import Callable
from functools import partial

from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.run import Argv
from respkv.testing.simulation.violation import Violation
from tests.simulation.checkers.queues import Element, History, Step
from tests.simulation.checkers.sorted_sets import SortedHistory
from tests.simulation.workloads.blocking_calls import timeout_ms
from tests.simulation.workloads.queues import Queue, Queues, read

SCORES = 20  # few enough that members share scores


class SortedSets(Queues):
    """All sorted sets of a run: each slot in use has two, and clients add to both.

    In every second slot, clients pop the maximum.
    """

    TAG = b"z"
    NAME = "sorted sets"

    def _push(self, queue: Queue) -> Step:
        world = self._world
        key = queue.outbox if world.happens(300) else queue.inbox
        members = []
        argv = [b"ZADD", key]
        for _ in range(world.between(1, 2)):
            queue.pushed += 1
            score = world.rng.below(SCORES)
            members.append(b"%02d:e%d" % (score, queue.pushed))
            argv += (b"%d" % score, members[-1])
        return Step(self._maybe_by_script(argv), pushed=members, into=key)

    def _pop(self, queue: Queue) -> Step:
        keys = self._keys(queue)
        count = self._world.between(1, 2)
        if len(keys) > 1 or self._world.happens(300):
            argv = [b"ZMPOP", b"%d" % len(keys), *keys, queue.end, b"COUNT", b"%d" % count]
        else:
            argv = [b"ZPOP" + queue.end, *keys, b"%d" % count]
        return Step(argv, sources=keys, count=count)

    def _blocking_pop(self, queue: Queue) -> Step:
        keys = self._keys(queue)
        waits_ms = timeout_ms(self._world)
        seconds = b"%.3f" % (waits_ms / 1000)
        if self._world.happens(300):
            argv = [b"BZMPOP", seconds, b"%d" % len(keys), *keys, queue.end, b"COUNT", b"2"]
            return Step(argv, sources=keys, count=2, waits_ms=waits_ms)
        argv = [b"BZPOP" + queue.end, *keys, seconds]
        return Step(argv, sources=keys, waits_ms=waits_ms)

    def _keys(self, queue: Queue) -> list[bytes]:
        inbox, outbox = queue.inbox, queue.outbox
        choices = ([outbox], [inbox], [inbox], [inbox, outbox])
        return choices[self._world.rng.below(len(choices))]

    def _record_popped(self, step: Step, reply: object) -> None:
        if not isinstance(reply, list):
            raise Violation(f"{step.argv} was answered {reply!r}")
        if step.argv[0] in (b"ZPOPMIN", b"ZPOPMAX"):
            key, pairs = step.sources[0], reply
        elif isinstance(reply[1], list):
            key, pairs = reply[0], [one for pair in reply[1] for one in pair]
        else:
            key, pairs = reply[0], reply[1:]
        for member, score in zip(pairs[::2], pairs[1::2], strict=True):
            if int(score) != int(member[:2]):
                raise Violation(f"{step.argv} was answered {reply!r}: that is not its score")
            step.taken.append((key, member))

    def _left(self, keyspace: Keyspace, queue: Queue, key: bytes) -> list[Element]:
        argv: Argv = [b"ZRANGE", key, b"0", b"-1"]
        return read(keyspace, argv if queue.end == b"MIN" else [*argv, b"REV"])

    def _history(self, queue: Queue) -> Callable[[list[Element]], History]:
        return partial(SortedHistory, greatest_first=queue.end == b"MAX")
