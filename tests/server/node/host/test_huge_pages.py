"""CONFIG GET reports `disable-thp` as the kernel applies it."""

import sys
from pathlib import Path

import pytest
import redis

from tests.harness.process import ServerProcess

pytestmark = [pytest.mark.system, pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")]


def has_huge_pages(process: object) -> bool:
    return "THP_enabled:\t1" in Path(f"/proc/{process}/status").read_text()


@pytest.mark.parametrize("given", ["", "no", "yes"])
def test_disable_thp_is_obeyed_if_it_is_set(given: str, tmp_path: Path) -> None:
    options = ("--disable-thp", given) if given else ()
    with (
        ServerProcess(tmp_path / "data", *options) as server,
        redis.Redis(port=server.port, decode_responses=True) as client,
    ):
        assert client.config_get("disable-thp") == {"disable-thp": given or "no"}
        is_expected = given != "yes" and has_huge_pages("self")
        assert has_huge_pages(client.info("server")["process_id"]) == is_expected
    assert "ignored" not in server.log.read_text()
