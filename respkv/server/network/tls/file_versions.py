"""Detects that certificate files have changed."""

import os
from collections.abc import Iterable
from contextlib import suppress

FileVersions = dict[str, tuple[int, int, int]]


def file_versions(paths: Iterable[str]) -> FileVersions:
    """Identify the files that exist, behind any symbolic links, which Kubernetes replaces."""
    versions = {}
    for path in paths:
        with suppress(OSError, ValueError):
            status = os.stat(path)
            versions[path] = status.st_ino, status.st_size, status.st_ctime_ns
    return versions
