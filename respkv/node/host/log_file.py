"""The file that log lines go to."""

import contextlib
import logging
import sys
from logging.handlers import WatchedFileHandler


class LogFile(WatchedFileHandler):
    """A file that may be moved or removed at any time: the next line creates it anew."""

    def emit(self, record: logging.LogRecord) -> None:
        """Write a line."""
        try:
            super().emit(record)
        except OSError:  # the file cannot be created anew
            self.handleError(record)

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802
        """Write the line to standard error instead; the server goes on whatever happens to it."""
        with contextlib.suppress(OSError):
            print(self.format(record), file=sys.stderr, flush=True)
