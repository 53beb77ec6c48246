"""Manages the node processes of one server or cluster: start, poll, heal, reset and stop."""

import os
import shutil
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeVar

from respkv.embedded.balancer import Balancer, usable_nodes
from respkv.embedded.child import Child
from respkv.embedded.resources import TempResources

TIMEOUT_SECONDS: Final = 60.0
POLL_SECONDS: Final = 0.004  # between polls
STOP_SECONDS: Final = 30.0
LOG_LINES: Final = 20

Found = TypeVar("Found")
Views = dict[Child, dict[str, Any]]  # see `ControlHandler.view`


class Error(Exception):
    """An embedded server or cluster operation failed; the message gives the cause."""


def _row(view: dict[str, Any], partition: int) -> dict[str, Any]:
    """Return what a node knows of a partition; it may have missed the split that created it."""
    rows: list[dict[str, Any]] = view["partitions"]
    return rows[partition] if partition < len(rows) else {"leader": None, "voters": []}


def _partitions(views: Views) -> range:
    return range(max([len(view["partitions"]) for view in views.values()], default=1))


def _majority(child: Child, partition: int, views: Views) -> list[Child]:
    """Return the voters that `child` can reach, itself included; empty if not a majority."""
    voters = _row(views[child], partition)["voters"]
    reached = [other for other in views if other.port in voters and other.port not in child.cut]
    return reached if child in reached and 2 * len(reached) > len(voters) else []


def leader(partition: int, views: Views) -> Child | None:
    """Return the partition's leader, if it is stable and known to every node that it reaches."""
    for child, view in views.items():
        voters = _majority(child, partition, views)
        reached = [views[other] for other in views if other.port not in child.cut]
        is_known = all(_row(seen, partition)["leader"] == child.port for seen in reached)
        will_transfer = child.disk_is_full and not all(voter.disk_is_full for voter in voters)
        if partition in view["serving"] and voters and is_known and not will_transfer:
            return child
    return None


class Group:
    """The node processes of one `Service`. Fill `children` before calling `start`."""

    def __init__(self, is_temporary: bool) -> None:
        self.resources = TempResources()
        self.children: list[Child] = []
        self._balancer: Balancer | None = None
        self.is_temporary = is_temporary  # the data is deleted on stop
        self.needs_rebuild = False  # a flush is not enough: `reset` must rebuild the nodes
        self._partitions = 1
        self._request_lock = threading.Lock()

    def request(self, children: Sequence[Child], *request: object) -> list[Any]:
        """Send a control request to several nodes concurrently, and return their replies."""
        with self._request_lock:
            for child in children:
                child.send(*request)
            return [child.read_reply() for child in children]

    def responsive(self) -> list[Child]:
        """Return the nodes that are running and not paused."""
        return [child for child in self.children if child.is_responsive]

    def log(self, lines: int = LOG_LINES) -> str:
        """Return the last lines of each node's log."""
        return "\n".join(
            f"node {number}, port {child.port}:\n{child.log(lines)}"
            for number, child in enumerate(self.children, 1)
        )

    def wait(
        self, check: Callable[[Views], Found | None], what: str, seconds: float = TIMEOUT_SECONDS
    ) -> Found:
        """Poll the views of the ready nodes until `check` returns a true value; return it."""
        deadline = time.monotonic() + seconds
        while True:
            found = check(self._poll())
            if found:
                return found
            if time.monotonic() > deadline:
                raise Error(f"timed out after {seconds:g} s waiting for {what}\n{self.log()}")
            time.sleep(POLL_SECONDS)

    def _poll(self) -> Views:
        """Return the views of the ready nodes, and point the balancer at the usable ones."""
        asked = self.responsive()
        replies = zip(asked, self.request(asked, "view"), strict=True)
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
        """Start the given nodes, and wait until they accept commands."""

        def are_ready(views: Views) -> bool:
            for child in children:
                if not child.is_alive:
                    raise Error(
                        f"the node on port {child.port} failed to start:\n{child.log(LOG_LINES)}"
                    )
                if child in views:
                    child.password = views[child]["password"]
                    self._partitions = len(views[child]["partitions"])
            return all(child in views for child in children)

        for child in children:
            child.launch()
        # Loading persistent data can take arbitrarily long.
        self.wait(
            are_ready, "the nodes to start", TIMEOUT_SECONDS if self.is_temporary else float("inf")
        )
        self.send_faults()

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

        def are_led(views: Views) -> bool:
            return all(
                leader(partition, views) or not _majority(child, partition, views)
                for child in views
                for partition in _partitions(views)
            )

        self.wait(are_led, "new leaders")

    def wait_until_healthy(self, seconds: float = TIMEOUT_SECONDS) -> None:
        """Wait until all partitions have leaders: the preferred ones, if no fault is active.

        In replicated mode any leader will do, as the preferred one does not take over again.
        """

        def is_healthy(views: Views) -> bool:
            leaders = [leader(partition, views) for partition in _partitions(views)]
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
        self.start([child for child in self.children if not child.is_alive])
        self.wait_until_healthy()

    def reset(self) -> None:
        """Restore the initial state: by flushing if that is enough, otherwise by rebuilding."""
        if not self.needs_rebuild and all(child.is_fault_free for child in self.children):
            emptied = self.request(self.children, "empty")
            if None not in emptied and len(set().union(*emptied)) == self._partitions:
                return
        for child in self.children:
            child.end()
            child.clear_faults()
        for child in self.children:
            # Rename first: a child process of the killed node may still write for a moment.
            gone = self.resources.directory / os.urandom(8).hex()
            shutil.rmtree(child.directory.rename(gone), ignore_errors=True)
        self.start(self.children)
        self.wait_until_healthy()
        self.needs_rebuild = False
