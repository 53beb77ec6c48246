"""The users that a node's options declare: in an `aclfile`, or in `user` lines."""

from respkv.config import Config, ConfigError
from respkv.config.file import file_text
from respkv.config.words import to_bytes, to_text
from respkv.users.file import Declared, read_acl_text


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
