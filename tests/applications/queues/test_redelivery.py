"""The libraries that take jobs with BRPOP or BLPOP lose none when a node behind HAProxy fails.

All of them work at once, each in its own database, and stay up from one test to the next.
`pytest -s` prints the counts.
"""

import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

import pytest

from tests.applications.queues.application import Application
from tests.deploy.haproxy import HAProxy
from tests.harness.local_cluster import LocalNode
from tests.harness.local_replicated import LocalReplicated
from tests.harness.wait import TimedOut, wait_until

pytestmark = [pytest.mark.ecosystem, pytest.mark.timeout(600)]

JOBS = 20
SLOW_TASK = {r"    print": "    __import__('time').sleep(0.1)\n    print"}
WORKERS = {  # the library, and how its worker's file differs from the page's
    "Celery": ("Celery", "tasks.py", SLOW_TASK),
    "default Celery": ("Celery", "tasks.py", SLOW_TASK | {r"app\.conf\.update\(.*?\n\)\n": ""}),
    "named Celery": ("Celery", "tasks.py", SLOW_TASK),
    "RQ": ("RQ", "jobs.py", {r"\[queue\]": "[rq.Queue('urgent', connection=connection), queue]"}),
    "Sidekiq": ("Sidekiq", "jobs.rb", {r"    logger": "    sleep 0.5\n    logger"}),
}


class Site:
    """The nodes, the load balancer, and a producer and a worker for each of `WORKERS`."""

    def __init__(self, stack: ExitStack, folders: pytest.TempPathFactory) -> None:
        folder = folders.mktemp("redelivery")
        self.group = LocalReplicated(folder, default_timeout=True)
        self.proxy = HAProxy(folder, self.group.nodes)
        stack.enter_context(self.group)
        stack.enter_context(self.proxy)
        self._applications: dict[str, Application] = {}
        self._submitted = 0
        for db, (name, (library, file, edits)) in enumerate(WORKERS.items()):
            url = f"redis://127.0.0.1:{self.proxy.port}/{db}"
            application = self._applications[name] = Application(library, folders.mktemp(library))
            if name == "named Celery":
                application.edit(
                    file, "task_acks_late", 'task_default_queue="mail", task_acks_late'
                )
            stack.enter_context(application.producing(url))
            application.submit([0])
            application.producer.wait(application.added)  # it has read the page's settings
            for pattern, replacement in edits.items():
                application.edit(file, pattern, replacement)
            if name == "default Celery":
                application.command = application.command.partition(" --without")[0]
            stack.enter_context(application.working(url))
        for application in self._applications.values():
            application.wait_for([0])

    def submit(self, count: int) -> range:
        """Have each producer add jobs, without waiting for it."""
        jobs = range(self._submitted + 1, self._submitted + 1 + count)
        self._submitted += count
        for application in self._applications.values():
            application.submit(jobs)
        return jobs

    def wait_until_added(self) -> None:
        """Wait until all jobs are acknowledged."""
        for each in self._applications.values():
            each.producer.wait(lambda each=each: self._submitted in each.added())

    def wait_until_begun(self, jobs: range) -> None:
        """Wait until each worker has run one of these jobs."""
        for application in self._applications.values():
            application.wait_for(jobs, missing_max=len(jobs) - 1)

    def busiest(self, is_leader: bool) -> LocalNode:
        """Return the node at which most workers wait, after giving it that role."""
        node = max(self.group.nodes, key=LocalNode.blocked_clients)
        while (leader := self.group.leader()) and (leader is node) != is_leader:
            leader.call("SENTINEL", "FAILOVER", "mymaster")
            wait_until(lambda leader=leader: not leader.leads())
        return node

    def heal(self, node: LocalNode) -> None:
        """Once HAProxy has dropped a node, start or resume it, and wait until all nodes are used."""
        self.proxy.wait(lambda: not self.proxy.uses(node))
        (self.group.resume if node.is_running else self.group.start)(node)
        self.proxy.wait(lambda: all(map(self.proxy.uses, self.group.nodes)))

    def count(self, name: str) -> int:
        """Return one of INFO's numbers about redelivery."""
        return int(self.group.leader().info("stats")[f"redelivery_{name}"])

    @contextmanager
    def losing_nothing(self, title: str) -> Iterator[dict[str, int]]:
        """Check that no job of the block is lost, and then fill in how many ran twice."""
        first, returned, doubled = self._submitted + 1, self.count("returned"), {}
        yield doubled
        self.wait_until_added()
        wait_until(lambda: self.count("unconfirmed") == 0)
        self.wait_until_begun(self.submit(1))  # it follows any job that has returned
        jobs = set(range(first, self._submitted + 1))
        with suppress(TimedOut):
            wait_until(
                lambda: all(jobs <= set(a.done()) for a in self._applications.values()), seconds=15
            )
        print(f"\n{title}: {len(jobs)} jobs each, {self.count('returned') - returned} returned")
        lost = {}
        for name, application in self._applications.items():
            done = [job for job in application.done() if job in jobs]
            delayed = jobs & self._unacked(name) - set(done)
            lost[name], doubled[name] = jobs - set(done) - delayed, len(done) - len(set(done))
            print(
                f"  {name}: {len(lost[name])} lost, {len(delayed)} delayed, {doubled[name]} doubled"
            )
        assert not any(lost.values()), lost

    def _unacked(self, name: str) -> set[int]:
        """Return the jobs that Celery keeps until its visibility timeout."""
        db = list(WORKERS).index(name)
        _, messages = self.group.leader().pipeline(f"SELECT {db}", "HVALS unacked")
        return set(map(int, re.findall(rb"argsrepr\": \"\('(\d+)'", b"".join(messages))))


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with ExitStack() as stack:
        site = Site(stack, tmp_path_factory)
        yield site
        assert site.group.errors_logged() == []


def test_a_rolling_restart_doubles_no_job(site):
    """Celery itself requeues its running jobs when it reconnects, so it may double those."""
    returned = site.count("returned")
    with site.losing_nothing("rolling restart") as doubled:
        for node in site.group.nodes:
            jobs = site.submit(2 * JOBS)
            site.wait_until_added()
            site.wait_until_begun(jobs)
            assert node.stop() == 0
            site.heal(node)
    assert (site.count("returned") - returned, doubled["RQ"], doubled["Sidekiq"]) == (0, 0, 0)


@pytest.mark.parametrize("role", ["follower", "leader"])
@pytest.mark.parametrize("fault", ["kill", "dead host", "thaw"])
def test_no_job_is_lost(site, fault, role):
    with site.losing_nothing(f"{fault} of the {role}"):
        node = site.busiest(role == "leader")
        if fault == "kill":
            site.wait_until_begun(site.submit(JOBS))  # jobs are on their way
            node.kill()
        else:
            node.pause()  # its waiting workers get the next jobs
        site.submit(JOBS)
        site.proxy.wait(lambda: not site.proxy.uses(node))
        site.wait_until_added()
        if fault == "dead host":
            node.kill()
        site.heal(node)
