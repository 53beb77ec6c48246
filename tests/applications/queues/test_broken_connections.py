"""What each library does when a proxy loses one request or reply, while no node fails.

Valkey shows whose fault a loss is.
"""

import pytest
import redis
import rq

from tests.applications.conftest import empty_server
from tests.applications.queues.application import (
    RECOVERY_SECONDS,
    SHORT_VISIBILITY_TIMEOUT,
    Application,
    add_to_tasks,
)
from tests.client.lossy_proxy import LossyProxy
from tests.harness.wait import wait_until
from tests.tools.migration.sources import VALKEY, Source

pytestmark = pytest.mark.ecosystem
also_on_valkey = pytest.mark.parametrize("server", ["a follower", VALKEY], indirect=True)

COPY_TO_UNACKED = b"ZADD\r\n$13\r\nunacked_index"
START_OF_RQ_JOB = b"rq:execution:"


@pytest.fixture
def server(request, tmp_path):
    if getattr(request, "param", None) == VALKEY:
        with Source(VALKEY, tmp_path / "valkey") as valkey:
            yield valkey
    else:
        yield empty_server(request, "a follower")


@pytest.fixture
def client(server):
    with redis.Redis(port=server.port) as client:
        yield client


@pytest.fixture
def proxy(server):
    with LossyProxy() as proxy:
        proxy.target = server.port
        yield proxy
        assert not proxy.marker, "nothing was lost"


def url_of(listener):
    return f"redis://127.0.0.1:{listener.port}"


def with_two_jobs(library, folder, server):
    application = Application(library, folder)
    with application.producing(url_of(server)):
        application.submit([0, 1])
    return application


@also_on_valkey
@pytest.mark.parametrize("library", ["Celery", "Sidekiq"])
def test_a_job_is_lost_with_a_reply_that_the_proxy_has_received(
    library, server, client, proxy, tmp_path
):
    application = with_two_jobs(library, tmp_path, server)
    proxy.lose(b"brpop" if library == "Sidekiq" else b"BRPOP")
    with application.working(url_of(proxy)):
        application.wait_for([0, 1], missing_max=1)
        application.worker.wait(lambda: not client.exists("celery", "unacked", "queue:default"))
    assert len(application.done()) == 1


@also_on_valkey
@pytest.mark.parametrize("is_copied", [False, True], ids=["lost", "left in unacked"])
def test_celery_misses_a_job_whose_copy_fails(server, client, proxy, tmp_path, is_copied):
    application = with_two_jobs("Celery", tmp_path, server)
    proxy.lose(COPY_TO_UNACKED, reaches_server=is_copied)
    with application.working(url_of(proxy)):
        application.wait_for([1])
        application.worker.wait(lambda: client.hlen("unacked") == is_copied)
    assert (application.done(), client.llen("celery")) == ([1], 0)


@pytest.mark.parametrize(
    ("library", "markers"),
    [
        ("Celery", [b"HDEL", b"celery-task-meta"]),
        ("RQ", [START_OF_RQ_JOB, b"HGETALL", b"EXPIRE", b"LREM", b"WATCH", b"SMEMBERS", b"XADD"]),
    ],
    ids=["Celery", "RQ"],
)
def test_the_settings_cover_the_requests_after_the_pop(library, markers, server, proxy, tmp_path):
    application = with_two_jobs(library, tmp_path, server)
    losses = [(marker, reaches) for marker in markers for reaches in (False, True)]
    with application.working(url_of(proxy)), application.producing(url_of(server)):
        application.wait_for([0, 1])
        for number, loss in enumerate(losses, 2):
            proxy.lose(*loss)
            application.submit([number])
            application.wait_for([number])
            application.worker.wait(lambda: not proxy.marker)
        application.submit([number + 1])
        application.wait_for([number + 1])
    assert sorted(application.done()) == list(range(number + 2))


@pytest.mark.parametrize("server", [VALKEY], indirect=True)
@pytest.mark.parametrize("has_control", [True, False])
def test_remote_control_ends_a_busy_celery_worker_in_an_outage(server, tmp_path, has_control):
    application = with_two_jobs("Celery", tmp_path, server)
    add_to_tasks(
        tmp_path,
        "    __import__('signal').pause()",  # in the job
        f"app.conf.worker_enable_remote_control = {has_control}",
    )
    expected = "Unrecoverable error: AttributeError" if has_control else "Trying again in"
    with application.working(url_of(server)):
        application.wait_for([0, 1])
        server.kill()
        wait_until(lambda: expected in application.worker.log_text(), application.worker.log_text)


@also_on_valkey
def test_a_plain_rq_worker_exits(client, proxy, tmp_path):
    application = Application("RQ", tmp_path)
    application.command = f"rq worker --url {url_of(proxy)}"
    rq.Queue(connection=client).enqueue("os.getpid")
    proxy.lose(START_OF_RQ_JOB)
    with application.working(url_of(proxy)):
        assert application.worker.process.wait(RECOVERY_SECONDS) == 0
    assert "found an unhandled exception, quitting" in application.worker.log_text()


@pytest.mark.parametrize(
    ("library", "marker"),
    [
        ("Celery", COPY_TO_UNACKED),
        ("RQ", b"BLMOVE"),
        ("BullMQ", b"Move next job to be processed to active"),
    ],
    ids=["Celery", "RQ", "BullMQ"],
)
def test_a_job_whose_reply_is_lost_runs_later(library, marker, server, proxy, tmp_path):
    application = with_two_jobs(library, tmp_path, server)
    add_to_tasks(tmp_path, SHORT_VISIBILITY_TIMEOUT)
    proxy.lose(marker)
    with application.working(url_of(proxy)):
        application.wait_for([0, 1])
    assert application.done() == [1, 0]


def test_bullmq_adds_a_resent_job_once(client, proxy, tmp_path):
    proxy.lose(b'{"name":"1"}')
    with_two_jobs("BullMQ", tmp_path, proxy)
    assert client.llen("bull:mail:wait") == 2
