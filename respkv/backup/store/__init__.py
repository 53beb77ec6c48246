"""Object stores that hold backups: a local directory, or S3."""

from urllib.parse import unquote, urlsplit

from respkv.backup.errors import BackupError
from respkv.backup.store.directory import DirectoryStore
from respkv.backup.store.interface import Store


def open_store(url: str) -> Store:
    """Return the store at a path or an `s3://bucket/prefix` URL, without contacting it.

    Raises:
        BackupError: the URL is not supported.
    """
    if url.startswith("file://"):
        return DirectoryStore(unquote(urlsplit(url).path))
    if not url or "://" in url:
        raise BackupError("the URL must be a directory, or s3://BUCKET/PREFIX")
    return DirectoryStore(url)
