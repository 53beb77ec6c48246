"""ACL files: the users declared in `aclfile` or `user` lines, and the node's ACL cache."""

from typing import Final

from respkv.base.config import Config, ConfigError
from respkv.base.config.file import file_text
from respkv.base.config.tokenizer import to_bytes, to_text
from respkv.data.acl.file import AclFile, parse_acl_file
from respkv.data.acl.user import DEFAULT
from respkv.data.log.files import FileSystem, join, replace_file


def declared_users(config: Config) -> AclFile | None:
    """Return the users that the configuration declares, or None if it does not mention users.

    Raises:
        ConfigError: a line is invalid, or the file cannot be read.
    """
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
