"""`respkv init` names a line that the server, systemd or the backup would reject or misread."""

import shutil

import pytest

from respkv.cli.init.backup_env import assignments
from tests.cli.test_init import HOSTS, init
from tests.harness.dev_cluster import respkv


@pytest.fixture(scope="module")
def generated(tmp_path_factory):
    folder = tmp_path_factory.mktemp("generated")
    init(folder, *HOSTS, "--backup", "s3://bucket/prefix")
    return folder


@pytest.fixture
def folder(generated, tmp_path):
    return shutil.copytree(generated, tmp_path / "deploy")


def append(path, text):
    """Add lines as Windows saves them, and return the number of the first."""
    before = path.read_text()
    path.write_text(f"{before}{text}\n", "utf-8-sig", newline="\r\n")
    return before.count("\n") + 1


def contents(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.system
@pytest.mark.parametrize(
    ("name", "text", "cause"),
    [
        ("settings.conf", "maxmemory 4 GB", "expected one value"),
        ("settings.conf", "maxmemroy 4gb", "did you mean 'maxmemory'"),
        ("settings.conf", 'dir "/mnt', "unbalanced quotes"),
        ("settings.conf", "requirepass hunter2", "requirepass-file"),
        ("settings.conf", "min-replicas-to-write 3", "at most 2"),
        ("settings.conf", "user app on +nothing", "nothing"),
        ("settings.conf", "processes 4", "cluster mode"),
        ("settings.conf", "tls-port 60000", "cluster-port"),
        ("db.example/settings.conf", "maxmemory 4 GB", "expected one value"),
        ("db.example/respkv.conf", "maxclients many", "maxclients"),
        ("backup.env", "export BACKUP_KEEP=90d", "'export'"),
        ("backup.env", "export AWS_SECRET_ACCESS_KEY=hunter2", "'export'"),
        ("backup.env", "BACKUP_KEEP: 90d", "systemd ignores"),
        ("backup.env", "BACKUP_KEEP=90", "not a duration"),
        ("backup.env", "BACKUP_KEEP=", "not a duration"),
        ("backup.env", "BACKUP_KEPP=90d", "did you mean BACKUP_KEEP"),
        ("backup.env", "aws_secret_access_key = hunter2", "did you mean AWS_SECRET"),
        ("backup.env", "AWS_REGION=eu-west-1 # Ireland", "comment"),
        ("backup.env", 'AWS_REGION="eu-west-1', "not closed"),
        ("backup.env", "# in C:\\\nBACKUP_KEEP=90d", "hides the next variable"),
        ("backup.env", "AWS_SECRET_ACCESS_KEY=hunter2", "AWS_ACCESS_KEY_ID is not set"),
        ("backup.env", "AWS_ENDPOINT_URL=store.example", "https://"),
        ("backup.env", "BACKUP_URL=/tmp/backup", "sandbox"),
        ("db.example/backup.env", "BACKUP_KEEP=90 days", "not a duration"),
    ],
)
def test_a_wrong_line_is_named_before_anything_is_written(folder, name, text, cause):
    number = append(folder / name, text)
    before = contents(folder)
    result = respkv("init", "--dir", str(folder), *HOSTS, "fourth", "--renew")
    assert result.returncode == 1
    assert f"{folder / name} line {number}" in result.stderr
    assert cause in result.stderr
    assert "hunter2" not in result.stderr
    assert contents(folder) == before


@pytest.mark.system
def test_files_that_only_the_hosts_have_are_not_opened(folder):
    append(folder / "settings.conf", "aclfile /etc/respkv/users.acl")
    append(folder / "db.example/respkv.conf", "include /etc/respkv/local.conf")
    append(folder / "backup.env", 'AWS_CA_BUNDLE=/etc/store.pem\n; longer\n BACKUP_KEEP = "90d" ')
    result = respkv("init", "--dir", str(folder))
    assert (result.returncode, result.stderr) == (0, "")
    assert "90d" in (folder / HOSTS[0] / "backup.env").read_text()


@pytest.mark.parametrize(
    ("text", "value"),
    [
        (" A = b c \t", "b c"),
        ("A='b # \\c' \"d\"e", "b # \\cde"),
        (r'A="\"\$\n"', '"$\\n'),
        ("A=b\\\nc\\ ", "bc "),
        ("A=b'c#=$d", "b'c#=$d"),
    ],
)
def test_values_are_read_as_by_systemd(text, value):
    assert list(assignments(f"# A=0\n\n{text}\n", "env")) == [("env line 3", "A", value)]
