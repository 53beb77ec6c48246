"""Writes a small backup in this release's format, which `test_format.py` keeps restoring.

python -m tests.tools.backup.format_fixture

Run it once for each new format, and never change the fixture of a released one.
"""

import sys
import tarfile
import tempfile
from dataclasses import replace
from pathlib import Path

from respkv.tools.backup.generation import read_head, write_head
from respkv.tools.backup.merging import merging
from respkv.tools.backup.objects import VERSION
from respkv.tools.backup.store import open_store
from tests.harness.local_cluster import LocalCluster
from tests.replication.cluster.split.splits import split
from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import Follow
from tests.tools.backup.workload import write_sample

FIXTURES = Path(__file__).with_name("fixtures")


def write_later(deployment: Deployment) -> None:
    """Change the sample with writes that the fixture holds in its log."""
    deployment.run("INCR counter", "LPOP list", "HSET hash c 3", "ZADD zset 2 two", "SADD set d")
    deployment.run("FCALL sample_add 1 counter", key_at=3)
    with deployment.connect(deployment.router()("stream")) as client:
        client.pipeline("MULTI", "XADD stream 4-1 d 4", "XACK stream group 2-1", "EXEC")
    deployment.call("ACL", "SETUSER", "later", "on", "nopass", "+ping")


def _anonymous(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
    return member


def main() -> int:
    """Write the archive, unless it exists."""
    with tempfile.TemporaryDirectory() as scratch:
        url = Path(scratch) / "backup"
        with LocalCluster(Path(scratch), "--cluster-partitions", "2") as nodes:
            deployment = Deployment(*nodes.nodes)
            write_sample(deployment)
            for node in nodes.nodes:
                node.call("SAVE")
            with Follow(url, deployment.port) as follow:
                split(nodes, 4)
                follow.wait_current()
                write_later(deployment)
                follow.stop()
        store = open_store(str(url))
        head = replace(read_head(store, 1), allows_merging=True)
        write_head(store, head)
        assert any(list(merging(store, head, True, print)))
        with tarfile.open(FIXTURES / f"format-{VERSION}.tar.xz", "x:xz") as archive:
            archive.add(url / "generation-00000001", "generation-00000001", filter=_anonymous)
    return 0


if __name__ == "__main__":
    sys.exit(main())
