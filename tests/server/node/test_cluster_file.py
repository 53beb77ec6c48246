"""The file with a node's cluster identity: its formats, and which directories are refused."""

import json
from pathlib import Path

import pytest

from respkv.data.log.damage import LogDamaged
from respkv.data.log.filesystem import RealFileSystem
from respkv.replication.cluster.initial_cluster import InitialCluster, Member
from respkv.replication.cluster.replacements import Replacement
from respkv.server.member.multiraft.cluster_file import Membership, is_member
from tests.harness.process import ServerProcess

INITIAL_CLUSTER = InitialCluster(
    "c", 16, 2, [Member(d * 40, "", 7000, 17000, "", "host") for d in "12"]
)


def test_the_identity_is_persisted_and_each_start_is_counted(tmp_path: Path) -> None:
    fs, directory = RealFileSystem(), str(tmp_path)
    first = Membership(fs, directory)
    assert not is_member(fs, directory)
    first.join(
        INITIAL_CLUSTER, [Replacement("1" * 40, Member("3" * 40, "", 7002, 17002, "", "host"))]
    )
    first.persist_peer("2" * 40, {"port": 7009})
    second = Membership(fs, directory)
    assert (second.node_id, second.is_confirmed) == (first.node_id, True)
    assert [each.member.node_id for each in second.replacements] == ["3" * 40]
    assert second.peers == {"2" * 40: {"port": 7009}}
    assert (first.starts, second.starts) == (1, 2)
    assert first.run_id != second.run_id
    assert is_member(fs, directory)


def test_the_first_format_stays_readable(tmp_path: Path) -> None:
    fields = {
        "format": 1,
        "node_id": "1" * 40,
        "genesis": INITIAL_CLUSTER.encode().decode(),
        "confirmed": True,
    }
    (tmp_path / "cluster").write_text(json.dumps(fields))
    found = Membership(RealFileSystem(), str(tmp_path))
    assert found.node_id == "1" * 40
    assert found.is_confirmed
    assert (found.starts, found.replacements, found.peers) == (1, [], {})


@pytest.mark.parametrize("text", ["", "[]x", '{"format": 3}', '{"format": 2, "node_id": "1"}'])
def test_an_unknown_format_or_a_damaged_file_is_refused(tmp_path: Path, text: str) -> None:
    (tmp_path / "cluster").write_text(text)
    with pytest.raises(LogDamaged):
        Membership(RealFileSystem(), str(tmp_path))


@pytest.mark.slow
def test_standalone_and_cluster_directories_are_not_interchangeable(
    tmp_path: Path,
) -> None:
    standalone = ServerProcess(tmp_path / "alone")
    with standalone:
        assert standalone.ask(b"SET a 1") == b"+OK\r\n"
    standalone.options = ("--cluster-enabled", "yes")
    standalone.launch()
    assert standalone.process.wait(30) == 1
    assert "contains data that does not belong to a cluster node" in standalone.log.read_text()
    member = ServerProcess(tmp_path / "member", "--cluster-enabled", "yes")
    with member:
        pass
    member.options = ()
    member.launch()
    assert member.process.wait(30) == 1
    assert "belongs to a cluster node" in member.log.read_text()
