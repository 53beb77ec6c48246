"""Fixtures of the differential tests."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from tests.data.commands.reference import REDIS_8, VALKEY, BothReferences, Ours, Reference, Served
from tests.data.commands.replicated.differences import LEFT_OUT, ON_ONE_NODE, is_among
from tests.data.commands.replicated.group import Group
from tests.tiers.through_proxy import proxied


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--replicated",
        action="store_true",
        help="run the tests that use a server, with their connections spread over three nodes",
    )


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "in_full: runs only with --replicated")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    is_wanted = _runs_replicated if config.getoption("--replicated", False) else _runs_by_default
    config.hook.pytest_deselected(items=[item for item in items if not is_wanted(item)])
    items[:] = filter(is_wanted, items)
    # These give the default user ACL rules, after which `requirepass` cannot be set.
    items.sort(key=lambda item: item.name.startswith("test_client_and_acl_commands["))


def _runs_by_default(item: pytest.Item) -> bool:
    if "replicated_group" not in getattr(item, "fixturenames", ()):
        return True
    return not (item.get_closest_marker("in_full") or is_among(item.name, LEFT_OUT))


def _runs_replicated(item: pytest.Item) -> bool:
    parameters = getattr(getattr(item, "callspec", None), "params", {})
    way = next((parameters[name] for name in ("mode", "through", "ours") if name in parameters), "")
    fixtures = {"served", "group", "ours"}.intersection(getattr(item, "fixturenames", ()))
    return bool(fixtures) and not way.startswith("handlers") and not is_among(item.name, LEFT_OUT)


@pytest.fixture(scope="session")
def valkey_server(
    tmp_path_factory: pytest.TempPathFactory, redis_programs: None
) -> Iterator[Reference]:
    with closing(Reference(tmp_path_factory.mktemp("valkey"), kind=VALKEY)) as reference:
        yield reference


@pytest.fixture
def valkey(valkey_server: Reference) -> Reference:
    """The session's valkey-server 9.1, with all databases flushed."""
    valkey_server.clear()
    return valkey_server


@pytest.fixture(scope="session")
def redis_8_server(
    tmp_path_factory: pytest.TempPathFactory, redis_programs: None
) -> Iterator[Reference]:
    with closing(Reference(tmp_path_factory.mktemp("redis_8"), kind=REDIS_8)) as reference:
        yield reference


@pytest.fixture
def redis_8(redis_8_server: Reference) -> Reference:
    """The session's redis-server 8.8, with all databases flushed."""
    redis_8_server.clear()
    return redis_8_server


@pytest.fixture(scope="session")
def respkv_server(
    tmp_path_factory: pytest.TempPathFactory, pytestconfig: pytest.Config
) -> Iterator[Served]:
    """A respkv server for the whole session."""
    directory = tmp_path_factory.mktemp("respkv")
    with (
        closing(Served(directory)) as served,
        proxied(pytestconfig, directory, [served.port]) as port,
    ):
        if port is not None:
            served.reconnect(port)
        yield served


@pytest.fixture(scope="session")
def replicated_group(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Group]:
    """Three respkv nodes in replicated mode for the whole session."""
    group = Group(tmp_path_factory.mktemp("group"))
    yield group
    group.close()


@pytest.fixture
def group(replicated_group: Group, request: pytest.FixtureRequest) -> Group:
    """The session's three nodes, with all databases flushed."""
    replicated_group.is_spread = not is_among(request.node.name, ON_ONE_NODE)
    replicated_group.clear()
    return replicated_group


@pytest.fixture
def reference(valkey: Reference, redis_8: Reference) -> BothReferences:
    """Both of the session's reference servers, with all databases flushed."""
    return BothReferences(valkey, redis_8)


@pytest.fixture
def served(request: pytest.FixtureRequest) -> Served | Group:
    """The session's respkv server, or its nodes with `--replicated`; all databases are flushed."""
    if request.config.getoption("--replicated", False):
        return request.getfixturevalue("group")
    server = request.getfixturevalue("respkv_server")
    server.clear()
    return server


@pytest.fixture
def handlers() -> Ours:
    """An empty keyspace, without a server around it."""
    return Ours()


@pytest.fixture(params=["handlers", "server"])
def ours(request: pytest.FixtureRequest) -> Ours | Served:
    """The implementation under test: first the in-process handlers, then a server process."""
    name = "handlers" if request.param == "handlers" else "served"
    return request.getfixturevalue(name)  # type: ignore[no-any-return]
