"""Secret files as editors save them."""

import pytest

from respkv.base.config import read_config
from respkv.base.config.secrets import SECRETS, read_secret
from respkv.cli.connection_options import password_from_environment


@pytest.mark.parametrize("ending", [b"", b"\r\n\r\n", b"\n \n\n"])
def test_blank_lines_after_a_secret_are_ignored_and_its_spaces_are_kept(tmp_path, ending):
    (tmp_path / "secret").write_bytes(b"two words " + ending)
    assert read_secret(str(tmp_path / "secret")) == "two words "


@pytest.mark.parametrize("name", SECRETS)
@pytest.mark.parametrize(
    ("content", "finding"),
    [
        (b"sesame  \n", "ends in spaces"),
        (b"\xef\xbb\xbfsesame \r\n\r\n", "ends in spaces"),
        ("sesame \r\n".encode("utf-8-sig"), "ends in spaces"),
        (b"sesame\t ", "ends in spaces and tabs"),
        (b" sesame\t\n", "begins with spaces and ends in tabs"),
        ("sesame\xa0\n".encode(), "ends in invisible characters"),
        (b"sesame\r\r\n", "ends in invisible characters"),
        (b"\xef\xbb\xbfopen sesame\r\n \n", ""),
    ],
)
def test_the_server_warns_of_whitespace_around_a_secret(tmp_path, name, content, finding):
    path = tmp_path / "secret"
    path.write_bytes(content)
    warnings = read_config(None, [[f"{name}-file", str(path)]]).pop_warnings()
    expected = [f"{name}-file {path}: the line {finding}"] if finding else []
    assert [each.partition(", which")[0] for each in warnings] == expected
    assert "sesame" not in str(warnings).replace(str(path), "")


@pytest.mark.parametrize("variable", ["RESPKV_REQUIREPASS_FILE", "CREDENTIALS_DIRECTORY"])
def test_a_tool_warns_once_and_keeps_the_spaces(tmp_path, monkeypatch, capsys, variable):
    path = tmp_path / "requirepass"
    path.write_text("sesame \n")
    monkeypatch.setenv(variable, str(path if variable.endswith("FILE") else tmp_path))
    assert [password_from_environment() for _ in range(2)] == ["sesame "] * 2
    (warning,) = capsys.readouterr().err.splitlines()
    assert f"{path}: the line ends in spaces" in warning
    assert "sesame" not in warning
