"""Prevents a node whose directory was rolled back from erasing acknowledged writes.

Raft relies on each node remembering its votes and entries. A directory that was restored from a
backup or a disk snapshot has forgotten some. There are two defences:

- Nodes report how far their logs are synced, and refuse a peer that comes back with less
  (`cluster/incarnations.py`). The refused node learns why from their announcements, and stops permanently.
- A node remembers which entries it saw committed, and stops before it truncates one. That catches
  a leader whom a rolled-back node helped to elect while no better informed peer was running.

Both are stored in the file `rollback-guard`, which is rewritten once a second and not synced. An
older version of it is still true, so a power loss only weakens the guard. An operator who accepts
the loss of writes deletes the file.

The file also records that a peer has proved this node to be replaced or removed.
"""

import contextlib
import json
import logging
import zlib
from collections.abc import Callable
from typing import Any, Final

from respkv.data.log.damage import ForeignDirectory, TakenOver
from respkv.data.log.files import FileSystem, join, replace_file
from respkv.replication.cluster.incarnations import Position, decode_positions, is_rolled_back
from respkv.replication.cluster.join import rejoin_steps
from respkv.replication.replica.replica import Replica
from respkv.server.member.multiraft.cluster_file import Membership
from respkv.server.member.multiraft.partitions import Partitions
from respkv.server.network.peer.handshake import CopiedNode, Malformed
from respkv.server.node.node import Node

logger = logging.getLogger("respkv")

FILE: Final = "rollback-guard"
REPORT: Final = "log"  # the key of a report in announcements
REPORT_TICKS: Final = 10

ROLLED_BACK: Final = (
    "{directory} is an older copy of the directory of node {node_id}: node {witness} knows that "
    "it had acknowledged more. This node has forgotten writes and votes, so it stops. Start it "
    f"with its current directory. Or, if the other nodes have a quorum, {rejoin_steps()}. Then "
    "run against a running node: respkv cluster replace {node_id}. If most nodes were "
    "restored from copies and you accept the loss of later writes, stop all nodes, delete the file "
    "'{file}' in the directory of each, and start them again. To keep the later writes instead, "
    "give the directories that hold them to 'respkv restore --from-dir'; see "
    "docs/backup.md#damaged-or-copied-directory"
)
REMOVED: Final = (
    "{directory} belongs to node {node_id}, which was replaced or removed. To let this node join "
    f"the cluster again, {rejoin_steps()}"
)
TAKEN_OVER: Final = (
    "node {successor} has taken over while this node could not be reached, so this node serves "
    "nothing and stops. Its files in {directory} are unchanged: keep them until the takeover has "
    "been checked. To fail back, {steps}. Then add it with respkv cluster add; see "
    "docs/sites.md#failback"
)


class RollbackGuard:
    """Reports this node's log position, checks those of its peers, and protects committed entries.

    `announce` has the node send its peers a new announcement, which includes `report()`.

    Raises:
        ForeignDirectory: a peer has found this directory rolled back or removed before.
    """

    def __init__(
        self,
        node: Node,
        membership: Membership,
        partitions: Partitions,
        fs: FileSystem,
        directory: str,
        announce: Callable[[], None],
    ) -> None:
        self._node = node
        self._membership = membership
        self._partitions = partitions
        self._fs = fs
        self._directory = directory
        self._announce = announce
        self._reported: dict[str, Position] = {}  # by node id; never learnt from a third node
        self._refused: dict[str, str] = {}  # by node id: the incarnation that was refused last
        self._committed: dict[int, tuple[int, int]] = {}  # term and index, by partition
        self._witness = ""  # the node that found this directory rolled back
        self._is_removed = False
        self._successor = ""  # if a takeover has removed this node: the node that said so
        self._successor_address = ""
        self._sent_lsn: dict[int, int] = {}  # by the number of each peer that understands reports
        self._stored = b""
        self._ticks = 0
        wal = node.runtime.wal
        self._is_reset = FILE not in fs.names(directory)
        if self._is_reset:
            membership.forget_starts_of_peers()
            wal.make_room_for(lambda: replace_file(fs, directory, FILE, self._encode()))
        else:
            self._read()
        if self._is_removed:
            raise self._removed()
        if self._witness:
            raise self._rolled_back()
        wal.make_room_for(lambda: membership.begin_incarnation(wal.durable_lsn))

    def start(self) -> None:
        """Protect the entries that earlier incarnations saw committed from truncation."""
        for partition, replica in self._partitions.groups.items():
            if self._is_reset:
                replica.poison.mark_committed(0)
            # Under the other policies a power loss may take committed entries from a majority.
            if self._node.config["appendfsync"] == "always":
                replica.raft.protect_committed(*self._committed.get(partition, (0, 0)))
                replica.raft.protect_committed(*_last_committed(replica))

    def tick(self) -> None:
        """Once a second, report a new log position, and store what was learnt."""
        self._ticks += 1
        if self._ticks % REPORT_TICKS or self._witness:
            return
        lsn, view = self._node.runtime.wal.durable_lsn, self._partitions.view
        for number, sent_lsn in self._sent_lsn.items():
            peer = view.nodes.get(number)
            if peer is not None and peer.up and sent_lsn != lsn:
                self._sent_lsn[number] = lsn
                # A peer that was downgraded a moment ago insists on "replacements".
                body = {
                    "node": view.own_number,
                    "replacements": "",
                    REPORT: self.report(peer.node_id),
                }
                self._partitions.network.send_announcement(number, json.dumps(body).encode())
        for partition, replica in self._partitions.groups.items():
            term, index = _last_committed(replica)
            if term:
                self._committed[partition] = term, index
        self._store()

    # --- peers -------------------------------------------------------------------------------

    def report(self, recipient: str = "") -> dict[str, Any]:
        """Return this node's incarnations and synced LSN, and what `recipient` or all peers reported."""
        seen = {key: at for key, at in self._reported.items() if recipient in ("", key)}
        lsn = self._node.runtime.wal.durable_lsn
        return {"runs": self._membership.incarnations, "lsn": lsn, "seen": seen}

    def check_peer(self, node_id: str, introduction: bytes, connected: bytes) -> dict[str, Any]:
        """Check a peer's introduction, and return its fields without the incarnations.

        `connected` is the introduction of a connected process with the same node id, if any.

        Raises:
            HandshakeFailed: the peer's directory is a copy, or the introduction is malformed.
        """
        try:
            peer_info: dict[str, Any] = json.loads(introduction)
            starts, run_id = int(peer_info["starts"]), str(peer_info["run_id"])
            incarnations = decode_positions(peer_info.pop("runs"))
            other = json.loads(connected)["run_id"] if connected else run_id
        except ValueError, KeyError, TypeError:
            raise Malformed("the peer's introduction is malformed") from None
        if other != run_id:
            raise CopiedNode(f"another process with node id {node_id} is connected")
        if incarnations and self._refuses(node_id, incarnations):
            raise CopiedNode(
                f"node {node_id} has acknowledged more than this directory holds; start it with "
                f"its current directory, or with an empty one, --cluster-join and respkv cluster "
                f"replace {node_id}"
            )
        known = self._membership.peers.get(node_id, {})
        is_known_incarnation = (starts, run_id) == (known.get("starts"), known.get("run_id"))
        if not is_known_incarnation and starts <= known.get("starts", 0):
            raise CopiedNode(
                f"node {node_id} has been started {known['starts']} times, "
                f"but this directory records only {starts}"
            )
        return peer_info

    def handle_report(self, number: int, report: dict[str, Any] | None) -> None:
        """Handle the report in a peer's announcement; None: its release sends none.

        Raises:
            ValueError, KeyError, TypeError: the report is malformed.
        """
        peer = self._partitions.view.nodes.get(number)
        if peer is None or report is None:
            self._sent_lsn.pop(number, None)
            return
        row = report["seen"].get(self._membership.node_id)
        seen = None if row is None else Position(*row)
        if seen is not None and self._lacks(seen):
            self._stop(peer.node_id)
            return
        incarnations = decode_positions(report["runs"])
        if not incarnations or self._refuses(peer.node_id, incarnations):
            return
        self._refused.pop(peer.node_id, None)
        position = incarnations[-1]._replace(lsn=int(report["lsn"]))
        before = self._reported.get(peer.node_id, position)
        self._reported[peer.node_id] = max(before, position)
        # Go by the position that the peer echoes: a report may have been lost with its link.
        is_current = seen is not None and seen.run_id == self._membership.run_id
        self._sent_lsn[number] = seen.lsn if seen is not None and is_current else 0
        if before.run_id != position.run_id:
            self._probe(number)

    def _refuses(self, node_id: str, incarnations: list[Position]) -> bool:
        reported = self._reported.get(node_id)
        if reported is None or not is_rolled_back(incarnations, reported, node_id in self._refused):
            return False
        if self._refused.get(node_id) != incarnations[-1].run_id:
            self._refused[node_id] = incarnations[-1].run_id
            self._store()
            self._announce()  # the last announcement may have an earlier position of that node
        return True

    def _probe(self, number: int) -> None:
        for replica in self._partitions.groups.values():
            replica.peer_restarted(number)

    # --- this node ---------------------------------------------------------------------------

    def _lacks(self, position: Position) -> bool:
        incarnations = self._membership.incarnations
        if (
            position[:2] == incarnations[-1][:2]
        ):  # a virtual machine can be restored with its memory
            return position.lsn > self._node.runtime.wal.durable_lsn
        return is_rolled_back(incarnations, position)

    def _stop(self, witness: str) -> None:
        """Stop, and record why: at the next start only uninformed peers may be running."""
        self._witness = witness
        with contextlib.suppress(OSError):
            replace_file(self._fs, self._directory, FILE, self._encode())
        self._node.runtime.fail(self._rolled_back())

    def stop_as_removed(self, successor_id: str = "", successor_address: str = "") -> None:
        """Stop, and record that this node was replaced or removed while it could not be reached."""
        self._is_removed, self._successor = True, successor_id
        self._successor_address = successor_address
        with contextlib.suppress(OSError):
            replace_file(self._fs, self._directory, FILE, self._encode())
        self._node.runtime.fail(self._removed())

    def _removed(self) -> ForeignDirectory:
        if self._successor:
            return _taken_over(self._directory, self._successor, self._successor_address)
        node_id = self._membership.node_id
        return ForeignDirectory(REMOVED.format(directory=self._directory, node_id=node_id))

    def _rolled_back(self) -> ForeignDirectory:
        node_id, directory = self._membership.node_id, self._directory
        return ForeignDirectory(
            ROLLED_BACK.format(
                directory=directory, node_id=node_id, witness=self._witness, file=FILE
            )
        )

    # --- the file: one line, a checksum and JSON; what follows is left from longer versions ----

    def _encode(self) -> bytes:
        fields = {
            "reported": self._reported,
            "refused": self._refused,
            "committed": self._committed,
            "witness": self._witness,
            "removed": self._is_removed,
            "successor": self._successor,
            "successor_address": self._successor_address,
        }
        payload = json.dumps(fields).encode()
        return b"%08x %b\n" % (zlib.crc32(payload), payload)

    def _store(self) -> None:
        data = self._encode()
        if data != self._stored:
            path = join(self._directory, FILE)
            with contextlib.suppress(OSError), contextlib.closing(self._fs.open(path)) as file:
                file.write_at(0, data)
                self._stored = data

    def _read(self) -> None:
        path = join(self._directory, FILE)
        fields = _read_fields(self._fs, path)
        if not fields:
            logger.info("%s was torn by a crash; the peers will report their positions again", path)
            return
        self._reported = {node_id: Position(*at) for node_id, at in fields["reported"].items()}
        self._refused = fields["refused"]
        self._committed = {int(key): (at[0], at[1]) for key, at in fields["committed"].items()}
        self._witness = fields["witness"]
        self._is_removed = fields.get("removed", False)


def refuse_taken_over(fs: FileSystem, directory: str) -> None:
    """Raise `TakenOver` if the directory's node was removed by a takeover, and knows it."""
    fields = _marks(fs, directory)
    if fields.get("successor"):
        raise _taken_over(directory, fields["successor"], successor_address(fs, directory))


def _taken_over(directory: str, successor: str, address: str) -> TakenOver:
    steps = rejoin_steps(address, "that directory")
    return TakenOver(TAKEN_OVER.format(successor=successor, directory=directory, steps=steps))


def successor_address(fs: FileSystem, directory: str) -> str:
    """Return the address of a node that has taken over; empty if the directory has none."""
    return str(_marks(fs, directory).get("successor_address", ""))


def is_marked_rolled_back(fs: FileSystem, directory: str) -> bool:
    """Return whether a peer has found that a directory is an older copy; no node starts on one."""
    return bool(_marks(fs, directory).get("witness"))


def is_marked_removed(fs: FileSystem, directory: str) -> bool:
    """Return whether a peer has proved that a directory's node is no longer a member."""
    return bool(_marks(fs, directory).get("removed"))


def is_marked_taken_over(fs: FileSystem, directory: str) -> bool:
    """Return whether a directory's node was removed by a takeover, and knows it."""
    return bool(_marks(fs, directory).get("successor"))


def _marks(fs: FileSystem, directory: str) -> dict[str, Any]:
    return _read_fields(fs, join(directory, FILE)) if FILE in fs.names(directory) else {}


def _read_fields(fs: FileSystem, path: str) -> dict[str, Any]:
    """Return the fields of the file; none if it is torn."""
    with contextlib.closing(fs.open(path)) as file:
        line = file.read_at(0, file.size()).partition(b"\n")[0]
    checksum, _, payload = line.partition(b" ")
    return dict(json.loads(payload)) if checksum == b"%08x" % zlib.crc32(payload) else {}


def _last_committed(replica: Replica) -> tuple[int, int]:
    """Return term and index of the entry marked as committed; the term is 0 if there is none."""
    index = replica.poison.committed_index
    return replica.raft.term_at(index), index
