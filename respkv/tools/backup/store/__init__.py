"""Object stores that hold backups: a local directory, or S3."""

import os
from importlib.util import find_spec
from urllib.parse import unquote, urlsplit

from respkv.base.config.extras import install_command
from respkv.tools.backup.errors import BackupError
from respkv.tools.backup.store.directory import DirectoryStore
from respkv.tools.backup.store.interface import Store
from respkv.tools.backup.store.s3_settings import read_settings


def open_store(url: str) -> Store:
    """Return the store at a path or an `s3://bucket/prefix` URL, without contacting it.

    Raises:
        BackupError: the URL is not supported, or the settings for S3 are incomplete.
    """
    if url.startswith("s3://"):
        if find_spec("obstore") is None:
            raise BackupError(f"s3:// URLs require an extra package: run `{install_command('s3')}`")
        from respkv.tools.backup.store.s3 import S3Store

        return S3Store(read_settings(url, os.environ))
    if url.startswith("file://"):
        return DirectoryStore(unquote(urlsplit(url).path))
    if not url or "://" in url:
        raise BackupError("the URL must be a directory, or s3://BUCKET/PREFIX")
    return DirectoryStore(url)
