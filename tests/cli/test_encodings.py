"""A file that is not UTF-8 is refused with its name and the cause, and the locale does not matter."""

import pytest

from respkv.base.config import read_config
from respkv.base.config.option import ConfigError
from respkv.data.acl.file import parse_acl_file
from tests.harness.dev_cluster import respkv
from tests.harness.process import ServerProcess

ENCODINGS = ["utf-16", "utf-16-le", "utf-16-be", "utf-32", "latin-1"]


@pytest.mark.parametrize("encoding", ENCODINGS)
@pytest.mark.parametrize("directive", ["include", "requirepass-file", "cluster-secret-file"])
def test_a_file_that_the_configuration_names(tmp_path, directive, encoding):
    (tmp_path / "named").write_text("requirepass päss\r\n", encoding)
    (tmp_path / "respkv.conf").write_text(f"{directive} {tmp_path / 'named'}\n")
    with pytest.raises(ConfigError, match=r"named line 1: .*save the file as UTF-8"):
        read_config(str(tmp_path / "respkv.conf"), [])


def test_a_password_in_utf16_without_a_nul_byte(tmp_path):
    (tmp_path / "secret").write_text("пароль", "utf-16")
    with pytest.raises(ConfigError, match="secret line 1: invalid UTF-8"):
        read_config(None, [["requirepass-file", str(tmp_path / "secret")]])


def test_an_acl_file_may_have_any_bytes_except_in_passwords():
    assert not parse_acl_file(b"users.acl", b"user \xff on ~\xfe* >p\xc3\xa4ss\n").errors
    errors = parse_acl_file(b"users.acl", b"\nuser app on >p\xe4ss\n").errors
    assert errors.startswith(b"users.acl:2: invalid UTF-8 in a password")


@pytest.mark.system
@pytest.mark.parametrize("encoding", ["utf-16", "latin-1"])
def test_a_script_of_the_shell(tmp_path, encoding):
    (tmp_path / "script.lua").write_text("return 'é'\n", encoding)
    result = respkv("cli", "--port", "1", "--eval", str(tmp_path / "script.lua"))
    assert result.returncode == 1
    assert "script.lua line 1" in result.stderr
    assert "save the file as UTF-8" in result.stderr


@pytest.mark.system
def test_the_files_of_init(tmp_path):
    assert respkv("init", "--dir", str(tmp_path), "a.example", "b.example").returncode == 0
    for name in ("settings.conf", "backup.env", "secrets/password", "respkv-init.json"):
        saved = (tmp_path / name).read_bytes()
        for damaged in (saved.decode().encode("utf-16"), b"\xe4" + saved):
            (tmp_path / name).write_bytes(damaged)
            result = respkv("init", "--dir", str(tmp_path))
            assert result.returncode == 1
            assert f"{name} line 1" in result.stderr
            assert "save the file as UTF-8" in result.stderr
        (tmp_path / name).write_bytes(b"\xef\xbb\xbf" + saved.replace(b"\n", b"\r\n"))
        assert respkv("init", "--dir", str(tmp_path)).returncode == 0


@pytest.mark.system
def test_the_tools_send_a_files_password_as_utf8_in_any_locale(tmp_path, monkeypatch):
    (tmp_path / "secret").write_text("pässword\n", "utf-8")
    with ServerProcess(tmp_path / "data", "--requirepass-file", str(tmp_path / "secret")) as server:
        monkeypatch.setenv("RESPKV_REQUIREPASS_FILE", str(tmp_path / "secret"))
        monkeypatch.setenv("RESPKV_PORT", str(server.port))
        for name, value in ("LC_ALL", "C"), ("PYTHONUTF8", "0"), ("PYTHONCOERCECLOCALE", "0"):
            monkeypatch.setenv(name, value)
        for line in "ping", "wait-ready", "cli DBSIZE", "top --json", f"backup create {tmp_path}/b":
            result = respkv(*line.split())
            assert (result.returncode, "Error" in result.stderr) == (0, False), result.stderr
