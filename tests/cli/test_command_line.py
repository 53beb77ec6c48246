"""`respkv server` takes the command lines that people have for redis-server, and its own."""

import subprocess
import sys
from pathlib import Path

import pytest

from respkv.cli.server import parse_arguments
from respkv.config import ConfigError
from tests.conftest import ServerProcess
from tests.harness.dev_cluster import environment

pytestmark = pytest.mark.system


@pytest.mark.parametrize(
    ("line", "shown"),
    [
        (["--save", "60", "1", "--loglevel", "warning"], {"save": "60 1", "loglevel": "warning"}),
        (["--save", "900", "1", "300", "10"], {"save": "900 1 300 10"}),
        (["--save", "60 1", "--save", "300 10"], {"save": "60 1 300 10"}),
        (["--save", "--maxmemory", "5mb"], {"save": "", "maxmemory": "5242880"}),
        (["--maxmemory", "5mb", "--save"], {"save": "", "maxmemory": "5242880"}),
        (["--maxmemory 5mb", "--hz 20"], {"maxmemory": "5242880", "hz": "20"}),
        (['--requirepass "two words"'], {"requirepass": "two words"}),
        (["--requirepass", "--save"], {"requirepass": "--save"}),
        (["--requirepass", "-"], {"requirepass": "-"}),
        (["--requirepass="], {"requirepass": ""}),
        (["--requirepass=a=b c"], {"requirepass": "a=b c"}),
        (["--bind", "127.0.0.1", "-::1"], {"bind": "127.0.0.1 -::1"}),
        (["--bind 127.0.0.1", "-::1"], {"bind": "127.0.0.1 -::1"}),
        (["--json", "--port=7000"], {"log-format": "json", "port": "7000"}),
    ],
    ids=str,
)
def test_a_directive_goes_on_to_the_next_two_dashes(line: list[str], shown: dict[str, str]) -> None:
    config = parse_arguments(line)
    assert {name: config.text(name) for name in shown} == shown


@pytest.mark.parametrize(
    "line",
    [
        ["FILE", "--port", "7000"],
        ["--port", "7000", "FILE"],
        ["--port=7000", "FILE"],
        ["--port", "7000", "--json", "FILE"],
    ],
    ids=str,
)
def test_the_file_may_stand_anywhere(tmp_path: Path, line: list[str]) -> None:
    file = tmp_path / "respkv.conf"
    file.write_text("port 6000\nmaxclients 77\n")
    config = parse_arguments([str(file) if word == "FILE" else word for word in line])
    assert (config["port"], config["maxclients"]) == (7000, 77)


@pytest.mark.parametrize(
    ("line", "said"),
    [
        (["--port"], "option --port: a value is missing"),
        (["--hz", "10", "--port"], "option --port: a value is missing"),
        (['--requirepass "a'], "the end of a quotation"),
        (["--"], "a name is missing"),
        (["a.conf", "b.conf"], "'b.conf': one configuration file is all that is read"),
    ],
    ids=str,
)
def test_what_makes_no_directive_is_refused(line: list[str], said: str) -> None:
    with pytest.raises(ConfigError, match=said):
        parse_arguments(line)


@pytest.mark.parametrize("line", [["-", "--hz", "20"], ["--hz", "20", "-"]], ids=str)
def test_a_dash_reads_the_standard_input(line: list[str]) -> None:
    done = subprocess.run(
        [sys.executable, "-m", "respkv", "server", *line],
        input="maxclients 77\nport high\n", capture_output=True, text=True, env=environment(),
        timeout=60,
    )  # fmt: skip
    assert done.returncode == 2
    assert "line 2: 'port'" in done.stderr


@pytest.mark.parametrize("before", [["redis-server"], []])
def test_commands_of_redis_image_start_a_server(tmp_path: Path, before: list[str]) -> None:
    program = ("respkv", *before)
    with ServerProcess(tmp_path / "data", "--save", "60", "1", program=program) as server:
        assert server.ask(b"CONFIG GET save").endswith(b"60 1\r\n")


def test_variables_that_kubernetes_sets_are_no_options(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """In each pod beside a Service named respkv, and one named respkv-cluster."""
    monkeypatch.setenv("RESPKV_PORT", "tcp://10.0.0.7:6379")
    monkeypatch.setenv("RESPKV_CLUSTER_PORT", "tcp://10.0.0.8:6379")
    with ServerProcess(tmp_path / "data") as server:
        assert "RESPKV_PORT=tcp://10.0.0.7:6379 tells of a Service" in server.log.read_text()
        for verb in ("healthcheck", "cluster nodes"):
            line = [sys.executable, "-m", "respkv", *verb.split(), "--port", str(server.port)]
            done = subprocess.run(
                line, capture_output=True, text=True, env=environment(), timeout=60
            )
            assert "Traceback" not in done.stderr
            assert "tcp:" not in done.stderr
