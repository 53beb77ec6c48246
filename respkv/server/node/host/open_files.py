"""The open file limit: raises it to fit maxclients, or lowers maxclients to fit it."""

import logging
from typing import Final

from respkv.base.config import Config
from respkv.base.system import system
from respkv.data.storage.volume import OPEN_FILES_MAX
from respkv.replication.cluster.view import is_multi_node
from respkv.server.network.peer.transport import UNAUTHENTICATED_MAX

logger = logging.getLogger("respkv")

OWN_FILES: Final = 48  # the WAL, snapshots and event loop use 27; refused clients need some too
RECORD_FILES_MIN: Final = 8  # of those; record files also get what maxclients leaves
FILES_PER_PEER: Final = 4  # one connection each way, and their replacements
PEERS_MIN: Final = 8  # a cluster may grow


def reserved_files(config: Config) -> int:
    """Return how many file descriptors are reserved for the server's own use."""
    if not is_multi_node(config):
        return OWN_FILES
    peers = max(len(config["cluster-peers"]), PEERS_MIN)
    return OWN_FILES + UNAUTHENTICATED_MAX + FILES_PER_PEER * peers


def clients_possible(config: Config) -> int:
    """Raise the open file limit as far as maxclients needs. Return how many clients fit."""
    own = reserved_files(config)
    needed = own + int(config["maxclients"])
    system.allow_files(needed + OPEN_FILES_MAX)
    # If possible, as many again for Sentinel clients, TLS handshakes and MIGRATE.
    system.allow_files(2 * needed + OPEN_FILES_MAX)
    return min(needed, system.files_max()) - own


def client_sockets_max(config: Config) -> int:
    """Return how many descriptors the clients of all ports may take together."""
    return system.files_max() - reserved_files(config)


def record_files_max(config: Config, sockets: int) -> int:
    """Return how many record files may be open. The `sockets` of all ports may exceed maxclients."""
    unused = system.files_max() - reserved_files(config) - max(int(config["maxclients"]), sockets)
    return min(RECORD_FILES_MIN + max(unused, 0), OPEN_FILES_MAX)


def fit_clients(config: Config) -> None:
    """Lower maxclients to fit the open file limit, and log the change.

    Raises:
        OSError: the limit does not allow a single client.
    """
    wanted, possible, own = config["maxclients"], clients_possible(config), reserved_files(config)
    if possible < 1:
        raise OSError(
            f"this process may open {possible + own} files and needs {own + 1}: raise its limit "
            "(ulimit -n, or LimitNOFILE in systemd)"
        )
    if possible < wanted:
        config.set("maxclients", str(possible), "open files")
        logger.warning(
            "maxclients is lowered from %d to %d, because this process may open only %d files: to "
            "allow more, raise that limit (ulimit -n, or LimitNOFILE in systemd)",
            wanted,
            possible,
            possible + own,
        )
