"""A backup in a directory that others change or own."""

import os
import shutil
import signal
import subprocess
import sys

import pytest

from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.tools.backup.tools import Follow, create, restore_into, succeed

pytestmark = pytest.mark.system


@pytest.mark.parametrize("is_replaced", [False, True])
def test_follow_fails_when_its_directory_is_gone(source, url, tmp_path, is_replaced):
    with Follow(url, source.port) as follow:
        moved = url.rename(tmp_path / "moved")
        if is_replaced:
            shutil.copytree(moved, url)
        assert follow.process.wait(WAIT_TIMEOUT_SECONDS) == 1
    assert "removed, replaced or unmounted" in follow.log_text()
    assert url.exists() == is_replaced


@pytest.mark.parametrize("lost", ["generation-*", "*/snapshot-*"])
def test_follow_replaces_a_generation_that_has_lost_objects(source, target, url, tmp_path, lost):
    source.run("SET old 1")
    with Follow(url, source.port) as follow:
        next(url.glob(lost)).rename(tmp_path / "lost")
        follow.wait(lambda: len(follow.events("base")) == 2)
        source.run("SET new 1")
        follow.process.send_signal(signal.SIGHUP)
        assert follow.process.wait(WAIT_TIMEOUT_SECONDS) == 0
    assert "is missing" in follow.events("gap")[0]
    assert restore_into(target, url, "--at", "now")["keys"] == 2
    succeed("backup", "prune", url, "--keep-last", 1)
    succeed("backup", "verify", url)


def test_an_unreadable_folder_matters_only_if_it_is_a_generation(source, url):
    create(url, source)
    unprivileged = [] if os.geteuid() else ["setpriv", "--bounding-set=-all", "--inh-caps=-all"]
    command = [*unprivileged, sys.executable, "-m", "respkv", "backup", "verify", url]
    for name, status in (("lost+found", 0), ("generation-00000002", 1)):
        (url / name).mkdir(0)
        done = subprocess.run(command, capture_output=True, text=True)
        (url / name).rmdir()
        assert (done.returncode, name in done.stderr) == (status, bool(status)), done.stderr


def test_new_files_belong_to_the_owner_of_the_directory(source, url):
    owner = os.geteuid() or 4321
    url.mkdir()
    os.chown(url, owner, -1)
    create(url, source)
    assert {path.stat().st_uid for path in url.rglob("*")} == {owner}
