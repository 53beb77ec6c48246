"""Passwords from secret files protect the server, and are never disclosed."""

from pathlib import Path

import pytest
import redis

from respkv.base.config import ConfigError, read_config
from respkv.cli.probe import probe
from tests.harness.process import ServerProcess
from tests.server.node.tls import AT_ONCE


def written(folder: Path, data: bytes) -> str:
    path = folder / "secret"
    path.write_bytes(data)
    return str(path)


@pytest.mark.parametrize(
    "data",
    [b"hidden", b"hidden\n", b"hidden\r\n", b"\xef\xbb\xbfhidden\n"],
)
def test_secret_file_may_have_a_newline_or_byte_order_mark(tmp_path: Path, data: bytes) -> None:
    config = read_config(None, [["requirepass-file", written(tmp_path, data)]])
    assert config["requirepass"] == "hidden"


@pytest.mark.parametrize(
    ("data", "message"),
    [(b"", "the file holds nothing"), (b"\n", "nothing"), (b"a\nb\n", "several lines")],
)
def test_file_without_exactly_one_secret_is_refused(
    tmp_path: Path, data: bytes, message: str
) -> None:
    with pytest.raises(ConfigError, match=message):
        read_config(None, [["cluster-secret-file", written(tmp_path, data)]])


def test_a_missing_file_and_a_second_password_are_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"requirepass-file .*nosuch: No such file.*; name a"):
        read_config(None, [["requirepass-file", str(tmp_path / "nosuch")]])
    with pytest.raises(ConfigError, match="remove one of them") as refused:
        read_config(None, [["requirepass-file", written(tmp_path, b"x")], ["requirepass", "0pen!"]])
    assert "0pen!" not in str(refused.value)


def test_systemd_credential_is_found_by_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "requirepass").write_text("hidden")
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path))
    assert read_config(None, [])["requirepass"] == "hidden"


def test_server_requires_the_password_and_does_not_show_it(tmp_path: Path) -> None:
    file = tmp_path / "server.conf"
    file.write_text(f"requirepass-file {written(tmp_path, b'hidden')}\n")
    with ServerProcess(tmp_path / "data", program=("respkv", "server", str(file))) as server:
        with (
            redis.Redis(port=server.port, retry=AT_ONCE) as client,
            pytest.raises(redis.AuthenticationError),
        ):
            client.ping()
        with redis.Redis(port=server.port, password="hidden", decode_responses=True) as client:
            assert client.config_get("requirepass") == {"requirepass": ""}
            client.config_rewrite()
            assert "hidden" not in file.read_text()
            assert "requirepass-file" in file.read_text()
            client.config_set("requirepass", "changed")
            assert client.config_get("requirepass") == {"requirepass": "changed"}
    assert "hidden" not in server.log.read_text()


@pytest.mark.slow
@pytest.mark.parametrize("variable", ["RESPKV_REQUIREPASS", "RESPKV_REQUIREPASS_FILE"])
def test_config_neither_shows_nor_writes_nor_loses_the_password_of_a_container(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, variable: str
) -> None:
    file, secret = tmp_path / "respkv.conf", tmp_path / "secret"
    file.touch()
    secret.write_text("sesame\n")
    monkeypatch.setenv(variable, str(secret) if variable.endswith("FILE") else "sesame")
    with (
        ServerProcess(tmp_path / "data", str(file)) as server,
        redis.Redis(port=server.port, password="sesame") as client,
    ):
        with pytest.raises(redis.ResponseError, match="Unable to update TLS"):
            client.config_set("requirepass", "other", "tls-cluster", "yes")
        assert server.ask(b"PING").startswith(b"-NOAUTH")
        assert "sesame" not in str(client.config_get("*"))
        assert probe("ping", ["--port", str(server.port)]) == 0
        client.config_rewrite()
        assert "sesame" not in file.read_text() + server.log.read_text()
        client.config_set("requirepass", "other")
        client.config_rewrite()
    assert read_config(str(file), [])["requirepass"] == "sesame"
