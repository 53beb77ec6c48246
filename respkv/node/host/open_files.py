"""The limit of open files: raised for as many clients as maxclients says, or maxclients is lowered."""

import logging
from typing import Final

from respkv.cluster.view import has_others
from respkv.config import Config
from respkv.network.peer.transport import STRANGERS_MAX
from respkv.system import system

logger = logging.getLogger("respkv")

OWN_FILES: Final = 48  # log, snapshot and event loop take 27; the rest is for refused clients
FILES_PER_PEER: Final = 4  # one each way, and those that replace them
PEERS_MIN: Final = 8  # a cluster may grow


def own_files(config: Config) -> int:
    """Return how many files are kept from clients."""
    if not has_others(config):
        return OWN_FILES
    peers = max(len(config["cluster-peers"]), PEERS_MIN)
    return OWN_FILES + STRANGERS_MAX + FILES_PER_PEER * peers


def clients_possible(config: Config) -> int:
    """Raise the limit of open files as far as maxclients needs; return how many clients fit."""
    own = own_files(config)
    needed = own + int(config["maxclients"])
    system.allow_files(needed)
    return min(needed, system.files_max()) - own


def fit_clients(config: Config) -> None:
    """Lower maxclients to what there is room for, and log that.

    Raises:
        OSError: there is no room for a single client.
    """
    wanted, possible, own = config["maxclients"], clients_possible(config), own_files(config)
    if possible < 1:
        raise OSError(
            f"this process may open {possible + own} files and needs {own + 1}: raise its limit "
            "(ulimit -n, or LimitNOFILE of systemd)"
        )
    if possible < wanted:
        config.set("maxclients", str(possible), "open files")
        logger.warning(
            "maxclients is lowered from %d to %d, as this process may open %d files only: for more "
            "raise that limit (ulimit -n, or LimitNOFILE of systemd)",
            wanted,
            possible,
            possible + own,
        )
