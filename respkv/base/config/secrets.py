"""Reads secrets from separate files, to keep them out of the command line and the environment.

A systemd service gets these files with LoadCredential, and a container as mounts.
"""

import os
import re
from typing import Final

from respkv.base.config.file import utf8_text
from respkv.base.config.option import ConfigError

SECRETS: Final = ("requirepass", "cluster-secret", "cluster-secret-previous", "sentinel-password")
# Options that CONFIG GET also hides when they come from the environment.
HIDDEN: Final = (*SECRETS, "masterauth", "tls-key-file-pass", "tls-client-key-file-pass")
# Whitespace, the characters without width, and a byte order mark
_INVISIBLE: Final = r"[\s\u200b-\u200d\u2060\ufeff]"
_KINDS: Final = {" ": "spaces", "\t": "tabs"}


def secret_file(name: str, named: str) -> str:
    """Return a secret's file: the configured one, else the systemd credential, else empty."""
    credential = os.path.join(os.environ.get("CREDENTIALS_DIRECTORY", ""), name)
    return named or (credential if os.path.isabs(credential) and os.path.exists(credential) else "")


def read_secret(path: str) -> str:
    """Return a secret file's content without the line ending and any blank lines after it.

    Raises:
        ConfigError: the file cannot be read, is not UTF-8, is empty, or has several lines.
    """
    line, _, rest = utf8_text(path).partition(b"\n")
    secret = line.removesuffix(b"\r")
    if rest.strip() or not secret:
        held = "several lines" if rest.strip() else "nothing"
        raise ConfigError(f"{path}: the file holds {held}; expected the secret on a single line")
    return secret.decode()


def whitespace_warning(path: str, secret: str) -> str:
    """Return a warning if a file's secret has invisible characters at an end; else empty.

    They are kept, because clients may already send them.
    """
    start = re.match(f"{_INVISIBLE}+", secret)
    end = re.match(f"{_INVISIBLE}+", secret[::-1])
    findings = [
        f"{place} "
        + " and ".join(sorted({_KINDS.get(each, "invisible characters") for each in found[0]}))
        for place, found in (("begins with", start), ("ends in", end))
        if found
    ]
    if not findings:
        return ""
    return (
        f"{path}: the line {' and '.join(findings)}, which are part of the secret: remove them from "
        "the file unless that is intended"
    )
