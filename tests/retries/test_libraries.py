"""`respkv.connect` with other versions of redis-py, and inside libraries."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import redis

import respkv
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
    variables = os.environ | {"PYTHONPATH": str(packages)}
    command = [sys.executable, *map(str, arguments)]
    return subprocess.run(command, cwd=ROOT, env=variables, capture_output=True, text=True)


@pytest.mark.parametrize("version", ["6.4.0", "7.4.0"])
def test_cluster_transactions_with_older_versions_of_redis_py(version, tmp_path):
    done = python("-m", "pip", "install", "--no-deps", "--target", tmp_path, f"redis=={version}")
    assert done.returncode == 0, done.stderr
    tests = ("tests/retries/test_connect.py", "-k", "cluster and watch")
    done = python("-m", "pytest", "-q", *tests, packages=tmp_path)
    assert done.returncode == 0, done.stdout


@pytest.mark.parametrize("member", ["_watching", "_split_multi_shard_command"])
def test_connect_refuses_a_redis_py_that_has_renamed_a_private_member(member, tmp_path):
    source = shutil.copytree(Path(redis.__file__).parent, tmp_path / "redis") / "cluster.py"
    source.write_text(source.read_text().replace(member, "_renamed"))
    done = python("-c", "import respkv; respkv.connect('unix://unused')", packages=tmp_path)
    assert f"has no {member}. Upgrade respkv, or run: pip install 'redis" in done.stderr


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
