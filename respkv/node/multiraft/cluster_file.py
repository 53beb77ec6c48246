"""The file `cluster` in the data directory: who this node is, the genesis it keeps for ever, and
what it has learnt of the members since.
"""

import json
from typing import Any, Final

from respkv.cluster.initial_cluster import Genesis
from respkv.cluster.replacements import Replacement, decode_replacements, encode_replacements
from respkv.cluster.runs import RUNS_MAX, Position, decode_positions
from respkv.cluster.topology import Register
from respkv.cluster.view import has_others
from respkv.config import Config
from respkv.entry import SEMANTICS, UNTOLD_SEMANTICS
from respkv.log.damage import ForeignDirectory, LogDamaged, UnknownFormat
from respkv.log.files import FileSystem, join, replace_file

FILE: Final = "cluster"
_FORMAT: Final = 2  # 1 knows of no replacements, starts and peers


class Left:
    """What a node promised in a partition whose copy it has deleted: it votes by it if it returns."""

    def __init__(self, term: int, vote: int, last_term: int, last_index: int) -> None:
        self.term = term
        self.vote = vote
        self.last_term = last_term  # of the log
        self.last_index = last_index


class Membership:
    """Changes are durable when a method returns. Making an instance counts a start of this node.

    `peers` holds by node id what each has said of itself when it connected last. `register` is the
    newest version of the cluster's register that this node has heard of, as text.

    Raises:
        LogDamaged: the file is not what this version, or an older one, has written.
        UnknownFormat: the cluster uses semantics that this version does not know.
    """

    def __init__(self, fs: FileSystem, directory: str) -> None:
        self.node_id = ""
        self.genesis: Genesis | None = None
        self.is_confirmed = False  # all members keep this genesis
        self.replacements: list[Replacement] = []
        self.starts = 0  # if a copied directory is started, this count gives it away
        self.run_id = f"{fs.random_salt():016x}"
        self.peers: dict[str, dict[str, Any]] = {}
        self.semantics = UNTOLD_SEMANTICS  # the semantics in use, see replica/DESIGN.md
        self.register = ""
        self.left: dict[int, Left] = {}  # by partition
        self.runs: list[Position] = []  # the latest, oldest first; see cluster/runs.py
        self.configured: list[tuple[str, int]] = []  # cluster-peers and cluster-join, as last given
        self.has_requirepass = False  # when the node last ran
        self._fs = fs
        self._directory = directory
        if FILE in fs.names(directory):
            # A process that died while renaming it has left the new name in the page cache only.
            fs.sync_directory(directory)
            self._read()
        else:
            self.node_id = "".join(f"{fs.random_salt():016x}" for _ in range(3))[:40]
        self.starts += 1
        self._write(self.genesis, self.is_confirmed)

    @property
    def is_shared(self) -> bool:
        """Whether other nodes hold copies of this one's data."""
        return _has_others(self.genesis, self.register)

    def accept(self, genesis: Genesis) -> bool:
        """Keep a genesis, if it is the first; return whether it is the one that is kept."""
        if self.genesis is None:
            self.semantics = genesis.semantics
            self._write(genesis, False)
            self.genesis = genesis
        return self.genesis.encode() == genesis.encode()

    def confirm(self) -> None:
        """All members keep the genesis: elections may begin."""
        if not self.is_confirmed:
            self._write(self.genesis, True)
            self.is_confirmed = True

    def keep_replacements(self, replacements: list[Replacement]) -> None:
        """Keep which node has replaced which."""
        self._keep("replacements", list(replacements))

    def keep_register(self, register: str) -> None:
        """Keep a newer version of the register."""
        self._keep("register", register)

    def keep_left(self, partition: int, left: Left) -> None:
        """Keep what this node has promised in a partition whose copy it is about to delete."""
        self._keep("left", {**self.left, partition: left})

    def join(self, genesis: Genesis, replacements: list[Replacement], register: str = "") -> None:
        """Become a member of a cluster that has formed before."""
        self.replacements = list(replacements)
        self.register = register
        self.semantics = genesis.semantics
        self._write(genesis, True)
        self.genesis = genesis
        self.is_confirmed = True

    def refuse_foreign_log(self, has_data: bool) -> None:
        """Refuse a log that is not a member's.

        Raises:
            ForeignDirectory: there is a log, and nothing says to which cluster it belongs.
        """
        if has_data and self.genesis is None:
            raise ForeignDirectory(
                f"{self._directory} holds data, but not of a cluster's node (cluster-enabled yes): "
                f"give this node a directory of its own with --dir. If only its file '{FILE}' is "
                "lost, it has forgotten who it is: move the directory away, start again, and run "
                "what the log then says"
            )

    def refuse_other_kind(self, in_cluster_mode: bool) -> None:
        """Refuse options that make another kind of cluster than this directory's.

        Raises:
            ForeignDirectory: cluster-enabled is another one than when the nodes formed.
        """
        if self.genesis is not None and in_cluster_mode != (self.genesis.databases == 0):
            raise ForeignDirectory(
                f"{self._directory} is that of a node which formed with cluster-enabled "
                f"{'no' if in_cluster_mode else 'yes'}: start it with the same"
            )

    def keep_peer(self, node_id: str, said: dict[str, Any]) -> None:
        """Keep what a peer has said of itself."""
        if self.peers.get(node_id) != said:
            self.peers[node_id] = said
            self._write(self.genesis, self.is_confirmed)

    def forget_starts_of_peers(self) -> None:
        """Accept any count of starts from each peer, if this directory has guarded them before."""
        if self.runs:
            self._keep("peers", {key: said | {"starts": 0} for key, said in self.peers.items()})

    def begin_run(self, lsn: int) -> None:
        """Add this run to `runs`, with the LSN at which the recovered log ends."""
        self._keep("runs", [*self.runs, Position(self.starts, self.run_id, lsn)][-RUNS_MAX:])

    def keep_options(self, configured: list[tuple[str, int]], has_requirepass: bool) -> None:
        """Store what the next start is compared with (`member_options.py`)."""
        if configured != self.configured:
            self._keep("configured", configured)
        self.keep_requirepass(has_requirepass)

    def keep_requirepass(self, is_set: bool) -> None:
        """Store whether the node has `requirepass`."""
        if is_set != self.has_requirepass:
            self._keep("has_requirepass", is_set)

    def keep_semantics(self, semantics: int) -> None:
        """Keep the semantics in use, which have risen."""
        self._keep("semantics", semantics)

    def _keep(self, name: str, value: object) -> None:
        """Change an attribute, unless the disk is full."""
        before = getattr(self, name)
        setattr(self, name, value)
        try:
            self._write(self.genesis, self.is_confirmed)
        except OSError:
            setattr(self, name, before)
            raise

    def _read(self) -> None:
        fields = _fields(self._fs, self._directory)
        try:
            if fields["format"] not in (1, _FORMAT):
                raise ValueError(f"format {fields['format']} is of a newer version")
            self.node_id = fields["node_id"]
            if fields["genesis"] is not None:
                self.genesis = Genesis.decode(fields["genesis"].encode())
            self.is_confirmed = fields["confirmed"]
            if fields["format"] > 1:
                self.replacements = decode_replacements(fields["replacements"])
                self.starts = fields["starts"]
                self.peers = fields["peers"]
            self.semantics = fields.get("semantics", UNTOLD_SEMANTICS)
            self.register = fields.get("register", "")
            self.left = {
                int(partition): Left(*promised)
                for partition, promised in fields.get("left", {}).items()
            }
            self.runs = decode_positions(fields.get("runs", []))
            self.configured = [(host, port) for host, port in fields.get("configured", [])]
            self.has_requirepass = fields.get("requirepass", False)
            if self.semantics > SEMANTICS:
                path = join(self._directory, FILE)
                raise UnknownFormat(path, f"semantics {self.semantics}")
        except (ValueError, KeyError, TypeError) as error:
            raise LogDamaged(join(self._directory, FILE), 0, str(error)) from None

    def _write(self, genesis: Genesis | None, is_confirmed: bool) -> None:
        fields = {
            "format": _FORMAT,
            "node_id": self.node_id,
            "genesis": None if genesis is None else genesis.encode().decode(),
            "confirmed": is_confirmed,
            "replacements": encode_replacements(self.replacements),
            "starts": self.starts,
            "peers": self.peers,
            "semantics": self.semantics,
            "register": self.register,
            "runs": self.runs,
            "configured": self.configured,
            "requirepass": self.has_requirepass,
            "left": {
                partition: [left.term, left.vote, left.last_term, left.last_index]
                for partition, left in self.left.items()
            },
        }
        replace_file(self._fs, self._directory, FILE, json.dumps(fields).encode())


def is_one_of_several(config: Config, fs: FileSystem, directory: str) -> bool:
    """Return whether a server is one of several nodes, by its options or by its directory.

    Raises:
        ForeignDirectory: it is to be alone, and the directory is of a node in cluster mode.
    """
    if has_others(config) or FILE not in fs.names(directory):
        return has_others(config)
    genesis = _fields(fs, directory).get("genesis")
    if genesis is not None and Genesis.decode(genesis.encode()).databases:
        return True
    raise ForeignDirectory(
        f"{directory} is that of a cluster's node: start it with the same --cluster-peers and "
        "--cluster-enabled as before, or give this server a directory of its own with --dir"
    )


def _fields(fs: FileSystem, directory: str) -> dict[str, Any]:
    path = join(directory, FILE)
    file = fs.open(path)
    try:
        fields: dict[str, Any] = json.loads(file.read_at(0, file.size()))
        return fields
    except ValueError as error:
        raise LogDamaged(path, 0, str(error)) from None
    finally:
        file.close()


def is_member(fs: FileSystem, directory: str) -> bool:
    """Return whether a directory is that of a node whose cluster has others as well."""
    if FILE not in fs.names(directory):
        return False
    fields = _fields(fs, directory)
    genesis = fields.get("genesis")
    kept = None if genesis is None else Genesis.decode(genesis.encode())
    return _has_others(kept, fields.get("register", ""))


def _has_others(genesis: Genesis | None, register: str) -> bool:
    if register:
        return len(Register.decode(register).members) > 1
    return genesis is not None and len(genesis.members) > 1
