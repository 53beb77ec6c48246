"""Every idiom keeps its invariant on Valkey, and in every mode of respkv."""

from collections.abc import Iterator

import pytest

from tests.idioms.application import Idiom
from tests.idioms.catalog import IDIOMS
from tests.idioms.deployments import SHARDED, UNSHARDED, deployed
from tests.idioms.runner import run_idiom
from tests.tiers.through_proxy import proxied

pytestmark = pytest.mark.reference

over_both_connections = pytest.mark.parametrize("is_shared", [False, True], ids=["own", "shared"])


@pytest.fixture(scope="module")
def ports(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[list[int]]:
    directory = tmp_path_factory.mktemp(request.param)
    with (
        deployed(request.param, directory) as started,
        proxied(request.config, directory, started) as port,
    ):
        yield started if port is None else [port]


@over_both_connections
@pytest.mark.parametrize("idiom", IDIOMS, ids=lambda each: each.name)
@pytest.mark.parametrize("ports", UNSHARDED, indirect=True)
async def test_invariant_holds(ports: list[int], idiom: Idiom, is_shared: bool) -> None:
    await run_idiom(idiom, ports, is_shared)


@over_both_connections
@pytest.mark.parametrize(
    "idiom", [each for each in IDIOMS if each.in_cluster], ids=lambda each: each.name
)
@pytest.mark.parametrize("ports", SHARDED, indirect=True)
async def test_invariant_holds_in_a_slot(ports: list[int], idiom: Idiom, is_shared: bool) -> None:
    await run_idiom(idiom, ports, is_shared)
