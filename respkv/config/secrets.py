"""Reads secrets from separate files, to keep them out of the command line and the environment.

A systemd service gets these files with LoadCredential, and a container as mounts.
"""

import os
from typing import Final

from respkv.config.file import file_text
from respkv.config.option import ConfigError
from respkv.config.tokenizer import to_text

SECRETS: Final = ("requirepass", "cluster-secret", "cluster-secret-previous", "sentinel-password")
# Options that CONFIG GET also hides when they come from the environment.
HIDDEN: Final = (*SECRETS, "masterauth", "tls-key-file-pass", "tls-client-key-file-pass")


def secret_file(name: str, named: str) -> str:
    """Return a secret's file: the configured one, else the systemd credential, else empty."""
    credential = os.path.join(os.environ.get("CREDENTIALS_DIRECTORY", ""), name)
    return named or (credential if os.path.isabs(credential) and os.path.exists(credential) else "")


def read_secret(path: str) -> str:
    """Return a secret file's content without the line ending and any blank lines after it.

    Raises:
        ConfigError: the file cannot be read, is empty, or has several lines.
    """
    line, _, rest = file_text(path).partition(b"\n")
    secret = line.removesuffix(b"\r")
    if rest.strip() or not secret:
        held = "several lines" if rest.strip() else "nothing"
        raise ConfigError(f"{path}: the file holds {held}; expected the secret on a single line")
    return to_text(secret)
