"""`respkv init`: what it writes, and what a second run keeps. `tests/deploy` runs the files."""

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from respkv.cli.server import parse_arguments
from tests.harness.certificates import openssl
from tests.harness.dev_cluster import respkv
from tests.harness.releases import unpack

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
    assert [name for name in files if "proxy" in name] == []
    assert init(tmp_path) == init(tmp_path, *reversed(HOSTS)) == files
    for host, check in zip(HOSTS, ("-verify_ip", "-verify_hostname", "-verify_ip"), strict=True):
        folder = tmp_path / host
        openssl(
            "verify", "-x509_strict", "-CAfile", folder / "ca.crt", check, host, folder / "node.crt"
        )
        is_cluster, peers = options_of(folder, "cluster-enabled cluster-peers")
        assert (is_cluster, list(peers)) == (True, [(each, 6379) for each in HOSTS])


def test_later_runs_keep_the_secrets_and_all_edits(tmp_path):
    first = init(tmp_path, *HOSTS)
    for name in ("10.0.0.1/respkv.conf", "applications/haproxy.cfg"):
        first[name] += "# edited\n"
        (tmp_path / name).write_text(first[name])
    del first["respkv-init.json"]
    added = init(tmp_path, *HOSTS, "fourth")
    changed = {name for name in first if added[name] != first[name]}
    unit = "applications/respkv-proxy.service"
    assert changed == {unit, "applications/prometheus.yml", *(f"{at}/peers.conf" for at in HOSTS)}
    assert "--nodes 10.0.0.1:6379 db.example:6379 [fd00::3]:6379 fourth:6379\n" in added[unit]
    assert "fourth:6379" in added["applications/haproxy.cfg.new"]
    renewed = init(tmp_path, "--renew")
    changed = {name for name in first if renewed[name] != added[name] and "secrets" not in name}
    assert changed == {f"{host}/node.crt" for host in HOSTS}

    (tmp_path / "secrets/ca.key").unlink()
    assert init(tmp_path)["secrets/ca.crt"] == first["secrets/ca.crt"]
    assert "put it back" in respkv("init", "--dir", str(tmp_path), "--renew").stderr


def test_a_run_that_misses_its_folder_says_how_to_name_it(tmp_path):
    assert "new CA" in respkv("init", "--dir", str(tmp_path), *HOSTS).stdout
    missed = respkv("init", "--dir", str(tmp_path / "respkv-deploy"))
    assert (missed.returncode, "give --dir the folder" in missed.stderr) == (2, True)
    assert not (tmp_path / "respkv-deploy").exists()
    assert "new CA" not in respkv("init", "--dir", str(tmp_path)).stdout


@pytest.mark.parametrize(
    ("line", "text"),
    [("x y z", "has other hosts"), ("--cluster", "omit --cluster"), ("--renew", "new certificate")],
)
def test_a_later_run_says_what_it_has_done_or_refused(tmp_path, line, text):
    init(tmp_path, *HOSTS)
    result = respkv("init", "--dir", str(tmp_path), *line.split())
    assert text in result.stdout + result.stderr.rpartition("error:")[2]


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
    "line",
    [
        "a",
        "a b b",
        "a b ../c",
        "a b c:6379",
        "a b c --backup here",
        "a b c --renew",
        "a=east a=west",
        "a=east b",
        "a=east b=x,y",
        "=east b=west",
    ],
)
def test_a_mistake_writes_nothing(tmp_path, line):
    assert respkv("init", "--dir", str(tmp_path), *line.split()).returncode == 2
    assert list(tmp_path.iterdir()) == []


def test_the_instructions_install_all_extras(tmp_path):
    assert "respkv[http,s3,search]" in respkv("init", "--dir", str(tmp_path), *HOSTS).stdout


def options_of(folder, names):
    """Return the values that a node with this folder's files gets."""
    with tempfile.TemporaryDirectory() as scratch:
        installed = shutil.copytree(folder, Path(scratch, "respkv"))
        for path in installed.glob("*.conf"):
            path.write_bytes(path.read_bytes().replace(b"/etc/respkv", bytes(installed)))
        config = parse_arguments([str(installed / "respkv.conf")])
    return [config[name] for name in names.split()]


def test_zones_outlast_renewals_and_changes_of_the_hosts(tmp_path):
    def zones(*hosts):
        return " ".join(options_of(tmp_path / host, "cluster-zone")[0] for host in hosts)

    init(tmp_path, "10.0.0.1=east", "DB.example=east", "[fd00::3]=West-1")
    init(tmp_path, "--renew")
    assert zones(*HOSTS) == "east east West-1"
    refused = respkv("init", "--dir", str(tmp_path), *HOSTS, "fourth")
    assert (refused.returncode, "as in fourth=east" in refused.stderr) == (2, True)
    init(tmp_path, f"{HOSTS[1]}=north", HOSTS[2], "fourth=east")
    assert zones(*HOSTS[1:], "fourth") == "north West-1 east"
    init(tmp_path, f"{HOSTS[1]}=", f"{HOSTS[2]}=", "fourth=")
    assert zones(*HOSTS[1:], "fourth").strip() == ""


@pytest.mark.parametrize(
    ("line", "notes"),
    [
        ("a b", ["neither serves alone", "respkv cluster takeover"]),
        ("a=east b=east c=west --cluster", ["respkv cluster check"]),
        ("a=east b=east c=west d=west --cluster", ["respkv cluster check", "replication-factor 4"]),
        ("a=east b=north c=west", []),
    ],
)
def test_a_layout_that_cannot_fail_over_gets_a_note(tmp_path, line, notes):
    output = respkv("init", "--dir", str(tmp_path), *line.split()).stdout
    known = (
        "neither serves alone",
        "respkv cluster takeover",
        "respkv cluster check",
        "replication-factor 4",
    )
    assert "setup.sh" in output
    assert [note for note in known if note in output] == notes


def test_a_cluster_of_two_hosts_has_two_replicas_until_it_grows(tmp_path):
    init(tmp_path, "a", "b", "--cluster")
    assert options_of(tmp_path / "a", "cluster-replication-factor") == [2]
    output = respkv("init", "--dir", str(tmp_path), "a", "b", "c").stdout
    assert "respkv cluster replication-factor 3" in output
    assert options_of(tmp_path / "a", "cluster-replication-factor") == [3]


def edit(path, old, new):
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


@pytest.mark.parametrize("edited", ["", "10.0.0.1/", "db.example/"])
def test_a_setting_reaches_every_host_wherever_it_was_edited(tmp_path, edited):
    init(tmp_path, *HOSTS)
    edit(tmp_path / f"{edited}settings.conf", "maxmemory 1gb", "maxmemory 5gb")
    edit(tmp_path / f"{edited}backup.env", "=7d", "=90d")
    hosts = *HOSTS[1:], "fourth"
    files = init(tmp_path, *hosts)
    (tmp_path / "settings.conf").unlink()
    assert init(tmp_path) == files
    for host in hosts:
        peers = [(each, 6379) for each in hosts]
        values = options_of(tmp_path / host, "maxmemory cluster-peers cluster-join")
        assert [values[0], *map(list, values[1:])] == [5 << 30, peers, []]
        assert "\nBACKUP_KEEP=90d" in files[f"{host}/backup.env"]
        assert ("runs_backup=yes" in files[f"{host}/setup.sh"]) == (host == hosts[0])


@pytest.mark.parametrize("name", ["settings.conf", "backup.env", "10.0.0.1/settings.conf"])
def test_emptied_settings_are_restored_from_their_copies(tmp_path, name):
    (tmp_path / name).write_text(init(tmp_path, *HOSTS)[name] + "# edited\n")
    files = init(tmp_path)
    (tmp_path / name).write_text("")
    assert init(tmp_path) == files


def test_emptied_files_of_a_host_are_written_again(tmp_path):
    files = init(tmp_path, *HOSTS)
    for path in (tmp_path / HOSTS[0]).iterdir():
        path.write_text("")
    assert init(tmp_path) == files


def test_of_two_different_edits_that_of_the_backup_host_wins_and_the_other_is_kept(tmp_path):
    init(tmp_path, *HOSTS, "--backup-host", HOSTS[1])
    edit(tmp_path / HOSTS[0] / "backup.env", "=7d", "=1d")
    edit(tmp_path / HOSTS[1] / "backup.env", "=7d", "=90d")
    files = init(tmp_path)
    assert "=1d" in files[f"{HOSTS[0]}/backup.env.old"]
    assert all("=90d" in files[f"{host}/backup.env"] for host in HOSTS)
    assert init(tmp_path) == files


def test_the_edits_in_a_folder_of_0_7_0_carry_over(tmp_path):
    source, folder = unpack("0.7.0", tmp_path / "release"), tmp_path / "deploy"
    for hosts in (("retired", *HOSTS[:2]), HOSTS):
        command = [sys.executable, "-m", "respkv", "init", "--dir", folder, *hosts]
        subprocess.run(command, cwd=source, check=True, capture_output=True)
    first, second, third = [folder / host / "respkv.conf" for host in HOSTS]
    edit(first, "dir /var/lib/respkv/data", "dir /mnt/fast\nmaxclients 500")
    edit(first, "maxmemory 1gb", "maxmemory 2gb")
    edit(second, "maxmemory 1gb", "maxmemory 5gb\ncluster-zone west")
    edit(third, "loglevel notice", "loglevel notice\nMAXMEMORY  5gb")
    for path in (first, second, third):
        path.write_text(path.read_text() + "# for the workers\ntimeout 77\n", newline="\r\n")
    edit(folder / HOSTS[0] / "backup.env", "=7d", "=90d")
    names = "maxmemory dir maxclients cluster-zone timeout bind cluster-announce-ip tls-cluster"
    before = [options_of(folder / host, names) for host in HOSTS]

    files = init(folder, *HOSTS, "fourth")
    assert init(folder) == files
    assert [options_of(folder / host, names) for host in HOSTS] == before
    assert options_of(folder / "fourth", "maxmemory dir timeout") == [5 << 30, before[1][1], 77]
    for host in (*HOSTS, "fourth"):
        peers, join = options_of(folder / host, "cluster-peers cluster-join")
        assert ([each for each, _ in peers], list(join)) == ([*HOSTS, "fourth"], [])
        assert "=90d" in files[f"{host}/backup.env"]
    assert "# for the workers" in files["settings.conf"]
    assert "job_name: respkv\n" in files["applications/prometheus.yml"]
    assert [name for name in files if name.endswith(".new")] == []


def test_an_emptied_file_of_0_7_0_does_not_empty_the_settings(tmp_path):
    source, folder = unpack("0.7.0", tmp_path / "release"), tmp_path / "deploy"
    command = [sys.executable, "-m", "respkv", "init", "--dir", folder, *HOSTS]
    subprocess.run(command, cwd=source, check=True, capture_output=True)
    for host in HOSTS:
        edit(folder / host / "respkv.conf", "maxmemory 1gb", "maxmemory 5gb")
    (folder / HOSTS[0] / "respkv.conf").write_text("")

    init(folder, *HOSTS, "fourth")
    for host in (*HOSTS, "fourth"):
        found = options_of(folder / host, "maxmemory tls-cluster cluster-announce-ip")
        assert found == [5 << 30, True, host]


def test_certificates_name_their_curve_also_with_the_default_of_libressl(tmp_path, monkeypatch):
    (wrapper := tmp_path / "openssl").write_text(
        '#!/bin/sh\ncase "$*" in *named_curve*) ;; *ec_paramgen_curve*)\n'
        'set -- "$@" -pkeyopt ec_param_enc:explicit ;; esac\n'
        f'exec {shutil.which("openssl")} "$@"\n'
    )
    wrapper.chmod(0o700)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    init(tmp_path / "deploy", *HOSTS)
    for name in ("ca.crt", "node.crt"):
        command = ["openssl", "x509", "-text", "-in", tmp_path / "deploy" / HOSTS[0] / name]
        assert b"prime256v1" in subprocess.check_output(command)
