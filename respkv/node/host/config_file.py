"""CONFIG REWRITE and ACL SAVE: an operator's file, replaced in one step."""

import os

from respkv.config import Config, ConfigError
from respkv.config.file import file_text
from respkv.config.rewrite import rewritten
from respkv.system import system


def rewrite_config(config: Config, path: str, users: list[bytes] | None = None) -> None:
    """Write the options in force into a file, and these users if there are any.

    Raises:
        OSError: it cannot be read or written.
    """
    try:
        write_whole(path, rewritten(config, file_text(path), users))
    except ConfigError as error:
        raise OSError(str(error)) from None


def write_whole(path: str, text: bytes) -> None:
    """Write beside the file, sync, then rename over it: a crash leaves the old one or the new.

    Raises:
        OSError: it cannot be written.
    """
    path = os.path.realpath(path)  # a symbolic link stays one
    mode = os.stat(path).st_mode & 0o777 if os.path.exists(path) else 0o600
    beside = f"{path}.{os.getpid()}.new"
    try:
        with open(beside, "wb") as file:
            os.chmod(beside, mode)
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        os.replace(beside, path)
    except OSError:
        if os.path.exists(beside):
            os.remove(beside)
        raise
    system.sync_directory(os.path.dirname(path))
