"""The data directories of `--processes`: one for each node, inside `dir`.

No start may leave data unused: a directory that holds a member's data either gets its node, or the
server refuses to start.
"""

import os

from respkv.base import file_names
from respkv.data.log.damage import ForeignDirectory, TakenOver
from respkv.data.log.directory import holds_data
from respkv.data.log.filesystem import RealFileSystem
from respkv.replication.cluster.join import rejoin_steps
from respkv.replication.cluster.topology import Topology
from respkv.server.member.membership.rollback_guard import (
    is_marked_removed,
    is_marked_taken_over,
    successor_address,
)
from respkv.server.member.multiraft.cluster_file import FILE as MEMBERSHIP_FILE
from respkv.server.member.multiraft.cluster_file import stored_membership
from respkv.server.node.host.foreign_files import is_foreign, refuse_foreign_file


def directory_of(top: str, number: int) -> str:
    """Return the data directory of the node `number`, counted from 1."""
    return os.path.join(top, f"process-{number}")


def refuse_process_directories(top: str) -> None:
    """Refuse to start a single node beside the data of several.

    Raises:
        ForeignDirectory: the directory was used with `--processes`.
    """
    numbers = _used_numbers(top)
    if numbers:
        raise ForeignDirectory(
            f"{top} holds the data of a server with several processes, which a single node would "
            f"ignore: start it with --cluster-enabled yes --processes {numbers[-1]}, or use "
            "another directory with --dir"
        )


class NodeDirectories:
    """What the nodes' directories say about their cluster at this moment.

    `removed` has the numbers of the nodes that were removed or replaced. `zone` is that of the
    existing members, and empty if there are none.

    Raises:
        LogDamaged: a cluster file cannot be read.
    """

    def __init__(self, top: str) -> None:
        self._top = top
        self._stored = {
            number: stored_membership(RealFileSystem(), directory_of(top, number))
            for number in _used_numbers(top)
        }
        self._topologies: list[Topology] = [each for _, each in self._stored.values() if each]
        self.removed = {
            number
            for number, (node_id, _) in self._stored.items()
            if any([node_id in topology.removed for topology in self._topologies])
            or is_marked_removed(RealFileSystem(), directory_of(top, number))
        }
        self.zone = ""
        for node_id, topology in self._stored.values():
            if topology is not None and topology.number_of(node_id):
                self.zone = self.zone or topology.members[topology.number_of(node_id)].member.zone

    @property
    def has_other_hosts(self) -> bool:
        """Whether the cluster has a member whose directory is not one of these."""
        own = {node_id for node_id, _ in self._stored.values()}
        newest = max(self._topologies, key=lambda each: each.version, default=None)
        members = [] if newest is None else newest.members.values()
        return any([each.member.node_id not in own for each in members])

    def check(self, count: int) -> None:
        """Check that `count` nodes use all data in the directory.

        Raises:
            ForeignDirectory: it holds a single node's data, or that of more than `count` members, or
                a file of the user has a name that the supervisor needs.
            TakenOver: no node is left to start, because another site has taken over.
        """
        if _has_data(self._top):
            raise ForeignDirectory(
                f"{self._top} holds the data of a server without processes, which the nodes would "
                "ignore. Start the processes with another --dir, and move the data there: from a "
                "cluster node with --cluster-join, respkv cluster add and respkv cluster remove, "
                "and otherwise with respkv backup and respkv restore"
            )
        refuse_foreign_file(self._top, "lock")
        for number in range(1, count + 1):
            path = directory_of(self._top, number)
            if os.path.lexists(path) and not os.path.isdir(path):
                raise ForeignDirectory(
                    f"{path} is not a directory, and process {number} needs that name for its "
                    "data. Move it away, or choose another directory with --dir"
                )
        unused = [number for number in self._stored if number > count and self._is_needed(number)]
        if unused:
            node_ids = " ".join(filter(None, [self._stored[number][0] for number in unused]))
            raise ForeignDirectory(
                f"--processes {count} would ignore the data in "
                f"{', '.join([directory_of(self._top, number) for number in unused])}. Start with "
                f"--processes {unused[-1]}. To use fewer, first move the data to the other nodes: "
                f"respkv cluster remove {node_ids or 'NODE'}"
            )
        if self.removed.issuperset(range(1, count + 1)):
            paths = [directory_of(self._top, number) for number in self.removed]
            if taken := [path for path in paths if is_marked_taken_over(RealFileSystem(), path)]:
                address = successor_address(RealFileSystem(), taken[0])
                raise TakenOver(
                    f"another site has taken over, so the nodes in {self._top} serve nothing and "
                    "stop. Keep their files until the takeover has been checked. To fail back "
                    f"this server, {rejoin_steps(address, 'that directory')}. Then add its nodes "
                    "with respkv cluster add; see docs/sites.md#failback"
                )
            raise ForeignDirectory(
                f"all nodes in {self._top} were removed from their cluster. To let this server join "
                f"again, {rejoin_steps()}"
            )

    def _is_needed(self, number: int) -> bool:
        """Return False for a node that was removed, or never became a member."""
        node_id, topology = self._stored[number]
        is_listed = any([each.number_of(node_id) for each in self._topologies])
        return number not in self.removed and (topology is not None or is_listed or not node_id)


def _used_numbers(top: str) -> list[int]:
    names = os.listdir(top) if os.path.isdir(top) else []
    numbers = [int(at[1]) for at in map(file_names.PROCESS_DIRECTORY.fullmatch, names) if at]
    return sorted([number for number in numbers if _has_data(directory_of(top, number))])


def _has_data(directory: str) -> bool:
    if not os.path.isdir(directory):
        return False
    fs = RealFileSystem()
    if holds_data(fs, directory):
        return True
    return MEMBERSHIP_FILE in fs.names(directory) and not is_foreign(directory, MEMBERSHIP_FILE)
