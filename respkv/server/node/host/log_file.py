"""The logging handler for `logfile`, which supports log rotation."""

import contextlib
import logging
import sys
from logging.handlers import WatchedFileHandler


class LogFile(WatchedFileHandler):
    """A log file that may be moved or removed at any time: the next line recreates it."""

    def emit(self, record: logging.LogRecord) -> None:
        """Write a line."""
        try:
            super().emit(record)
        except OSError:  # the file cannot be recreated
            self.handleError(record)

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802
        """Write the line to standard error instead. A logging failure never stops the server."""
        with contextlib.suppress(OSError):
            print(self.format(record), file=sys.stderr, flush=True)
