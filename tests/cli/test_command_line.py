"""`respkv server` accepts redis-server's command-line syntax, and its own extensions."""

import subprocess
import sys
from pathlib import Path

import pytest

from respkv.base.config import ConfigError
from respkv.cli.server import parse_arguments
from tests.harness.dev_cluster import environment
from tests.harness.process import ServerProcess

pytestmark = pytest.mark.system


@pytest.mark.parametrize(
    ("line", "expected"),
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
        (["--bind", "127.0.0.1", "-localhost"], {"bind": "127.0.0.1 -localhost"}),
        (["--requirepass", "-p"], {"requirepass": "-p"}),
        (["--json", "--port=7000"], {"log-format": "json", "port": "7000"}),
    ],
    ids=str,
)
def test_a_directive_extends_to_the_next_option(line: list[str], expected: dict[str, str]) -> None:
    config = parse_arguments(line)
    assert {name: config.text(name) for name in expected} == expected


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
def test_the_file_is_accepted_in_any_position(tmp_path: Path, line: list[str]) -> None:
    file = tmp_path / "respkv.conf"
    file.write_text("port 6000\nmaxclients 77\n")
    config = parse_arguments([str(file) if word == "FILE" else word for word in line])
    assert (config["port"], config["maxclients"]) == (7000, 77)


@pytest.mark.parametrize(
    ("line", "message"),
    [
        (["--port"], "option --port requires a value"),
        (["--hz", "10", "--port"], "option --port requires a value"),
        (['--requirepass "a'], "unbalanced quotes"),
        (["--"], "missing name"),
        (["a.conf", "b.conf"], "'b.conf': only one configuration file"),
        (["--prot", "6380"], "unknown option --prot; did you mean --port"),
        (["--prot=6380"], "unknown option --prot; did you mean --port"),
        (["--hlep"], "unknown option --hlep; did you mean --help"),
        (["--zzz", "1"], "unknown option --zzz; see respkv server --help"),
        (["-p", "6380"], "unknown option -p; use --port"),
        (["--dir", "data", "-p", "6380"], "unknown option -p; use --port"),
        (["--password", "x"], "unknown option --password; use --requirepass"),
        (["--replicated"], "set --cluster-peers without --cluster-enabled"),
    ],
    ids=str,
)
def test_invalid_arguments_are_refused(line: list[str], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        parse_arguments(line)


def test_a_mistyped_directive_in_a_file_gets_a_suggestion(tmp_path: Path) -> None:
    file = tmp_path / "respkv.conf"
    file.write_text("maxmemroy 100mb\n")
    with pytest.raises(ConfigError, match="unknown directive; did you mean 'maxmemory'"):
        parse_arguments([str(file)])


@pytest.mark.parametrize("line", [["-", "--hz", "20"], ["--hz", "20", "-"]], ids=str)
def test_a_dash_reads_the_standard_input(line: list[str]) -> None:
    result = subprocess.run(
        [sys.executable, "-m", "respkv", "server", *line],
        input="maxclients 77\nport high\n", capture_output=True, text=True, env=environment(),
        timeout=60,
    )  # fmt: skip
    assert result.returncode == 2
    assert "line 2: 'port'" in result.stderr


@pytest.mark.parametrize("prefix", [["redis-server"], []])
def test_commands_of_redis_image_start_a_server(tmp_path: Path, prefix: list[str]) -> None:
    program = ("respkv", *prefix)
    with ServerProcess(tmp_path / "data", "--save", "60", "1", program=program) as server:
        assert server.ask(b"CONFIG GET save").endswith(b"60 1\r\n")


def test_kubernetes_service_variables_are_ignored(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Kubernetes sets these in every pod if Services are named respkv and respkv-cluster."""
    monkeypatch.setenv("RESPKV_PORT", "tcp://10.0.0.7:6379")
    monkeypatch.setenv("RESPKV_CLUSTER_PORT", "tcp://10.0.0.8:6379")
    with ServerProcess(tmp_path / "data") as server:
        assert "Service variable RESPKV_PORT=tcp://10.0.0.7:6379" in server.log.read_text()
        for command in ("healthcheck", "cluster nodes"):
            line = [sys.executable, "-m", "respkv", *command.split(), "--port", str(server.port)]
            result = subprocess.run(
                line, capture_output=True, text=True, env=environment(), timeout=60
            )
            assert "Traceback" not in result.stderr
            assert "tcp:" not in result.stderr
