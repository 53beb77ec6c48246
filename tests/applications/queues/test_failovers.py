"""The page's workers and producers behind a load balancer, while nodes fail."""

import pytest

import respkv
from tests.applications.queues.application import (
    PRODUCERS,
    SHORT_VISIBILITY_TIMEOUT,
    Application,
    add_to_tasks,
)
from tests.manual.pages import files

pytestmark = [pytest.mark.ecosystem, pytest.mark.timeout(600)]

JOBS = 40  # for each fault


@pytest.fixture(scope="module")
def shared():
    with respkv.Cluster(replicated=True, report_cluster="no", report_role="master") as cluster:
        yield cluster


@pytest.fixture
def cluster(shared):
    with shared:
        shared.client().flushall()
        yield shared


@pytest.mark.parametrize("library", PRODUCERS)
def test_jobs_run_through_the_failures_of_their_node(cluster, library, tmp_path):
    application = Application(library, tmp_path)
    add_to_tasks(tmp_path, SHORT_VISIBILITY_TIMEOUT)
    faults = [cluster.kill, cluster.pause, lambda _: cluster.restart_all()]
    rounds = [range(number * JOBS, (number + 1) * JOBS) for number in range(len(faults))]
    with application.working(cluster.url), application.producing(cluster.url):
        for fault, jobs in zip(faults, rounds, strict=True):
            leader = cluster.leader_of("any key")
            application.submit(jobs[:-10])
            application.wait_for(jobs, missing_max=JOBS - 1)
            with cluster:
                fault(leader)
                application.submit(jobs[-10:])
                application.wait_for(jobs[-10:], missing_max=9)
        application.wait_for(range(len(faults) * JOBS))


@pytest.mark.parametrize("library", PRODUCERS)
def test_a_worker_outlasts_a_lost_quorum(cluster, library, tmp_path):
    application, survivor = Application(library, tmp_path), cluster.nodes[0].client()
    add_to_tasks(tmp_path, SHORT_VISIBILITY_TIMEOUT)
    producer_waits = library in ("RQ", "BullMQ")

    def refusals():
        return survivor.info("errorstats").get("errorstat_MASTERDOWN", {"count": 0})["count"]

    with application.working(cluster.url), application.producing(cluster.url):
        application.submit([0])
        application.wait_for([0])
        before = refusals()
        with cluster:
            cluster.kill(2)
            cluster.kill(3)
            application.submit([1] if producer_waits else [])
            application.worker.wait(lambda: refusals() >= before + 4)
        application.submit([2] if producer_waits else [1, 2])
        application.wait_for([1, 2])
    assert "Exception raised outside body" not in application.worker.log_text()  # a lost result


def test_the_test_in_the_page_passes(pytester, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    for name, text in files("queues.md").items():
        (pytester.path / name).write_text(text)
    pytester.runpytest_subprocess("-p", "respkv").assert_outcomes(passed=1)
