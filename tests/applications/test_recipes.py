"""The recipes of docs/applications.md, while the leader is killed."""

import asyncio
import contextlib
import signal
import subprocess
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import ModuleType

import pytest

import respkv
from tests.applications.search.packages import run_program
from tests.harness.local_cluster import LocalNode
from tests.harness.local_replicated import LocalReplicated
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.manual.pages import examples

pytestmark = pytest.mark.ecosystem


class Crash(BaseException):
    """Ends a worker at once, as a kill would: no recipe catches it."""


def crash(*_: object) -> None:
    raise Crash


@pytest.fixture
def leader(local_replicated: LocalReplicated) -> Iterator[LocalNode]:
    """The leader of an empty deployment, which is restarted after the test."""
    node = local_replicated.leader()
    node.call("FLUSHALL")
    yield node
    if not node.is_running:
        local_replicated.start(node)


@pytest.fixture
def url(local_replicated: LocalReplicated, leader: LocalNode) -> str:
    """Names the leader first, so that its death breaks the client's connections."""
    nodes = sorted(local_replicated.nodes, key=lambda node: node is not leader)
    return "redis://" + ",".join(f"127.0.0.1:{node.port}" for node in nodes)


@pytest.fixture
def recipes(url: str) -> Iterator[ModuleType]:
    with recipes_at(url) as module:
        yield module


@contextlib.contextmanager
def recipes_at(url: str) -> Iterator[ModuleType]:
    """Run the page's code up to the agent, which needs other packages."""
    module = ModuleType("recipes")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("REDIS_URL", url)
        exec(examples("applications.md").partition("from langgraph")[0], vars(module))
    with module.client:
        yield module


def url_of(cluster: respkv.Cluster) -> str:
    return "redis://" + ",".join(f"{node.host}:{node.port}" for node in cluster.nodes)


def through_failover(kill: Callable[[], object], task: Callable[[str], object]) -> list:
    """Run 40 tasks in four threads. One kills the leader, while the others have calls in flight."""

    def run(number: int) -> object:
        if number == 20:
            kill()
        return task(str(number))

    with ThreadPoolExecutor(4) as pool:
        return list(pool.map(run, range(40)))


def test_transfers_never_overdraw(recipes: ModuleType, leader: LocalNode) -> None:
    recipes.client.set("ann", 30)
    results = through_failover(leader.kill, lambda _: recipes.transfer("ann", "bob", 1))
    assert Counter(results) == {True: 30, False: 10}
    assert recipes.client.mget("ann", "bob") == ["0", "30"]


def test_each_job_has_one_result(recipes: ModuleType, leader: LocalNode) -> None:
    def submit_and_work(name: str) -> None:
        recipes.submit(name)
        recipes.work(name, lambda job: -int(job))

    recipes.submit("40")
    with pytest.raises(ZeroDivisionError):
        recipes.work("crashes", lambda job: 1 / 0)
    through_failover(leader.kill, submit_and_work)
    recipes.work("crashes", lambda job: -int(job))
    assert sorted(map(int, recipes.client.lrange("results", 0, -1))) == list(range(-40, 1))
    assert recipes.client.keys("jobs*") == []


def test_a_late_finish_after_a_restart_adds_no_result_and_drops_no_job(recipes: ModuleType) -> None:
    def be_overtaken(job: str) -> str:
        """The restarted worker finishes this job, and dies in the next."""
        with pytest.raises(Crash):
            recipes.work("one", lambda each: "first" if each == job else crash())
        return "late"

    recipes.submit("a")
    recipes.submit("")
    recipes.work("one", lambda job: be_overtaken(job) if job else "second")
    assert recipes.client.lrange("results", 0, -1) == ["first", "second"]


async def test_each_job_of_cancelled_tasks_has_one_result(
    recipes: ModuleType, leader: LocalNode
) -> None:
    async def handle(job: str) -> int:
        if job == "20" and leader.is_running:
            leader.kill()
        if job == "30":
            first.cancel()
        return -int(job)

    for job in range(40):
        recipes.submit(job)
    first = asyncio.create_task(recipes.work_async(list("abcd"), handle))
    with pytest.raises(asyncio.CancelledError):
        await first
    await recipes.work_async(list("abcd"), handle)
    assert sorted(map(int, recipes.client.lrange("results", 0, -1))) == list(range(-39, 1))
    assert recipes.client.keys("jobs*") == []


def test_failed_jobs_are_retried_ever_later_and_then_dead() -> None:
    runs = []

    def handle(job: str) -> None:
        runs.append(job)
        if job == "crashes":
            raise Crash
        if job == "raises" or (job.isdecimal() and runs.count(job) == 1):
            raise ValueError(job)

    def work() -> None:
        try:
            recipes.run_due(handle, attempts=3, backoff=1000)
        except Crash:
            work()

    def runs_after(seconds: int) -> Counter[str]:
        before = len(runs)
        cluster.advance_time(seconds)
        work()
        return Counter(runs[before:])

    with respkv.Cluster(replicated=True) as cluster, recipes_at(url_of(cluster)) as recipes:
        numbers, hopeless = [str(number) for number in range(40)], ["crashes", "raises"]
        recipes.schedule("delayed", 2000)
        for job in hopeless:
            recipes.schedule(job)
        through_failover(
            lambda: cluster.kill_leader_of("due"), lambda job: (recipes.schedule(job), work())
        )
        runs_after(2)  # `schedule` may have read the clock of another node
        assert Counter(runs) == Counter(numbers + hopeless)
        assert not runs_after(700)
        assert runs_after(300) == Counter(numbers + hopeless)
        assert runs_after(1700) == Counter(["delayed"])
        assert runs_after(300) == Counter(hopeless)
        assert not runs_after(3700)
        assert not recipes.client.exists("dead")
        assert not runs_after(300)
        assert sorted(recipes.client.lrange("dead", 0, -1)) == hopeless
        assert recipes.client.keys() == ["dead"]


def test_the_outbox_relays_each_order_and_repeats_only_at_a_crash(
    recipes: ModuleType, leader: LocalNode
) -> None:
    received = []

    def publish(event_id: str, event: dict[str, str]) -> None:
        assert recipes.client.get(f"order:{event['order']}") == "paid"
        received.append((tuple(map(int, event_id.split("-"))), event["order"]))
        if len(received) == 10 or event["order"] == "last":
            raise Crash

    def relay_twice() -> None:
        for _ in range(2):
            with pytest.raises(Crash):
                recipes.relay(publish)

    with ThreadPoolExecutor(1) as pool:
        relaying = pool.submit(relay_twice)
        try:
            through_failover(leader.kill, lambda order: recipes.place_order(order, "paid"))
        finally:
            recipes.place_order("last", "paid")
        relaying.result()
    assert received == sorted(received)
    assert received.pop(10) == received[9]
    assert Counter(order for _, order in received) == Counter([*map(str, range(40)), "last"])
    assert recipes.client.xlen("outbox") == 1


def test_a_waiting_relay_outlasts_its_node(recipes: ModuleType, leader: LocalNode) -> None:
    with ThreadPoolExecutor(1) as pool:
        relaying = pool.submit(recipes.relay, crash)
        try:
            wait_until(lambda: recipes.client.info("clients")["blocked_clients"])
            leader.kill()
        finally:
            recipes.place_order("1", "paid")
        assert isinstance(relaying.exception(), Crash)


@pytest.fixture(params=["replicated", "cluster"])
def in_both_modes(request: pytest.FixtureRequest) -> Iterator[tuple[ModuleType, Callable]]:
    """The recipes, and a function that kills the leader of the lock `report`."""
    if request.param == "replicated":
        yield request.getfixturevalue("recipes"), request.getfixturevalue("leader").kill
        return
    with respkv.Cluster() as cluster, recipes_at(url_of(cluster)) as recipes:
        yield recipes, lambda: cluster.kill_leader_of("lock:report")


def test_a_lock_has_one_holder_and_rising_tokens(in_both_modes: tuple) -> None:
    recipes, kill = in_both_modes
    events = []

    def hold() -> bool:
        if (token := recipes.acquire("report", 600)) is None:
            return False
        events.append(token)
        recipes.release("report", token - 1)
        assert recipes.acquire("report", 600) is None
        events.append(token)
        recipes.release("report", token)
        return True

    held = recipes.acquire("other", 600)
    through_failover(kill, lambda _: wait_until(hold))
    assert len(events) == 80
    assert events == sorted([*set(events)] * 2)
    assert recipes.acquire("other", 600) is None
    assert recipes.client.expire("lock:other", 0, xx=True)
    assert recipes.acquire("other", 600) > held


def next_token(recipes: ModuleType) -> int:
    token = recipes.acquire("report", 600)
    recipes.release("report", token)
    return token


@pytest.mark.parametrize("deployment", [respkv.Server, respkv.Cluster])
def test_tokens_rise_after_a_restore_of_an_earlier_state(deployment: type, tmp_path: Path) -> None:
    def run_tool(*words: str) -> None:
        command = [sys.executable, "-m", "respkv", *words, str(tmp_path), "--port", str(nodes.port)]
        subprocess.run(command, check=True, timeout=WAIT_TIMEOUT_SECONDS)

    with deployment() as nodes, recipes_at(nodes.url) as recipes:
        saved = next_token(recipes)
        run_tool("backup", "create")
        forgotten = [next_token(recipes) for _ in range(20)]
    with deployment() as nodes, recipes_at(nodes.url) as recipes:
        run_tool("restore")
        assert recipes.client.get("{lock:report}:token") == str(saved)
        assert next_token(recipes) > max(forgotten)


def test_tokens_rise_when_the_clock_goes_back() -> None:
    with respkv.Server() as server, recipes_at(server.url) as recipes:
        server.advance_time(3600)
        ahead = next_token(recipes)
        server.restore_time()
        assert [next_token(recipes), next_token(recipes)] == [ahead + 1, ahead + 2]


def test_logins_and_logouts_last(in_both_modes: tuple) -> None:
    recipes, kill = in_both_modes

    def log_in_twice(user: str) -> tuple[str, str]:
        kept, ended = recipes.log_in(user), recipes.log_in(user)
        recipes.log_out(ended)
        return kept, ended

    for user, (kept, ended) in enumerate(through_failover(kill, log_in_twice)):
        assert 0 < recipes.client.ttl(f"session:{kept}") <= 1800
        assert (recipes.user_of(kept), recipes.user_of(ended)) == (str(user), None)


def test_an_agent_resumes_after_its_leader_is_killed(url: str, leader: LocalNode) -> None:
    killed = run_program("agent", str(leader.process.pid), REDIS_URL=url)
    assert (killed.stdout, killed.returncode) == ("0 1 2 3 4 ", -signal.SIGKILL)
    assert not leader.is_running
    assert run_program("agent", REDIS_URL=url).stdout == "4 5 [0, 1, 2, 3, 4, 5]\n"
