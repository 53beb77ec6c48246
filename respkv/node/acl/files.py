"""The users that a node's options declare: in an `aclfile`, or in `user` lines."""

from typing import Final

from respkv.acl.file import Declared, read_acl_text
from respkv.acl.user import DEFAULT
from respkv.config import Config, ConfigError
from respkv.config.file import file_text
from respkv.config.tokenizer import to_bytes, to_text
from respkv.log.files import FileSystem, join, replace_file


def declared_users(config: Config) -> Declared | None:
    """Return what the options declare; None: they say nothing about users.

    Raises:
        ConfigError: a line is wrong, or the file cannot be read.
    """
    if config["aclfile"]:
        declared = read_acl_file(config)
    elif config.declares_users:
        declared = Declared()
        for line in config.user_lines:
            words = [b"user", *map(to_bytes, line.words[1:])]
            declared.add(to_bytes(line.where), 0, words)
    else:
        return None
    if declared.errors:
        raise ConfigError(to_text(declared.errors).strip())
    return declared


def read_acl_file(config: Config) -> Declared:
    """Return what the aclfile has now, errors included.

    Raises:
        ConfigError: it cannot be read, or is no text.
    """
    return read_acl_text(to_bytes(config["aclfile"]), file_text(config.acl_path))


# The users as this node last knew them, for the time until its data is loaded.
#
# Without them a start would let everybody be `default` for a while. The file has lines as ACL LIST
# shows them. If one is broken, nobody may be `default` for that time: it might have said so. The line
# without a name is a `NodeUsers` mark.

NAME: Final = "users"
_BEGINS: Final = b"user "


class UsersFile:
    """The file in one data directory."""

    def __init__(self, fs: FileSystem, directory: str) -> None:
        self._fs = fs
        self._directory = directory

    def read(self) -> dict[bytes, bytes]:
        """Return each user's rules by name; none if there is no file."""
        if NAME not in self._fs.names(self._directory):
            return {}
        file = self._fs.open(join(self._directory, NAME))
        try:
            *lines, rest = file.read_at(0, file.size()).split(b"\n")
        finally:
            file.close()
        users: dict[bytes, bytes] = {}
        for line in lines:
            if line.startswith(_BEGINS):
                name, _, rules = line.removeprefix(_BEGINS).partition(b" ")
                users[name] = rules
            else:
                rest = line
        if rest:
            users[DEFAULT] = b"off"
        return users

    def write(self, users: dict[bytes, bytes]) -> None:
        """Replace the file."""
        lines = [_BEGINS + name + b" " + rules + b"\n" for name, rules in users.items()]
        replace_file(self._fs, self._directory, NAME, b"".join(lines))
