"""The build reuses its library only for the same inputs, and optimizes the request path."""

import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

import respkv
from bench.training import load
from bench.training.hot_functions import COMPILED, existing_functions
from bench.training.line_counter import LineCounter
from respkv._build.library_cache import build_cached
from respkv._build.optimization import COSTS, PRELUDE, read_functions
from respkv.data.commands.table import TABLE
from tests.harness.client import Client
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.tiers.compiled import accelerators, libraries

UPDATE = "edit respkv/_build/hot_functions.txt, or run `python -m bench.training.hot_functions`"
STALE_FUNCTIONS_MAX = 15  # so that a small change need not update the list
LIBRARY = Path("library.so")


@pytest.fixture
def module(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The only module of a project in the current directory."""
    monkeypatch.chdir(tmp_path)
    path = Path("respkv/folder/module.py")
    path.parent.mkdir(parents=True)
    path.write_text("LIMIT = 1")
    return path


def install(output: str, compiler: str = "gcc -O2") -> str:
    """Return the installed library, which is `output` if it had to be compiled."""
    LIBRARY.unlink(missing_ok=True)
    build_cached(LIBRARY, [compiler], lambda: LIBRARY.write_text(output))
    return LIBRARY.read_text()


def test_a_library_is_reused_until_an_input_changes(
    module: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert install("first") == "first"
    module.with_suffix(".pyc").touch()
    module.touch()
    assert install("second") == "first"
    module.write_text("LIMIT = 2")
    assert install("edited") == "edited"
    module.rename(module.with_stem("renamed"))
    assert install("renamed") == "renamed"
    module.with_name("hot_functions.txt").touch()
    assert install("other list") == "other list"
    monkeypatch.setenv("CPATH", "headers")
    assert install("other headers") == "other headers"
    assert install("other flags", "gcc -O0") == "other flags"


def test_a_library_whose_source_changed_meanwhile_is_not_kept(module: Path) -> None:
    def build() -> None:
        module.write_text("LIMIT = 2")
        LIBRARY.write_text("mixed")

    with pytest.raises(RuntimeError, match="install again"):
        build_cached(LIBRARY, ["gcc -O2"], build)
    module.write_text("LIMIT = 1")
    assert install("whole") == "whole"


def test_every_data_file_is_packaged() -> None:
    root = Path(__file__).parents[1]
    package = root / "respkv"
    setuptools = tomllib.loads((root / "pyproject.toml").read_text())["tool"]["setuptools"]
    packaged = {
        path for each in setuptools["package-data"]["respkv"] for path in package.glob(each)
    }
    others = set(package.rglob("[!.]*.*")) - packaged - set(libraries() + accelerators())
    assert [path for path in others if ".py" not in path.name and path.suffix != ".md"] == []


@pytest.mark.skipif(not shutil.which("gcc"), reason="needs gcc")
@pytest.mark.parametrize("level", COSTS)
def test_an_instrumented_build_can_call_always_inline_functions(tmp_path: Path, level: str) -> None:
    """Py_INCREF is one since Python 3.12."""
    header = "static inline __attribute__((always_inline)) void incref(int *count) { ++*count; }"
    (tmp_path / "__native_internal_respkv.h").write_text(header)
    (tmp_path / "unity.c").write_text(PRELUDE + level + " void get(int *at) { incref(at); }")
    flags = "-O2", "-fprofile-generate", "-fwrapv", "-fno-strict-aliasing", "-ffp-contract=off"
    subprocess.run(["gcc", "-c", *flags, "unity.c"], cwd=tmp_path, check=True)


def listed() -> set[str]:
    return {
        f"{module} {name}"
        for module, names in read_functions(with_profile=False).items()
        for name in names
    }


def test_the_hot_functions_exist() -> None:
    missing = listed().difference(existing_functions())
    assert len(missing) <= STALE_FUNCTIONS_MAX, "\n".join([UPDATE, *sorted(missing)])


def test_the_functions_that_every_request_runs_are_listed_as_hot() -> None:
    requests = 30
    counter = LineCounter(COMPILED, runs_max=requests)
    with SimulatedReplicatedCluster() as cluster, cluster.leader().raw_client() as client:
        previous = sys.gettrace()
        sys.settrace(counter.trace)
        try:
            for _ in range(requests):
                client.call("SET", "key", "value")
                client.call("GET", "key")
        finally:
            sys.settrace(previous)
    frequent = {name for name, runs in counter.runs().items() if runs >= requests / 2}
    assert len(frequent) > 50
    unlisted = frequent - listed()
    assert len(unlisted) <= STALE_FUNCTIONS_MAX, "\n".join([UPDATE, *sorted(unlisted)])


@pytest.mark.slow
def test_the_training_runs_every_command_group_without_errors(tmp_path: Path) -> None:
    with (
        ServerProcess(tmp_path / "data", "--appendfsync", "no") as server,
        Client(server.port) as client,
    ):
        load.run_workloads([lambda: Client(server.port)], lambda _: 0, units=1)
        load.run_blocked(lambda: Client(server.port), repeats=1)
        load.run_every_command(client, size=10, repeats=1)
        load.run_beyond_cache(client, keys=1)
        called = client.call("INFO", "commandstats")
    trained = {each.group for each in TABLE.values() if b"_%b:" % each.name.lower() in called}
    # Only the training's cluster can answer commands of the group `cluster`.
    assert {each.group for each in TABLE.values()} - trained <= {"cluster", "internal"}


def test_an_interpreted_server_names_the_way_to_the_compiled_build(monkeypatch) -> None:
    monkeypatch.delenv("RESPKV_COMPILED", raising=False)
    with respkv.Server() as server:
        assert ("RESPKV_COMPILE=1 pip install" in server.log()) == (not libraries())
