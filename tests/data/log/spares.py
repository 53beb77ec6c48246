"""Creates spare segments synchronously, which a node does in the background."""

from respkv.data.log.wal import Wal


def fill_spares(wal: Wal) -> None:
    """Create all missing spare segments, stopping at the first failure."""
    path = wal.begin_spare()
    while path is not None:
        failure = None
        try:
            wal.fill_spare(path)
        except OSError as error:
            failure = error
        wal.end_spare(path, failure)
        path = None if failure else wal.begin_spare()
