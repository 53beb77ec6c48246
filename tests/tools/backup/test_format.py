"""This release restores the backups that earlier ones wrote."""

import tarfile

import pytest

from respkv.tools.backup.objects import VERSION
from tests.tools.backup.format_fixture import FIXTURES, write_later
from tests.tools.backup.tools import logged_writes, restore_into, succeed
from tests.tools.backup.workload import write_sample

pytestmark = pytest.mark.system


def without_delivery_times(state):
    for group in state.keys[0, b"stream"][1][b"groups"]:
        for holder in (group, *group[b"consumers"]):
            holder.pop(b"seen-time", None)
            holder.pop(b"active-time", None)
            for pending in holder[b"pending"]:
                del pending[-2]
    return state


@pytest.mark.parametrize("version", range(1, VERSION + 1))
def test_a_backup_of_each_format_is_restored(source, target, url, version):
    with tarfile.open(FIXTURES / f"format-{version}.tar.xz") as archive:
        archive.extractall(url)
    assert succeed("backup", "verify", url)["objects"] >= 4  # a head, two snapshots and a log
    assert logged_writes(url, "--command", "lpop")[0]["keys"] == ["list"]
    restore_into(target, url)
    write_sample(source)
    write_later(source)
    assert without_delivery_times(target.state()) == without_delivery_times(source.state())
