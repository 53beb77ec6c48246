"""Manages the node processes of one server or cluster: start, poll, heal, reset and stop."""

import os
import shutil
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any, Final, NoReturn

from respkv.client.real_time import real_seconds
from respkv.embedded.balancer import Balancer, usable_nodes
from respkv.embedded.child import Address, Child
from respkv.embedded.resources import TempResources
from respkv.embedded.time_shift import TimeShift
from respkv.embedded.views import Settling, Views, are_led, can_be_ready, leader, partitions

TIMEOUT_SECONDS: Final = 60.0
POLL_SECONDS: Final = 0.004  # between polls
STOP_SECONDS: Final = 30.0
LOG_LINES: Final = 20
CORRECTION_MS_MIN: Final = 5_000  # leaders log such a change of the time, and slew a small one


class Error(Exception):
    """An embedded server or cluster operation failed; the message gives the cause."""


class NodeProcesses:
    """The node processes of one `Service`. Fill `children` before calling `start`."""

    def __init__(self, is_temporary: bool, shift: TimeShift, ports: Sequence[int] = ()) -> None:
        self.resources = TempResources(ports)
        self.shift = shift
        self.children: list[Child] = []
        self._balancer: Balancer | None = None
        self.is_temporary = is_temporary  # the data is deleted on stop
        self.needs_rebuild = False  # a flush is not enough: `reset` must rebuild the nodes
        self._partitions = 1
        self._request_lock = threading.Lock()
        self._shift_lock = threading.RLock()

    def __reduce__(self) -> NoReturn:
        raise TypeError("cannot pickle a running server that is not shared: pass its `url` instead")

    def request(self, children: Sequence[Child], *request: object) -> list[Any]:
        """Send a control request to several nodes concurrently, and return their replies."""
        with self._request_lock:
            for child in children:
                child.send(*request)
            return [child.read_reply() for child in children]

    def responsive(self) -> list[Child]:
        """Return the nodes that are running and not paused."""
        return [child for child in self.children if child.is_responsive]

    def addresses(self) -> list[Address]:
        """Return each node's own address."""
        return [child.address for child in self.children]

    def log(self, lines: int = LOG_LINES) -> str:
        """Return the last lines of each node's log."""
        return "\n".join(
            f"node {number}, port {child.port}:\n{child.log(lines)}"
            for number, child in enumerate(self.children, 1)
        )

    def wait[Found](
        self,
        check: Callable[[Views], Found | None],
        what: str,
        seconds: float = TIMEOUT_SECONDS,
        request: str = "view",
    ) -> Found:
        """Poll the views of the ready nodes until `check` returns a true value; return it."""
        deadline = real_seconds() + seconds
        while True:
            found = check(self._poll(request))
            if found:
                return found
            if real_seconds() > deadline:
                raise Error(f"timed out after {seconds:g} s waiting for {what}\n{self.log()}")
            time.sleep(POLL_SECONDS)

    def _poll(self, request: str = "view") -> Views:
        """Return the views of the ready nodes, and point the balancer at the usable ones."""
        asked = self.responsive()
        replies = zip(asked, self.request(asked, request), strict=True)
        views = {child: view for child, view in replies if view}
        if self._balancer is not None:
            self._balancer.route(usable_nodes(self.children, leader(0, views)))
        return views

    def _update_balancer(self) -> None:
        if self._balancer is not None:
            self._poll()

    # --- starting and stopping ---------------------------------------------------------------

    def start_balancer(self, port: int) -> None:
        """Put a load balancer in front of the nodes, which must be in replicated mode."""
        self._balancer = Balancer(port)
        if reason := self._balancer.start_error():
            raise Error(f"the load balancer cannot listen on port {port}; free it: {reason}")

    def start(self, children: Sequence[Child]) -> None:
        """Start the given nodes, and wait until they are ready, unless a fault prevents that."""

        def have_loaded(views: Views) -> bool:
            for child in children:
                if not child.is_alive:
                    raise Error(
                        f"the node on port {child.port} failed to start:\n{child.log(LOG_LINES)}"
                    )
                if child in views:
                    child.password = views[child]["password"]
                    self._partitions = len(views[child]["partitions"])
            return all(child in views for child in children)

        def awaited(views: Views) -> list[dict[str, Any]]:
            return [views[child] for child in children if can_be_ready(child, views)]

        def have_indexed(views: Views) -> bool:
            return have_loaded(views) and not any(view["is_indexing"] for view in awaited(views))

        def are_ready(views: Views) -> bool:
            return have_loaded(views) and all(
                view["is_ready"] and are_led(views) for view in awaited(views)
            )

        with self._shift_lock:
            for child in children:
                child.launch(self.shift)
            # Loading persistent data can take arbitrarily long.
            seconds = TIMEOUT_SECONDS if self.is_temporary else float("inf")
            self.wait(have_indexed, "the nodes to start", seconds)
        self.send_faults()
        self.wait(are_ready, "the nodes to become ready")

    def start_stopped(self) -> None:
        """Start the nodes that are not running, including those that have only just been killed."""
        self.request(self.responsive(), "view")
        if stopped := [each for each in self.children if each.has_closed_pipe or not each.is_alive]:
            self.start(stopped)

    def kill(self) -> None:
        """Kill all nodes."""
        self.end(self.children, gracefully=False)

    def end(self, children: Sequence[Child], gracefully: bool) -> None:
        """Stop the given nodes, either gracefully or as `kill -9` does."""
        self.needs_rebuild = True  # a new process cannot know which settings clients have changed
        if gracefully:
            self.request(children, "stop")
        with self._request_lock:
            for child in children:
                child.end(STOP_SECONDS if gracefully else 0)
        self._update_balancer()

    def close(self) -> None:
        """Stop all nodes and delete temporary data. Does nothing in a fork of the owner."""
        if os.getpid() != self.resources.owner:
            return
        try:
            if not self.is_temporary:
                self.end(self.children, gracefully=True)
        finally:
            for child in self.children:
                child.end()
            if self._balancer is not None:
                self._balancer.close()
            self.resources.close()

    # --- leaders -----------------------------------------------------------------------------

    def wait_for_successors(self) -> None:
        """Wait until every partition that still has a majority has a leader."""
        self.wait(are_led, "new leaders")

    def wait_until_healthy(self, seconds: float = TIMEOUT_SECONDS) -> None:
        """Wait until all partitions have leaders: the preferred ones, if no fault is active.

        In replicated mode any leader will do, as the preferred one does not take over again.
        """

        def is_healthy(views: Views) -> bool:
            leaders = [leader(partition, views) for partition in partitions(views)]
            if not all(child.is_fault_free for child in self.children):
                return all(leaders)
            ports = [each and each.port for each in leaders]
            is_pinned = all(leaders) and not all(view["reclaims"] for view in views.values())
            return len(views) == len(self.children) and all(
                view["working_nodes"] >= len(views)
                and (is_pinned or [each["preferred"] for each in view["partitions"]] == ports)
                for view in views.values()
            )

        self.wait(is_healthy, "a leader for every key, which needs a majority of nodes", seconds)

    # --- time --------------------------------------------------------------------------------

    def advance_time(self, ms: int) -> None:
        """Let time pass on all nodes, and wait for the effects."""
        with self._shift_lock:
            self._shift_time(self.shift.advanced(ms))

    def restore_time(self) -> None:
        """Set the wall clocks back to the real time. Keys keep their remaining TTL."""
        with self._shift_lock:
            if 0 < self.shift.wall_ms < CORRECTION_MS_MIN:
                self._shift_time(self.shift._replace(wall_ms=-CORRECTION_MS_MIN))
            self._shift_time(self.shift._replace(wall_ms=0))

    def _shift_time(self, shift: TimeShift) -> None:
        if shift == self.shift:
            return
        if os.getpid() != self.resources.owner:
            raise Error("a fork cannot change the time of a server that is not shared")
        self.request(self.responsive(), "finish_in_flight")
        self.shift = shift
        try:
            self.request([child for child in self.children if child.is_alive], "shift_time", *shift)
        finally:  # all event loops are held now, until the next request
            self.request(self.responsive(), "settle")
        settling = Settling()
        while not settling.is_done:  # a mass expiry may outlast one timeout
            self.wait(
                lambda views: len(views) == len(self.responsive()) and settling.update(views),
                "the new time to take effect",
                request="settle",
            )

    # --- healing and resetting ---------------------------------------------------------------

    def send_faults(self) -> None:
        """Send each running node its faults; a paused or stopped node receives them later."""
        for child in self.responsive():
            self.request([child], "set_faults", child.faults())
        self._update_balancer()

    def heal(self) -> None:
        """Undo all faults, restart stopped nodes, and wait until the cluster is healthy."""
        for child in self.children:
            child.clear_faults()
            child.is_paused = False
        self.send_faults()
        self.start_stopped()
        self.wait_until_healthy()

    def reset(self) -> None:
        """Restore the initial state: by flushing if that is enough, otherwise by rebuilding."""
        if not self.needs_rebuild and all(child.is_fault_free for child in self.children):
            emptied = self.request(self.children, "empty")
            if None not in emptied and len(set().union(*emptied)) == self._partitions:
                self.restore_time()
                return
        for child in self.children:
            child.end()
            child.clear_faults()
        for child in self.children:
            # Rename first: a child process of the killed node may still write for a moment.
            gone = self.resources.directory / os.urandom(8).hex()
            shutil.rmtree(child.directory.rename(gone), ignore_errors=True)
        self.shift = TimeShift()
        self.start(self.children)
        self.wait_until_healthy()
        self.needs_rebuild = False
