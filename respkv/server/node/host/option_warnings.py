"""Warnings about options that weaken durability or security, at startup and on later changes."""

import logging
import os
from typing import Final

from respkv.base.config import Config
from respkv.replication.cluster.addresses import is_loopback_host
from respkv.replication.cluster.signing import MAKE_SECRET

logger = logging.getLogger("respkv")

_LOST_AT_POWER_LOSS: Final = {
    "everysec": "about the last second of acknowledged writes",
    "no": "all acknowledged writes that the operating system has not written yet",
}
NO_SECRET: Final = (
    "cluster-secret is empty: anyone who can reach this node's ports can impersonate a node, and "
    f"read and change all data without a password. {MAKE_SECRET}"
)
OPTIONAL_SECRET: Final = (
    "cluster-secret-optional is on: anyone who can reach this node's ports can still impersonate a "
    "node; remove the option once all nodes have the secret"
)
PREVIOUS_SECRET: Final = (
    "this node also accepts cluster-secret-previous; remove it once all nodes have the new secret"
)
# Variables that can set the password in the images of Bitnami, Redis Stack and Valkey. The image's
# entry point removes those that it has passed on as options.
_OTHER_IMAGES_VARIABLES: Final = (
    "REDIS_PASSWORD", "REDIS_PASSWORD_FILE", "REDIS_ARGS", "REDIS_EXTRA_FLAGS",
    "VALKEY_PASSWORD", "VALKEY_PASSWORD_FILE", "VALKEY_EXTRA_FLAGS",
)  # fmt: skip


def warn_of_no_password(config: Config) -> None:
    """Warn a server without a password that it is exposed, or that it ignores a variable."""
    problems = []
    if not (config["protected-mode"] or is_loopback(config)):
        problems.append(
            "anyone who can reach this port can read and modify all data; set requirepass, or "
            "allow only local clients (docker run -p 127.0.0.1:6379:6379)"
        )
    if ignored := [name for name in _OTHER_IMAGES_VARIABLES if os.environ.get(name)]:
        problems.append(
            "the server is open to every client that can connect, because it does not read "
            f"{' or '.join(ignored)}; its variable for the password is RESPKV_REQUIREPASS"
        )
    if problems:
        logger.warning("no password is set: %s", ". Also, ".join(problems))


def warn_of_appendfsync(config: Config) -> None:
    """Warn which writes a power loss can lose, unless `appendfsync` is `always`."""
    policy = config["appendfsync"]
    if policy != "always":
        logger.warning(
            "appendfsync %s acknowledges writes before they are synced: a power loss can lose %s. "
            "Set appendfsync always to keep every acknowledged write",
            policy,
            _LOST_AT_POWER_LOSS[policy],
        )


def warn_of_empty_secret(config: Config, asks_password: bool) -> None:
    """Warn that peers are not authenticated, or that a change of the secret is unfinished.

    An empty secret needs no warning on loopback without a client password.
    """
    if not config["cluster-secret"] and (asks_password or not is_loopback(config)):
        logger.warning(NO_SECRET)
    if config["cluster-secret"] and config["cluster-secret-optional"]:
        logger.warning(OPTIONAL_SECRET)
    if config["cluster-secret-previous"] not in ("", config["cluster-secret"]):
        logger.warning(PREVIOUS_SECRET)


def is_loopback(config: Config) -> bool:
    """Return whether only this machine can reach the node's ports."""
    return all(is_loopback_host(address.removeprefix("-")) for address in config["bind"].split())
