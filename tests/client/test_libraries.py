"""`respkv.connect` with other versions of redis-py, inside libraries, and beside monitoring."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import redis

import respkv
from tests.applications.search.packages import installed
from tests.manual.generated import ROOT

pytestmark = pytest.mark.ecosystem

RQ_PROGRAM = """
import datetime, sys, respkv, rq, rq.worker_pool
client = respkv.connect(sys.argv[1])
queue = rq.Queue(connection=client)
scheduled = queue.enqueue_in(datetime.timedelta(seconds=-1), "math.sqrt", 4)
rq.Worker([queue], connection=client).work(with_scheduler=True, max_jobs=1)
pooled = queue.enqueue("math.sqrt", 9)
rq.worker_pool.WorkerPool([queue], connection=client).start(burst=True)
assert [scheduled.return_value(), pooled.return_value()] == [2, 3]
"""


def python(*arguments, packages=""):
    ignored = ("DD_", "_DD_", "DATADOG_", "OTEL_", "SENTRY_", "AWS_")  # these could name a service
    variables = {name: value for name, value in os.environ.items() if not name.startswith(ignored)}
    variables["PYTHONPATH"] = str(packages)
    command = [sys.executable, *map(str, arguments)]
    return subprocess.run(command, cwd=ROOT, env=variables, capture_output=True, text=True)


@pytest.mark.parametrize("version", ["6.4.0", "7.4.0"])
def test_cluster_transactions_with_older_versions_of_redis_py(version, tmp_path):
    done = python("-m", "pip", "install", "--no-deps", "--target", tmp_path, f"redis=={version}")
    assert done.returncode == 0, done.stderr
    tests = ("tests/client/test_connect.py", "-k", "cluster and watch")
    done = python("-m", "pytest", "-q", *tests, packages=tmp_path)
    assert done.returncode == 0, done.stdout


@pytest.mark.parametrize("member", ["_watching", "_split_multi_shard_command"])
def test_connect_refuses_a_redis_py_that_has_renamed_a_private_member(member, tmp_path):
    """The wrapper uses the old name, which must not hide that redis-py lacks it."""
    source = shutil.copytree(Path(redis.__file__).parent, tmp_path / "redis") / "cluster.py"
    source.write_text(source.read_text().replace(member, "_renamed"))
    program = f"""import redis, respkv
for kind in (redis.RedisCluster, redis.cluster.TransactionStrategy):
    kind.traced = lambda self: self.{member}
respkv.connect('unix://unused')"""
    done = python("-c", program, packages=tmp_path)
    advice = "Upgrade respkv, or run: pip install 'redis>=5.3,<8.3' --force-reinstall"
    assert f"has no {member}. {advice}" in done.stderr


@pytest.fixture(scope="module")
def servers():
    with (
        respkv.Server() as standalone,
        respkv.Cluster(1, replicated=True) as replicated,
        respkv.Cluster(1) as cluster,
    ):
        yield [
            f"standalone={standalone.port}",
            f"replicated={replicated.nodes[0].port}",
            f"cluster={cluster.port}",
        ]


@pytest.mark.parametrize("moment", ["first", "last"])
@pytest.mark.parametrize("library", ["closures", "sentry", "opentelemetry", "datadog"])
def test_monitoring_sees_the_commands_and_writes_count_once(library, moment, servers):
    packages = installed(Path(__file__).with_name("requirements-monitoring.txt"))
    done = python("-m", "tests.client.monitored", library, moment, *servers, packages=packages)
    assert done.returncode == 0, done.stderr


def test_the_scheduler_and_the_worker_pool_of_rq():
    with respkv.Server() as server:
        done = python("-c", RQ_PROGRAM, server.url)
    assert done.returncode == 0, done.stderr


def test_limits_on_the_connection_pool():
    import limits

    with respkv.Server() as server, respkv.connect(server.url) as client:
        storage = limits.storage.RedisStorage(server.url, connection_pool=client.connection_pool)
        limiter = limits.strategies.MovingWindowRateLimiter(storage)
        assert [limiter.hit(limits.parse("2/hour"), "ann") for _ in range(3)] == [True, True, False]
