"""Atomic replacement of an operator's file, for CONFIG REWRITE and ACL SAVE."""

import os
import secrets
from contextlib import suppress
from functools import partial

from respkv.base import file_names
from respkv.base.config import Config, ConfigError
from respkv.base.config.file import file_text
from respkv.base.config.rewrite import note_rewritten, rewritten
from respkv.base.system import system


def rewrite_config(config: Config, path: str, users: list[bytes] | None = None) -> None:
    """Write the current configuration, and `users` if given, to the configuration file.

    Raises:
        OSError: the file cannot be read or written.
    """
    try:
        content = rewritten(config, file_text(path), users)
    except ConfigError as error:
        raise OSError(str(error)) from None
    write_atomically(path, content)
    note_rewritten(config, content)


def write_atomically(path: str, content: bytes) -> None:
    """Write a temporary file, sync it, and rename it. A crash leaves the old or the new content.

    Raises:
        OSError: the file cannot be written.
    """
    path = os.path.realpath(path)  # replace a symbolic link's target, not the link
    mode = os.stat(path).st_mode & 0o777 if os.path.exists(path) else 0o600
    temporary = file_names.temporary_name(path, secrets.randbits(64))
    try:
        with open(temporary, "wb", opener=partial(os.open, mode=mode)) as file:
            with suppress(OSError):  # a volume may show every file as another user's
                os.chmod(temporary, mode)  # restores the bits that the umask has removed
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        os.replace(temporary, path)
    except OSError:
        if os.path.exists(temporary):
            os.remove(temporary)
        raise
    system.sync_directory(os.path.dirname(path))
