"""Runs the concurrent idioms beside the job queues, and counts their outcomes."""

import itertools
import random
import threading
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from tests.harness.local_cluster import LocalNode
from tests.idioms.application import Idiom
from tests.idioms.catalog import IDIOMS
from tests.idioms.outcomes import OUTCOMES, run_once

CHOSEN = [idiom for idiom in IDIOMS if not idiom.configures]  # eviction would hit the queues
RUN_SECONDS_MAX = 300  # a run may wait for a frozen node, its catch-up, and the overload
PAUSE_SECONDS_MAX = 2


class Idioms:
    """A fault may interrupt a run, but a wrong reply or a client that is never woken fails it."""

    def __init__(self, nodes: Sequence[LocalNode], seed: int) -> None:
        self.counts: Counter[str] = Counter()  # of the current phase
        self.is_paused = False
        self._nodes = nodes
        self._rng = random.Random(seed)
        self._outcomes: dict[str, Counter[str]] = {}
        self._passed: set[Idiom] = set()

    def begin(self, phase: str) -> None:
        """Count the runs that end from now on for this phase."""
        if self._outcomes:
            self.counts = Counter()
        self._outcomes[phase] = self.counts

    @contextmanager
    def beside_faults(self, at_once: int = 1) -> Iterator[None]:
        """Repeat the idioms whose invariants hold through faults, until the block ends."""
        ended = threading.Event()
        with ThreadPoolExecutor(at_once) as pool:
            repeating = [pool.submit(self._repeat, ended) for _ in range(at_once)]
            try:
                yield
            finally:
                ended.set()
        for each in repeating:
            each.result()

    def run_without_faults(self) -> None:
        """Run every idiom once. An interruption now counts as a failure."""
        self.begin("without faults")
        for idiom in CHOSEN:
            self._run(idiom, self._rng.random() < 0.5, has_faults=False)

    def delete_keys(self) -> None:
        """Delete what interrupted runs have left, so that it cannot expire during a comparison."""
        if keys := self._nodes[0].call("KEYS", "{idiom-*"):
            assert isinstance(self._nodes[0].call("DEL", *keys), int)

    def judge(self) -> tuple[list[str], bool]:
        """Return a table of the outcomes, and whether none failed and each phase had passes."""
        lines = [f"| runs of idioms | {' | '.join(OUTCOMES)} |", "|---|--:|--:|--:|"]
        total = sum(self._outcomes.values(), Counter[str]())
        for phase, counts in [*self._outcomes.items(), ("total", total)]:
            lines.append(f"| {phase} | {' | '.join([str(counts[each]) for each in OUTCOMES])} |")
        lines.append(f"{len(self._passed)} of {len(CHOSEN)} different idioms have passed")
        return lines, not total["failed"] and all(c["passed"] for c in self._outcomes.values())

    def _repeat(self, ended: threading.Event) -> None:
        runs = list(itertools.product([each for each in CHOSEN if each.with_faults], (False, True)))
        self._rng.shuffle(runs)
        for idiom, is_shared in itertools.cycle(runs):
            began = time.monotonic()
            self._run(idiom, is_shared, has_faults=True)
            # An idiom sends as fast as it can. Without pauses, the queues would miss their rates.
            ended.wait(min(2 * (time.monotonic() - began), PAUSE_SECONDS_MAX))
            while self.is_paused and not ended.is_set():
                ended.wait(PAUSE_SECONDS_MAX)
            if ended.is_set():
                return

    def _run(self, idiom: Idiom, is_shared: bool, has_faults: bool) -> None:
        ports = [node.port for node in self._nodes]
        outcome = run_once(idiom, ports, is_shared, has_faults, RUN_SECONDS_MAX)
        self.counts[outcome] += 1
        if outcome == "passed":
            self._passed.add(idiom)
