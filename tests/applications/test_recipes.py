"""The recipes of docs/applications.md, while the leader is killed."""

import signal
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from types import ModuleType

import pytest

from tests.applications.search.packages import run_program
from tests.harness.local_cluster import LocalNode
from tests.harness.local_replicated import LocalReplicated
from tests.harness.wait import wait_until
from tests.manual.pages import examples

pytestmark = pytest.mark.ecosystem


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
def recipes(url: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[ModuleType]:
    """The page's code up to the agent, which needs other packages."""
    monkeypatch.setenv("REDIS_URL", url)
    module = ModuleType("recipes")
    exec(examples("applications.md").partition("from langgraph")[0], vars(module))
    with module.client:
        yield module


def through_failover(leader: LocalNode, task: Callable[[str], object]) -> list:
    """Run 40 tasks in four threads. One kills the leader, while the others have calls in flight."""

    def run(number: int) -> object:
        if number == 20:
            leader.kill()
        return task(str(number))

    with ThreadPoolExecutor(4) as pool:
        return list(pool.map(run, range(40)))


def test_each_job_has_one_result(recipes: ModuleType, leader: LocalNode) -> None:
    def submit_and_work(name: str) -> None:
        recipes.submit(name)
        recipes.work(name, lambda job: -int(job))

    recipes.submit("40")
    with pytest.raises(ZeroDivisionError):
        recipes.work("crashes", lambda job: 1 / 0)
    through_failover(leader, submit_and_work)
    recipes.work("crashes", lambda job: -int(job))
    assert sorted(map(int, recipes.client.lrange("results", 0, -1))) == list(range(-40, 1))
    assert recipes.client.keys("jobs*") == []


def test_a_lock_has_one_holder_and_rising_tokens(recipes: ModuleType, leader: LocalNode) -> None:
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
    through_failover(leader, lambda _: wait_until(hold))
    assert events == sorted([*range(1, 41)] * 2)
    assert recipes.acquire("other", 600) is None
    assert recipes.client.expire("lock:other", 0, xx=True)
    assert recipes.acquire("other", 600) == held + 1


def test_logins_and_logouts_last(recipes: ModuleType, leader: LocalNode) -> None:
    def log_in_twice(user: str) -> tuple[str, str]:
        kept, ended = recipes.log_in(user), recipes.log_in(user)
        recipes.log_out(ended)
        return kept, ended

    for user, (kept, ended) in enumerate(through_failover(leader, log_in_twice)):
        assert 0 < recipes.client.ttl(f"session:{kept}") <= 1800
        assert (recipes.user_of(kept), recipes.user_of(ended)) == (str(user), None)


def test_an_agent_resumes_after_its_leader_is_killed(url: str, leader: LocalNode) -> None:
    killed = run_program("agent", str(leader.process.pid), REDIS_URL=url)
    assert (killed.stdout, killed.returncode) == ("0 1 2 3 4 ", -signal.SIGKILL)
    assert not leader.is_running
    assert run_program("agent", REDIS_URL=url).stdout == "4 5 [0, 1, 2, 3, 4, 5]\n"
