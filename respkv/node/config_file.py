"""CONFIG REWRITE: the configuration file with the options in force, replaced in one step."""

import os

from respkv.config import Config, ConfigError
from respkv.config.file import file_text
from respkv.config.rewriting import rewritten
from respkv.system import system


def rewrite_config(config: Config, path: str) -> None:
    """Write beside the file, sync, then rename over it: a crash leaves the old one or the new.

    Raises:
        OSError: it cannot be read or written.
    """
    path = os.path.realpath(path)  # a symbolic link stays one
    try:
        text = rewritten(config, file_text(path))
    except ConfigError as error:
        raise OSError(str(error)) from None
    beside = f"{path}.{os.getpid()}.new"
    try:
        with open(beside, "wb") as file:
            os.chmod(beside, os.stat(path).st_mode & 0o777)
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        os.replace(beside, path)
    except OSError:
        if os.path.exists(beside):
            os.remove(beside)
        raise
    system.sync_directory(os.path.dirname(path))
