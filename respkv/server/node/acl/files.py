"""ACL files: the users declared in `aclfile` or `user` lines, and the node's ACL cache."""

import logging
from typing import Final

from respkv.base.config import Config, ConfigError
from respkv.base.config.file import file_text
from respkv.base.config.tokenizer import to_bytes, to_text
from respkv.data.acl.file import AclFile, parse_acl_file
from respkv.data.acl.user import DEFAULT, digest_of, hash_of
from respkv.data.log.files import FileSystem, join, replace_file

logger = logging.getLogger("respkv")

# The source of the users, which a node stores with them. For `user` lines it is a digest of the
# configuration file's path. It is empty for `--user` arguments, and for an aclfile of 0.9.0.
_ACLFILE: Final = b"aclfile"
_KEPT: Final = b"kept"  # the operator has removed the file, and chosen to keep its users

_WITHOUT_FILE: Final = (
    "{problem}, but its users are still stored, and {effect}: {names}. Restore it, or start once "
    "with --users-without-aclfile keep, or with --users-without-aclfile drop, which removes all "
    "users on all nodes"
)
_NAMES_SHOWN: Final = 10


def source_of(config: Config) -> bytes:
    """Return where this configuration declares its users."""
    if config["aclfile"]:
        return _ACLFILE
    return digest_of(hash_of(to_bytes(config.path))) if config.path else b""


def is_in_doubt(digest: bytes, source: bytes) -> bool:
    """Return whether the last file may have been an aclfile with users."""
    return source in (_ACLFILE, b"") and len(digest) > 1 and digest != AclFile().digest


def without_file(config: Config, source: bytes, names: list[bytes]) -> tuple[AclFile | None, bytes]:
    """Return the file to load in place of a removed one, if any, and the source to store.

    Raises:
        ConfigError: the operator must choose between keeping and dropping the users.
    """
    choice = config["users-without-aclfile"]
    if choice != "ask":
        return (None, _KEPT) if choice == "keep" else (AclFile(), source)
    shown = to_text(b", ".join(sorted(names)[:_NAMES_SHOWN])) + ", ..." * (
        len(names) > _NAMES_SHOWN
    )
    if source == _ACLFILE:
        problem, effect = "aclfile was removed from the configuration", "could log in"
        raise ConfigError(_WITHOUT_FILE.format(problem=problem, effect=effect, names=shown))
    problem, effect = "an aclfile or a user option is no longer configured", "can log in"
    logger.warning("%s", _WITHOUT_FILE.format(problem=problem, effect=effect, names=shown))
    return None, source


def declared_users(config: Config, source: bytes = b"") -> AclFile | None:
    """Return the users that the configuration declares, or None if it does not mention users.

    `user` lines that were the `source` before remain so, even if the last one was removed.

    Raises:
        ConfigError: a line is invalid, or the file cannot be read.
    """
    if source and source == source_of(config) and not config["aclfile"]:
        config.declares_users = True
    if config["aclfile"]:
        declared = read_acl_file(config)
    elif config.declares_users:
        declared = AclFile(config.grants_all_channels)
        for line in config.user_lines:
            words = [b"user", *map(to_bytes, line.words[1:])]
            declared.add(to_bytes(line.where), 0, words)
    else:
        return None
    if declared.errors:
        raise ConfigError(to_text(declared.errors).strip())
    return declared


def read_acl_file(config: Config) -> AclFile:
    """Parse the aclfile; the result includes any syntax errors.

    Raises:
        ConfigError: the file cannot be read, or is not a text file.
    """
    return parse_acl_file(
        to_bytes(config["aclfile"]), file_text(config.acl_path), config.grants_all_channels
    )


# --- the ACL cache in the data directory ---------------------------------------------------------

NAME: Final = "users"
_LINE_PREFIX: Final = b"user "


class UsersFile:
    """Caches the ACL in the data directory, for the time from startup until the data is loaded.

    Without the cache, any client could act as `default` during that time. The lines have the format
    of ACL LIST. If one is damaged, `default` is disabled for that time, because the line may have
    restricted it. The line without a name is the marker of `AccessControl`.
    """

    def __init__(self, fs: FileSystem, directory: str) -> None:
        self._fs = fs
        self._directory = directory

    def read(self) -> dict[bytes, bytes]:
        """Return each user's rules by name; empty if the file does not exist."""
        if NAME not in self._fs.names(self._directory):
            return {}
        file = self._fs.open(join(self._directory, NAME))
        try:
            *lines, rest = file.read_at(0, file.size()).split(b"\n")
        finally:
            file.close()
        users: dict[bytes, bytes] = {}
        for line in lines:
            if line.startswith(_LINE_PREFIX):
                name, _, rules = line.removeprefix(_LINE_PREFIX).partition(b" ")
                users[name] = rules
            else:
                rest = line
        if rest:
            users[DEFAULT] = b"off"
        return users

    def write(self, users: dict[bytes, bytes]) -> None:
        """Replace the file."""
        lines = [_LINE_PREFIX + name + b" " + rules + b"\n" for name, rules in users.items()]
        replace_file(self._fs, self._directory, NAME, b"".join(lines))
