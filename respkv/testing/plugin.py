"""The pytest plugin: settings and fixtures.

Every pytest run in the environment loads this module, also those of projects that do not use respkv.
So it imports nothing else until a fixture is used, adds no hook to their tests, prefixes all its
names, and needs no more of pytest than version 6.2 has. Its annotations are never evaluated.
"""

from __future__ import annotations

import sys
from collections.abc import AsyncIterator, Callable, Iterator
from typing import TYPE_CHECKING, Any, Final

import pytest

if TYPE_CHECKING:
    import redis.asyncio

    from respkv.embedded.cluster import Cluster
    from respkv.embedded.server import Server
    from respkv.testing.session import Session

# Each is `--respkv-NAME` on the command line, and `respkv_NAME` in the configuration file.
SETTINGS: Final = {
    "kind": ("server", "what respkv_client connects to: server, replicated or cluster"),
    "nodes": ("3", "number of nodes in respkv_cluster and respkv_replicated"),
    "env": ("", "environment variable to set to the URL of that kind before tests are collected"),
    "log_lines": ("20", "number of log lines per node to show for a failed test"),
    "seed": ("", "run only this seed in simulate()"),
}
OPTION_HELP: Final = "NAME=VALUE, a `respkv server` option for all nodes"

SESSION_PLUGIN: Final = "respkv-session"


def pytest_addoption(parser: pytest.Parser) -> None:
    """Declare the settings."""
    group = parser.getgroup("respkv")
    for name, (default, description) in SETTINGS.items():
        shown = f"{description} (default: {default})" if default else description
        group.addoption(f"--respkv-{name.replace('_', '-')}", metavar=name.upper(), help=shown)
        parser.addini(f"respkv_{name}", shown, default=default)
    group.addoption(
        "--respkv-option", action="append", default=[], help=f"{OPTION_HELP}; repeatable"
    )
    parser.addini("respkv_options", f"one per line: {OPTION_HELP}", "linelist")


def _setting(config: pytest.Config, name: str) -> str:
    given = getattr(config.known_args_namespace, f"respkv_{name}", None)
    return str(given or config.getini(f"respkv_{name}"))


def _session(config: pytest.Config) -> Session:
    """Return the state behind the fixtures, which is a plugin of its own from its first use."""
    session: Session | None = config.pluginmanager.get_plugin(SESSION_PLUGIN)
    if session is None:
        from respkv.testing.session import Session

        given = getattr(config.known_args_namespace, "respkv_option", [])
        settings = {name: _setting(config, name) for name in SETTINGS}
        session = Session(settings, [*config.getini("respkv_options"), *given])
        config.pluginmanager.register(session, SESSION_PLUGIN)
        config.add_cleanup(session.close)
    return session


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """Set the environment variables before any conftest or application code is imported."""
    environment = pytest.MonkeyPatch()
    early_config.add_cleanup(environment.undo)
    if seed := _setting(early_config, "seed"):
        environment.setenv("RESPKV_SEED", seed)
    if variable := _setting(early_config, "env"):
        environment.setenv(variable, _session(early_config).url_for_all())


def pytest_configure(config: pytest.Config) -> None:
    """Register the asyncio fixture, with pytest-asyncio's decorator if that is loaded."""
    fixture = getattr(sys.modules.get("pytest_asyncio"), "fixture", pytest.fixture)

    class ForAsyncio:
        @fixture  # type: ignore[untyped-decorator]
        async def respkv_async_client(
            self, _respkv_chosen: Any
        ) -> AsyncIterator[redis.asyncio.Redis | redis.asyncio.RedisCluster]:
            """An asyncio client like respkv_client. Needs pytest-asyncio or anyio."""
            from respkv.embedded.clients import for_any_loop

            async with for_any_loop(_respkv_chosen.async_client()) as client:
                yield client

    config.pluginmanager.register(ForAsyncio(), "respkv-asyncio")


@pytest.fixture
def respkv_server(pytestconfig: pytest.Config) -> Iterator[Server]:
    """An empty respkv.Server. Function-scoped; the process is reused between tests."""
    yield from _session(pytestconfig).lend("server")


@pytest.fixture
def respkv_cluster(pytestconfig: pytest.Config) -> Iterator[Cluster]:
    """An empty respkv.Cluster in cluster mode, three nodes by default. Faults are allowed."""
    yield from _session(pytestconfig).lend("cluster")


@pytest.fixture
def respkv_replicated(pytestconfig: pytest.Config) -> Iterator[Cluster]:
    """An empty respkv.Cluster in replicated mode, three nodes by default. Faults are allowed."""
    yield from _session(pytestconfig).lend("replicated")


@pytest.fixture
def _respkv_chosen(request: pytest.FixtureRequest) -> Any:
    return request.getfixturevalue(_session(request.config).fixture_for(request.fixturenames))


@pytest.fixture
def respkv_client(_respkv_chosen: Any) -> Iterator[redis.Redis | redis.RedisCluster]:
    """A redis-py client for the test's only server or cluster fixture, else for --respkv-kind."""
    with _respkv_chosen.client() as client:
        yield client


@pytest.fixture
def respkv_server_factory(pytestconfig: pytest.Config) -> Iterator[Callable[..., Server]]:
    """A factory with the arguments of respkv.Server. Its servers stop when the test ends."""
    yield from _session(pytestconfig).factory("server")


@pytest.fixture
def respkv_cluster_factory(pytestconfig: pytest.Config) -> Iterator[Callable[..., Cluster]]:
    """A factory with the arguments of respkv.Cluster. Its clusters stop when the test ends."""
    yield from _session(pytestconfig).factory("cluster")


@pytest.fixture(scope="session")
def respkv_env_server(pytestconfig: pytest.Config) -> Any:
    """The respkv.Server or respkv.Cluster whose URL is in the variable of --respkv-env."""
    return _session(pytestconfig).service_for_all()


@pytest.fixture(scope="session")
def respkv_session_server(pytestconfig: pytest.Config) -> Iterator[Server]:
    """A respkv.Server for the whole session. It is not emptied between tests."""
    yield from _session(pytestconfig).keep("server")


@pytest.fixture(scope="session")
def respkv_session_cluster(pytestconfig: pytest.Config) -> Iterator[Cluster]:
    """A respkv.Cluster in cluster mode for the whole session. Its data and faults stay."""
    yield from _session(pytestconfig).keep("cluster")


@pytest.fixture(scope="session")
def respkv_session_replicated(pytestconfig: pytest.Config) -> Iterator[Cluster]:
    """A respkv.Cluster in replicated mode for the whole session. Its data and faults stay."""
    yield from _session(pytestconfig).keep("replicated")


@pytest.fixture(scope="session")
def respkv_session_server_factory(pytestconfig: pytest.Config) -> Iterator[Callable[..., Server]]:
    """Like respkv_server_factory, but its servers stop when the session ends."""
    yield from _session(pytestconfig).factory("server")


@pytest.fixture(scope="session")
def respkv_session_cluster_factory(pytestconfig: pytest.Config) -> Iterator[Callable[..., Cluster]]:
    """Like respkv_cluster_factory, but its clusters stop when the session ends."""
    yield from _session(pytestconfig).factory("cluster")
