"""Without a failure, the page's Celery settings run a retried job once."""

import pytest

from tests.applications.conftest import empty_server
from tests.applications.queues.application import (
    SHORT_VISIBILITY_TIMEOUT,
    Application,
    add_to_tasks,
)

pytestmark = pytest.mark.ecosystem

# The retry's delay, the visibility timeout and the search for overdue jobs are all sped up alike.
RETRYING_JOB = """
from kombu.transport.redis import Channel

SPEED = 30
options = app.conf.broker_transport_options
for option in ("visibility_timeout", "unacked_restore_interval"):
    options[option] = options.get(option, getattr(Channel, option)) / SPEED


@app.task(name="retrying", bind=True, default_retry_delay=app.Task.default_retry_delay / SPEED)
def welcome(self, name):
    if not self.request.retries:
        raise self.retry()
    print(f"Welcome, {name}!")
"""


@pytest.mark.parametrize("is_shortened", [False, True], ids=["as printed", "short timeout"])
def test_a_retry_runs_once_unless_the_visibility_timeout_is_short(request, tmp_path, is_shortened):
    url = f"redis://127.0.0.1:{empty_server(request, 'a follower').port}"
    application = Application("Celery", tmp_path)
    add_to_tasks(tmp_path, SHORT_VISIBILITY_TIMEOUT if is_shortened else "", RETRYING_JOB)
    with application.working(url), application.producing(url):
        application.submit([0])
        application.wait_for([0])
        if is_shortened:
            application.worker.wait(lambda: len(application.done()) > 1)
        else:
            application.submit([1])  # its delay gives any copy of the first job time to run
            application.wait_for([1])
            assert application.done() == [0, 1]
