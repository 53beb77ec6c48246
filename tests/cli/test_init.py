"""`respkv init`: what it writes, and what a second run keeps. `tests/deploy` runs the files."""

import pytest

from respkv.cli.server import parse_arguments
from tests.harness.certificates import openssl
from tests.harness.dev_cluster import respkv

pytestmark = pytest.mark.system
HOSTS = ("10.0.0.1", "db.example", "fd00::3")


def init(directory, *arguments):
    """Return all files after a run."""
    result = respkv("init", "--dir", str(directory), *arguments)
    assert result.returncode == 0, result.stderr
    files = [path for path in directory.rglob("*") if path.is_file()]
    return {str(path.relative_to(directory)): path.read_text() for path in files}


def test_each_host_gets_private_and_valid_files(tmp_path):
    files = init(tmp_path, *HOSTS, "--cluster", "--backup", "s3://bucket/prefix")
    assert [path for path in tmp_path.rglob("*") if path.stat().st_mode & 0o077] == []
    assert list(files.values()).count(files["secrets/ca.key"]) == 1
    assert "s3://bucket/prefix" in files["10.0.0.1/respkv-backup.service"]
    assert init(tmp_path) == init(tmp_path, *reversed(HOSTS)) == files
    for host, check in zip(HOSTS, ("-verify_ip", "-verify_hostname", "-verify_ip"), strict=True):
        folder = tmp_path / host
        openssl(
            "verify", "-x509_strict", "-CAfile", folder / "ca.crt", check, host, folder / "node.crt"
        )
        path = folder / "respkv.conf"
        path.write_text(path.read_text().replace("/etc/respkv", str(folder)))
        config = parse_arguments([str(path)])
        assert config["cluster-enabled"]
        assert list(config["cluster-peers"]) == [(each, 6379) for each in HOSTS]


def test_later_runs_keep_the_secrets_and_all_edits(tmp_path):
    first = init(tmp_path, *HOSTS)
    for name in ("10.0.0.1/respkv.conf", "applications/haproxy.cfg"):
        first[name] += "# edited\n"
        (tmp_path / name).write_text(first[name])
    del first["respkv-init.json"]
    added = init(tmp_path, *HOSTS, "fourth")
    assert [name for name in first if added[name] != first[name]] == ["applications/prometheus.yml"]
    assert "fourth:6379" in added["applications/haproxy.cfg.new"]
    renewed = init(tmp_path, "--renew")
    changed = {name for name in first if renewed[name] != added[name] and "secrets" not in name}
    assert changed == {f"{host}/node.crt" for host in HOSTS}

    (tmp_path / "secrets/ca.key").unlink()
    assert init(tmp_path)["secrets/ca.crt"] == first["secrets/ca.crt"]
    assert "put it back" in respkv("init", "--dir", str(tmp_path), "--renew").stderr


def test_files_that_windows_has_saved_again_are_not_edited(tmp_path):
    first = init(tmp_path, *HOSTS)
    for name, text in first.items():
        (tmp_path / name).write_text(text, "utf-8-sig", newline="\r\n")
    renewed = init(tmp_path, "--renew")
    changed = {name for name in renewed if renewed[name] != first[name] and "secrets/" not in name}
    assert changed == {"respkv-init.json", *(f"{host}/node.crt" for host in HOSTS)}


@pytest.mark.parametrize("name", ["password", "node-db.example.key"])
def test_an_emptied_secret_does_not_replace_its_copies(tmp_path, name):
    first = init(tmp_path, *HOSTS)
    (tmp_path / "secrets" / name).write_text("")
    result = respkv("init", "--dir", str(tmp_path), *HOSTS, "fourth")
    assert (result.returncode, name in result.stderr) == (1, True)
    changed = [each for each in first if (tmp_path / each).read_text() != first[each]]
    assert changed == [f"secrets/{name}"]


@pytest.mark.parametrize(
    "line", ["a b", "a b b", "a b ../c", "a b c:6379", "a b c --backup here", "a b c --renew"]
)
def test_a_mistake_writes_nothing(tmp_path, line):
    assert respkv("init", "--dir", str(tmp_path), *line.split()).returncode == 2
    assert list(tmp_path.iterdir()) == []


def test_the_instructions_install_all_extras(tmp_path):
    assert "respkv[http,s3,search]" in respkv("init", "--dir", str(tmp_path), *HOSTS).stdout
