"""Secrets in files of their own: no command line, configuration file or environment shows them.

A service of systemd gets them with LoadCredential, and a container as a mounted file.
"""

import os
from typing import Final

from respkv.config.file import file_text
from respkv.config.option import ConfigError
from respkv.config.tokenizer import to_text

SECRETS: Final = ("requirepass", "cluster-secret")
# Not shown either when they come from the environment.
HIDDEN: Final = (*SECRETS, "masterauth", "tls-key-file-pass", "tls-client-key-file-pass")


def secret_file(name: str, named: str) -> str:
    """Return the file of a secret: the one named, or else systemd's credential; empty for none."""
    credential = os.path.join(os.environ.get("CREDENTIALS_DIRECTORY", ""), name)
    return named or (credential if os.path.isabs(credential) and os.path.exists(credential) else "")


def read_secret(path: str) -> str:
    """Return what a file holds, without the end of its line.

    Raises:
        ConfigError: it cannot be read, is empty, or has several lines.
    """
    lines = file_text(path).removesuffix(b"\n").removesuffix(b"\r").split(b"\n")
    if len(lines) > 1 or not lines[0]:
        held = "several lines" if len(lines) > 1 else "nothing"
        raise ConfigError(f"{path}: it holds {held}, and should hold the secret alone")
    return to_text(lines[0])
