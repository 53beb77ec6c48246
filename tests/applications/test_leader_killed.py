"""Applications connected to followers in replicated mode, while the leader is killed."""

import contextlib
import os
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import kombu
import pytest
import redis
import rq
from redis.sentinel import Sentinel

from tests.applications.programs import celery_jobs, dramatiq_jobs, huey_jobs, kombu_jobs
from tests.applications.search.packages import run_program
from tests.harness.local_cluster import LocalNode
from tests.harness.local_replicated import LocalReplicated
from tests.harness.ports import listening_port
from tests.harness.process import Process
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.node_client.scripts import run_script

pytestmark = pytest.mark.ecosystem

JAVASCRIPT = Path(__file__).parent / "javascript"
COUNT = 100
BULLMQ = ("node", str(JAVASCRIPT / "bullmq_jobs.mjs"))
MESSENGER = ("php", str(Path(__file__).parent / "programs" / "messenger_jobs.php"))
SIDEKIQ_JOBS = str(Path(__file__).parent / "programs" / "sidekiq_jobs.rb")


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalReplicated]:
    folder = tmp_path_factory.mktemp("leader-killed")
    # Elections can be slow under test load
    server = LocalReplicated(folder, "--cluster-hold-ms", "60000")
    for node in server.nodes:
        node.options += ("--sentinel-port", str(listening_port()))
    with server:
        yield server
        assert server.errors_logged() == []


@pytest.fixture
def server(shared: LocalReplicated) -> LocalReplicated:
    """Three running nodes without keys."""
    shared.start(*[node for node in shared.nodes if not node.is_running])
    shared.leader().call("FLUSHALL")
    return shared


@contextlib.contextmanager
def running(command: Iterable[str], log: Path, **environment: str) -> Iterator[subprocess.Popen]:
    """Run a program, and kill its process group at the end of the block."""
    child = Process(log).spawn([*command], env=os.environ | environment, start_new_session=True)
    try:
        yield child.process
    finally:
        child.kill_group()


# --- queues --------------------------------------------------------------------------------------


def put_in_rq(url: str, texts: Iterable[str]) -> None:
    with redis.Redis.from_url(url) as client:
        for text in texts:
            rq.Queue(connection=client).enqueue("tests.applications.programs.notes.note", text)


def put_in_bullmq(url: str, texts: Iterable[str]) -> None:
    subprocess.run([*BULLMQ, url, *texts], check=True, timeout=WAIT_TIMEOUT_SECONDS)


def put_in_messenger(url: str, texts: Iterable[str]) -> None:
    subprocess.run([*MESSENGER, url, *texts], check=True, timeout=WAIT_TIMEOUT_SECONDS)


def put_in_sidekiq(url: str, texts: Iterable[str]) -> None:
    command, environment = ["ruby", SIDEKIQ_JOBS, *texts], os.environ | {"REDIS_URL": url}
    subprocess.run(command, env=environment, check=True, timeout=WAIT_TIMEOUT_SECONDS)


def python(*arguments: str) -> tuple[str, ...]:
    return sys.executable, "-m", *arguments


CELERY = ("celery", "-A", "tests.applications.programs.celery_jobs", "worker", "--concurrency", "1")
HUEY = ("huey.bin.huey_consumer", "tests.applications.programs.huey_jobs.huey")
DRAMATIQ = ("dramatiq", "tests.applications.programs.dramatiq_jobs:broker", "--processes", "1")


@pytest.mark.parametrize(
    ("put", "worker"),
    [
        pytest.param(celery_jobs.put, python(*CELERY), id="Celery"),
        pytest.param(kombu_jobs.put, python("tests.applications.programs.kombu_jobs"), id="kombu"),
        pytest.param(put_in_rq, python("rq.cli", "worker", "--url", "URL"), id="RQ"),
        pytest.param(huey_jobs.put, python(*HUEY), id="huey"),
        pytest.param(dramatiq_jobs.put, python(*DRAMATIQ), id="dramatiq"),
        pytest.param(put_in_bullmq, (*BULLMQ, "URL", "work"), id="BullMQ"),
        pytest.param(put_in_sidekiq, ("sidekiq", "--require", SIDEKIQ_JOBS), id="Sidekiq"),
        pytest.param(put_in_messenger, (*MESSENGER, "URL", "work"), id="Symfony Messenger"),
    ],
)
def test_every_job_is_done(
    server: LocalReplicated,
    tmp_path: Path,
    put: Callable[[str, Iterable[str]], None],
    worker: tuple[str, ...],
) -> None:
    check_queue(server, tmp_path / "worker.log", put, worker)


def test_every_job_of_arq_is_done(server: LocalReplicated, tmp_path: Path, arq_path: str) -> None:
    def put(url: str, texts: Iterable[str]) -> None:
        command = [*python("tests.applications.programs.arq_jobs"), url, *texts]
        environment = {**os.environ, "PYTHONPATH": arq_path}
        subprocess.run(command, env=environment, check=True, timeout=WAIT_TIMEOUT_SECONDS)

    worker = python("arq", "tests.applications.programs.arq_jobs.WorkerSettings")
    check_queue(server, tmp_path / "worker.log", put, worker, PYTHONPATH=arq_path)


def check_queue(
    server: LocalReplicated,
    log: Path,
    put: Callable[[str, Iterable[str]], None],
    worker: tuple[str, ...],
    **environment: str,
) -> None:
    """Run jobs, one of which kills the leader, and check that each ran once, or was redelivered."""
    leader, (producer_node, worker_node) = leader_and_followers(server)
    url = url_of(worker_node)
    command = [url if word == "URL" else word for word in worker]
    before = [*map(str, range(5)), f"kill {leader.process.pid}", *map(str, range(5, 10))]
    after = [str(number) for number in range(10, 15)]
    with redis.Redis(port=producer_node.port, decode_responses=True) as client:
        returned = client.info("stats")["redelivery_returned"]
        # Enqueue before the worker starts: a script interrupted by the kill would get TRYAGAIN.
        put(url_of(producer_node), before)
        with running(command, log, RESPKV_TEST_URL=url, REDIS_URL=url, **environment):
            leader.process.wait(WAIT_TIMEOUT_SECONDS)
            put(url_of(producer_node), after)
            wait_until(
                lambda: set(client.lrange("notes", 0, -1)) == {*before, *after}, log.read_text
            )
        # A job returns if its worker closes the connection just after the pop and the failure.
        returned = client.info("stats")["redelivery_returned"] - returned
        assert client.llen("notes") - len(before + after) <= returned <= 1


def leader_and_followers(server: LocalReplicated) -> tuple[LocalNode, list[LocalNode]]:
    """Return leader and followers from one lookup: a restarted node may regain leadership."""
    leader = server.leader()
    return leader, [node for node in server.nodes if node is not leader]


def url_of(node: LocalNode) -> str:
    return f"redis://127.0.0.1:{node.port}/0"


# --- plain clients -------------------------------------------------------------------------------

COUNTING = python("tests.applications.programs.counting")
NODE_COUNTING = ("node", str(JAVASCRIPT / "counting.mjs"))


@pytest.mark.parametrize(
    ("program", "times"),
    [
        pytest.param((*COUNTING, "django", "PORT", "TIMES"), 100, id="django-redis"),
        pytest.param((*COUNTING, "redis-py", "PORT", "TIMES"), 100, id="redis-py's Lock"),
        pytest.param((*NODE_COUNTING, "ioredis", "PORT", "TIMES"), 1_000, id="ioredis"),
        pytest.param((*NODE_COUNTING, "node-redis", "PORT", "TIMES"), 1_000, id="node-redis"),
        pytest.param(
            ("redis-cli", "-p", "PORT", "-r", "TIMES", "INCR", "counter"), 1_000, id="redis-cli"
        ),
        pytest.param(
            ("redis-benchmark", "-p", "PORT", "-n", "TIMES", "-c", "9", "INCR", "counter"),
            10_000,
            id="redis-benchmark",
        ),
    ],
)
def test_every_increment_is_applied_once(
    server: LocalReplicated, tmp_path: Path, program: tuple[str, ...], times: int
) -> None:
    """One client process runs at each follower."""
    leader, followers = leader_and_followers(server)
    with contextlib.ExitStack() as stack:
        client = stack.enter_context(redis.Redis(port=followers[0].port))
        processes = []
        for node in followers:
            substitutions = {"PORT": str(node.port), "TIMES": str(times)}
            command = [substitutions.get(word, word) for word in program]
            processes.append(stack.enter_context(running(command, tmp_path / f"{node.port}.log")))
        wait_until(lambda: int(client.get("counter") or 0) > times // 4)
        leader.kill()
        assert [process.poll() for process in processes] != [0, 0], "killed too late"
        for process in processes:
            process.wait(WAIT_TIMEOUT_SECONDS)
        logs = "".join(log.read_text() for log in tmp_path.glob("*.log"))
        assert [process.returncode for process in processes] == [0, 0], logs
        assert int(client.get("counter")) == 2 * times


# --- Sentinel clients ----------------------------------------------------------------------------
# These connect to the leader directly. They retry commands that were in flight when it died, so a
# command may run twice; no acknowledged write is lost.


def sentinel_ports(server: LocalReplicated) -> list[int]:
    return [int(node.options[node.options.index("--sentinel-port") + 1]) for node in server.nodes]


def repeat(call: Callable[[], object]) -> None:
    """Retry `call` until it succeeds."""

    def succeeds() -> bool:
        with contextlib.suppress(redis.RedisError, kombu.exceptions.OperationalError):
            call()
            return True
        return False

    wait_until(succeeds)


def test_redis_py_follows_sentinel(server: LocalReplicated) -> None:
    addresses = [("127.0.0.1", port) for port in sentinel_ports(server)]
    with Sentinel(addresses, socket_timeout=5).master_for("mymaster") as master:
        for number in range(COUNT):
            if number == COUNT // 2:
                server.leader().kill()
            repeat(lambda number=number: master.sadd("numbers", number))
        assert master.smembers("numbers") == {b"%d" % number for number in range(COUNT)}


def test_ioredis_follows_sentinel(server: LocalReplicated) -> None:
    ports = ",".join(map(str, sentinel_ports(server)))
    run_script(JAVASCRIPT / "sentinel_writes.mjs", ports, server.leader().process.pid, COUNT)
    client = server.followers()[0]
    assert sorted(map(int, client.call("SMEMBERS", "numbers"))) == list(range(COUNT))


def test_kombu_follows_sentinel(server: LocalReplicated) -> None:
    url = ";".join(f"sentinel://127.0.0.1:{port}" for port in sentinel_ports(server))
    options = {"master_name": "mymaster"}
    with kombu.Connection(url, transport_options=options) as connection:
        for number in range(COUNT):
            if number == COUNT // 2:
                server.leader().kill()
            producer = connection.Producer()
            producer.publish(number, routing_key="jobs", declare=[kombu.Queue("jobs")], retry=True)
        queue = connection.SimpleQueue("jobs")
        assert {queue.get().payload for _ in range(queue.qsize())} == set(range(COUNT))


@pytest.mark.parametrize("program", ["use_crawlee", "use_hybrid_query"])
def test_bloom_filters_and_hybrid_queries_miss_no_write(
    server: LocalReplicated, program: str
) -> None:
    leader = server.leader()
    url = f"redis://127.0.0.1:{server.followers()[0].port}"
    assert run_program(program, url, str(leader.process.pid)).returncode == 0
    assert not leader.is_running
