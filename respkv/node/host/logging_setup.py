"""Logging setup: plain text, or one JSON object per line (`--json`)."""

import json
import logging
import time
from typing import Final

from respkv.config import Config

_LEVELS: Final = {
    "debug": logging.DEBUG,
    "verbose": logging.INFO,
    "notice": logging.INFO,
    "warning": logging.WARNING,
}


class JsonLines(logging.Formatter):
    """Formats a record as JSON: time, level, message, and any `extra={"fields": {...}}`."""

    def format(self, record: logging.LogRecord) -> str:
        """Return the record as one line of JSON."""
        seconds = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(record.created))
        line: dict[str, object] = {
            "time": f"{seconds}.{int(record.msecs):03}Z",
            "level": record.levelname.lower(),
            "message": record.getMessage(),
        }
        line.update(getattr(record, "fields", {}))
        if record.exc_info:
            line["exception"] = self.formatException(record.exc_info)
        return json.dumps(line)


def _log_file(path: str) -> logging.Handler:
    from respkv.node.host.log_file import LogFile  # logging.handlers is slow to import

    return LogFile(path)


def start_logging(config: Config) -> None:
    """Send log output to `logfile`, or to standard error if none is set.

    Raises:
        OSError: the file cannot be written.
    """
    path = config["logfile"]
    handler = _log_file(path) if path else logging.StreamHandler()
    plain = logging.Formatter("%(asctime)s %(levelname)s %(message)s")
    handler.setFormatter(JsonLines() if config["log-format"] == "json" else plain)
    logging.basicConfig(handlers=[handler])
    apply_log_level(config)


def apply_log_level(config: Config) -> None:
    """Apply the `loglevel` directive."""
    logging.getLogger().setLevel(_LEVELS[config["loglevel"]])
