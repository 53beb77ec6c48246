"""Damaged backups, wrong moments, failing disks and missing permissions are named."""

import hashlib
import shutil
import struct
import subprocess
import sys

import pytest

from tests.harness.certificates import Authority
from tests.harness.ports import listening_port
from tests.server.node.tls import TlsServer
from tests.tools.backup.tools import (
    checksums,
    create,
    fail,
    quiet_moment,
    refused_restore,
    restore_into,
    run,
    succeed,
)
from tests.tools.backup.workload import write_sample

pytestmark = pytest.mark.system

# Runs respkv, and kills it at the nth call that changes a directory.
KILLED_AT = """
import os, signal, sys
from respkv.cli import main
left = [int(sys.argv.pop(1))]
def hook(event, arguments):
    if event in ("os.rename", "os.remove") and "generation-" in str(arguments[0]):
        left[0] -= 1
        if not left[0]:
            os.kill(os.getpid(), signal.SIGKILL)
sys.addaudithook(hook)
sys.exit(main())
"""


def flip_a_bit(path):
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)


def truncate(path):
    path.write_bytes(path.read_bytes()[:-1])


@pytest.fixture
def stored(source, url):
    """The state in a backup of two generations, each with a snapshot and a log."""
    write_sample(source)
    for _ in range(2):
        source.call("SAVE")
        source.run("INCR counter")
        create(url, source)
    return source.state()


def test_damage_to_any_object_is_found_and_never_restored(stored, target, url):
    objects = sorted(url.glob("generation-*/*"))
    assert [path.name.split("-")[0] for path in objects] == ["head", "log", "snapshot"] * 2
    for path in objects:
        intact = path.read_bytes()
        for damage in (flip_a_bit, truncate, lambda at: at.write_bytes(b""), type(path).unlink):
            damage(path)
            assert str(path) in fail("backup", "verify", url)
            if path.parent == objects[-1].parent:
                assert str(path) in refused_restore(target, url)
            else:
                restore_into(target, url)
                assert target.state() == stored
                target.clear()
            path.write_bytes(intact)
    assert succeed("backup", "verify", url)["objects"] == 6


@pytest.mark.parametrize("name", ["snapshot-0000-000001", "log-0000000001"])
def test_an_object_of_another_backup_is_noticed(stored, source, target, url, tmp_path, name):
    source.call("SAVE")
    source.run("INCR counter")
    for _ in range(2):
        create(tmp_path / "other", source)
    name = f"generation-00000002/{name}"
    shutil.copy(tmp_path / "other" / name, url / name)
    assert "mixes objects of different backups" in fail("backup", "verify", url)
    assert "mixes objects of different backups" in refused_restore(target, url)


def test_a_newer_format_is_named(stored, source, target, url):
    name = "generation-00000002/head"
    body = b"RESPKVBK" + struct.pack("<I", 9) + b"anything"
    (url / name).write_bytes(body + hashlib.sha256(name.encode() + body).digest())
    before = checksums(url / "generation-00000001")
    errors = [fail("backup", *words, url) for words in (["list"], ["verify"], ["log"])]
    errors.append(fail("backup", "prune", url, "--keep", "0s"))
    errors.append(fail("backup", "create", url, "--port", source.port))
    for error in (*errors, refused_restore(target, url)):
        assert "backup format 9, written by a newer release: upgrade respkv" in error
    assert checksums(url / "generation-00000001") == before


def test_wrong_moments_sources_and_targets_are_refused(stored, target, url, tmp_path):
    for time in ("-1w", "1970-01-01T00:00:00Z", quiet_moment()):
        assert "outside the stored range" in refused_restore(target, url, "--at", time)
    for write in ("0-99999999-0", "9-1-0"):
        assert f"has no write {write}" in refused_restore(target, url, "--before", write)
    assert "holds no backup" in refused_restore(target, tmp_path / "absent")
    target.run("SET own value", db=5)
    assert "the target is not empty" in refused_restore(target, url)
    unused = "--port", listening_port()
    assert "Specify a running node" in fail("restore", url, *unused)
    assert "Specify a running node" in fail("backup", "create", tmp_path / "absent", *unused)
    assert not (tmp_path / "absent").exists()


@pytest.mark.parametrize("name", ["snapshot-0000-000001", "log-0000000001", "head"])
def test_a_full_disk_is_named_and_damages_nothing(stored, source, url, name):
    (url / "generation-00000003").mkdir()
    (url / "generation-00000003" / f"{name}.new").symlink_to("/dev/full")
    assert "the disk is full" in fail("backup", "create", url, "--port", source.port)
    assert succeed("backup", "verify", url)["objects"] == 6
    assert create(url, source)["generation"] == 3


def test_a_create_that_is_killed_at_any_step_damages_nothing(stored, source, target, url):
    source.run("SET later value")
    words = ["backup", "create", str(url), "--port", str(source.port)]
    for step in range(2, 6):  # before the snapshot, the log, the head, and the marker's removal
        shutil.rmtree(url / "generation-00000003", ignore_errors=True)
        killed = subprocess.run([sys.executable, "-c", KILLED_AT, str(step), *words], check=False)
        assert killed.returncode == -9
        assert len(succeed("backup", "list", url)["generations"]) == 2
        assert succeed("backup", "verify", url)["ok"]
        restore_into(target, url)
        assert target.state() == stored
        target.clear()
    assert create(url, source)["generation"] == 3
    assert succeed("backup", "verify", url)["objects"] == 9


@pytest.mark.parametrize("rules", ["~* +@all -@admin", "~app:* +@all", "%W~* +@all"])
def test_only_an_administrator_of_all_keys_can_back_up(source, url, rules):
    source.call("ACL", "SETUSER", "limited", "on", ">words", *rules.split())
    login = "--port", source.port, "--user", "limited", "--password", "words"
    assert "NOPERM" in fail("backup", "create", url, *login)
    assert "NOPERM" in fail("backup", "release", *login)
    assert not url.exists()


def test_the_tools_take_a_password_and_tls_options(url, tmp_path):
    authority = Authority(tmp_path)
    with TlsServer(
        tmp_path / "data", "--requirepass", "words", authority=authority, own=authority.issue("own")
    ) as server:
        port = "--port", server.tls_port
        tls = (*port, "--tls", "--cacert", authority.cert)
        tls += ("--cert", server.client.cert, "--key", server.client.key)
        for words in (("backup", "create", url), ("restore", url)):
            assert "--tls" in fail(*words, *port)
            assert "--password" in fail(*words, *tls)
            assert "WRONGPASS" in fail(*words, *tls, "--password", "wrong")
            assert run(*words, *tls, "--password", "words").status == 0
