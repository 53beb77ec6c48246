"""Huge pages take no more memory, and CONFIG GET reports `disable-thp` as the kernel applies it."""

import mmap
import sys
from pathlib import Path

import pytest
import redis

from respkv.base.system import system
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


def test_huge_pages_do_not_take_back_the_memory_that_is_released_during_a_pass() -> None:
    """A script near the memory limit trims the heap, and then uses the room that it has measured."""
    mib = 1 << 20
    with mmap.mmap(-1, 128 * mib, flags=mmap.MAP_PRIVATE) as heap:
        heap.write(b"x" * len(heap))
        steps = system.use_huge_pages()
        next(steps, None)
        for start in range(0, len(heap), 2 * mib):
            heap.madvise(mmap.MADV_DONTNEED, start, mib)
        before = system.resident_bytes()
        list(steps)
        assert system.resident_bytes() - before < before / 16
