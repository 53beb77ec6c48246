"""The pytest plugin: settings and fixtures. Every pytest run loads it, so imports are lazy."""

import sys
from collections.abc import AsyncIterator, Callable, Generator, Iterator
from typing import TYPE_CHECKING, Any, Final

import pytest

if TYPE_CHECKING:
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

_SESSION: Final = pytest.StashKey["Session"]()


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


def _session(config: pytest.Config) -> "Session":
    if _SESSION not in config.stash:
        from respkv.testing.session import Session

        given = getattr(config.known_args_namespace, "respkv_option", [])
        settings = {name: _setting(config, name) for name in SETTINGS}
        config.stash[_SESSION] = Session(settings, [*config.getini("respkv_options"), *given])
        config.add_cleanup(config.stash[_SESSION].close)
    return config.stash[_SESSION]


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
        async def respkv_async_client(self, _respkv_chosen: Any) -> AsyncIterator[Any]:
            """An asyncio client like respkv_client. Needs pytest-asyncio or anyio."""
            async with _respkv_chosen.async_client() as client:
                yield client

    config.pluginmanager.register(ForAsyncio(), "respkv-asyncio")


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    """Add the nodes' last log lines to the report of a failed test."""
    report = (yield).get_result()
    if report.failed and _SESSION in item.config.stash:
        report.sections += item.config.stash[_SESSION].logs()


@pytest.fixture
def respkv_server(pytestconfig: pytest.Config) -> Iterator[Any]:
    """An empty respkv.Server. Function-scoped; the process is reused between tests."""
    yield from _session(pytestconfig).lend("server")


@pytest.fixture
def respkv_cluster(pytestconfig: pytest.Config) -> Iterator[Any]:
    """An empty respkv.Cluster in cluster mode, three nodes by default. Faults are allowed."""
    yield from _session(pytestconfig).lend("cluster")


@pytest.fixture
def respkv_replicated(pytestconfig: pytest.Config) -> Iterator[Any]:
    """An empty respkv.Cluster in replicated mode, three nodes by default. Faults are allowed."""
    yield from _session(pytestconfig).lend("replicated")


@pytest.fixture
def _respkv_chosen(request: pytest.FixtureRequest) -> Any:
    kind = _session(request.config).kind_for(request.fixturenames)
    return request.getfixturevalue(f"respkv_{kind}")


@pytest.fixture
def respkv_client(_respkv_chosen: Any) -> Iterator[Any]:
    """A redis-py client for the test's only server or cluster fixture, else for --respkv-kind."""
    with _respkv_chosen.client() as client:
        yield client


@pytest.fixture
def respkv_server_factory(pytestconfig: pytest.Config) -> Iterator[Callable[..., Any]]:
    """A factory with the arguments of respkv.Server. Its servers stop when the test ends."""
    yield from _session(pytestconfig).factory("server")


@pytest.fixture
def respkv_cluster_factory(pytestconfig: pytest.Config) -> Iterator[Callable[..., Any]]:
    """A factory with the arguments of respkv.Cluster. Its clusters stop when the test ends."""
    yield from _session(pytestconfig).factory("cluster")
