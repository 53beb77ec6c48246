"""The processes of one server or cluster: started, asked, mended, emptied and stopped together."""

import os
import shutil
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeVar

from respkv.embedded.child import Child
from respkv.embedded.resources import Belongings

PATIENCE_SECONDS: Final = 60.0
PAUSE_SECONDS: Final = 0.004  # between two looks
STOP_SECONDS: Final = 30.0
LOG_LINES: Final = 20

Found = TypeVar("Found")
Views = dict[Child, dict[str, Any]]  # see `Orders.view`


class Error(Exception):
    """A server or cluster cannot do what it was asked; the text says why, and what to do."""


def _majority(child: Child, partition: int, views: Views) -> list[Child]:
    """Return the voters that a voter reaches, with itself; nobody if they are too few."""
    voters = views[child]["partitions"][partition]["voters"]
    reached = [other for other in views if other.port in voters and other.port not in child.cut]
    return reached if child in reached and 2 * len(reached) > len(voters) else []


def leader(partition: int, views: Views) -> Child | None:
    """Return who leads a partition, can go on with that, and is known to all that it reaches."""
    for child, view in views.items():
        voters = _majority(child, partition, views)
        reached = [views[other] for other in views if other.port not in child.cut]
        is_known = all(seen["partitions"][partition]["leader"] == child.port for seen in reached)
        hands_over = child.disk_is_full and not all(voter.disk_is_full for voter in voters)
        if partition in view["serving"] and voters and is_known and not hands_over:
            return child
    return None


class Group:
    """`children` are added before `start`."""

    def __init__(self, is_temporary: bool) -> None:
        self.belongings = Belongings()
        self.children: list[Child] = []
        self.is_temporary = is_temporary  # its data goes when it stops
        self.is_worn = False  # by something that only new data undoes
        self._partitions = 1
        self._asking = threading.Lock()

    def ask(self, children: Sequence[Child], *order: object) -> list[Any]:
        """Give an order to several at once, and return their answers."""
        with self._asking:
            for child in children:
                child.send(*order)
            return [child.answer() for child in children]

    def answering(self) -> list[Child]:
        """Return those that run and are not paused."""
        return [child for child in self.children if child.answers]

    def log(self, lines: int = LOG_LINES) -> str:
        """Return the last lines of each one's log."""
        return "\n".join(
            f"node {number}, port {child.port}:\n{child.log(lines)}"
            for number, child in enumerate(self.children, 1)
        )

    def wait(
        self, look: Callable[[Views], Found | None], what: str, seconds: float = PATIENCE_SECONDS
    ) -> Found:
        """Return what `look` finds in the views of those that are ready, once it finds anything."""
        ends = time.monotonic() + seconds
        while True:
            asked = self.answering()
            views = zip(asked, self.ask(asked, "view"), strict=True)
            found = look({child: view for child, view in views if view})
            if found:
                return found
            if time.monotonic() > ends:
                raise Error(f"waited {seconds:g} s in vain for {what}\n{self.log()}")
            time.sleep(PAUSE_SECONDS)

    # --- starting and stopping ---------------------------------------------------------------

    def start(self, children: Sequence[Child]) -> None:
        """Start these, and wait until they take commands."""

        def are_ready(views: Views) -> bool:
            for child in children:
                if not child.is_alive:
                    raise Error(f"no start on port {child.port}:\n{child.log(LOG_LINES)}")
                if child in views:
                    child.password = views[child]["password"]
                    self._partitions = len(views[child]["partitions"])
            return all(child in views for child in children)

        for child in children:
            child.launch()
        # Data that is kept may take any time to load.
        self.wait(are_ready, "the start", PATIENCE_SECONDS if self.is_temporary else float("inf"))
        self.tell_faults()

    def end(self, children: Sequence[Child], gently: bool) -> None:
        """End these processes, as SIGTERM does or as kill -9 does."""
        self.is_worn = True  # the next process cannot tell what clients have changed
        if gently:
            self.ask(children, "stop")
        with self._asking:
            for child in children:
                child.end(STOP_SECONDS if gently else 0)

    def close(self) -> None:
        """End all, and remove what is temporary. A forked copy of the owner leaves them alone."""
        if os.getpid() != self.belongings.owner:
            return
        try:
            if not self.is_temporary:
                self.end(self.children, gently=True)
        finally:
            for child in self.children:
                child.end()
            self.belongings.close()

    # --- leaders -----------------------------------------------------------------------------

    def wait_for_successors(self) -> None:
        """Wait until each partition is led that still has a majority."""

        def are_led(views: Views) -> bool:
            return all(
                leader(partition, views) or not _majority(child, partition, views)
                for child in views
                for partition in range(self._partitions)
            )

        self.wait(are_led, "new leaders")

    def wait_until_healthy(self, seconds: float = PATIENCE_SECONDS) -> None:
        """Wait until all partitions are led; if nothing is broken, until no leader will move."""

        def is_healthy(views: Views) -> bool:
            leaders = [leader(partition, views) for partition in range(self._partitions)]
            if not all(child.is_sound for child in self.children):
                return all(leaders)
            ports = [each and each.port for each in leaders]
            return len(views) == len(self.children) and all(
                len(view["reached"]) + 1 >= len(views)
                and not view["refuses_writes"]
                and [partition["preferred"] for partition in view["partitions"]] == ports
                for view in views.values()
            )

        self.wait(is_healthy, "a leader of every key, which takes a majority of nodes", seconds)

    # --- mending -----------------------------------------------------------------------------

    def tell_faults(self) -> None:
        """Have each process suffer what it is to; one that is paused or down learns it later."""
        for child in self.answering():
            self.ask([child], "suffer", child.faults())

    def heal(self) -> None:
        """Undo all faults."""
        for child in self.children:
            child.forget_faults()
            child.is_paused = False
        self.tell_faults()
        self.start([child for child in self.children if not child.is_alive])
        self.wait_until_healthy()

    def reset(self) -> None:
        """Make them as they were at the start: by emptying them if that does it, or else anew."""
        if not self.is_worn and all(child.is_sound for child in self.children):
            emptied = self.ask(self.children, "empty")
            if None not in emptied and len(set().union(*emptied)) == self._partitions:
                return
        for child in self.children:
            child.end()
            child.forget_faults()
        for child in self.children:
            # Under another name first: what a killed node has started may write for a moment.
            gone = self.belongings.directory / os.urandom(8).hex()
            shutil.rmtree(child.directory.rename(gone), ignore_errors=True)
        self.start(self.children)
        self.wait_until_healthy()
        self.is_worn = False
