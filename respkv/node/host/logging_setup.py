"""The server's log: lines for people, or one JSON object a line (`--json`) for programs."""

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
    """time, level and message, and the line's own fields (`extra={"fields": {...}}`)."""

    def format(self, record: logging.LogRecord) -> str:
        """Return one line."""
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
    from respkv.node.host.log_file import LogFile  # what it needs takes a while to import

    return LogFile(path)


def start_logging(config: Config) -> None:
    """Send log lines where the options say, `logfile` or standard error.

    Raises:
        OSError: the file cannot be written.
    """
    path = config["logfile"]
    handler = _log_file(path) if path else logging.StreamHandler()
    plain = logging.Formatter("%(asctime)s %(levelname)s %(message)s")
    handler.setFormatter(JsonLines() if config["log-format"] == "json" else plain)
    logging.basicConfig(handlers=[handler])
    follow_level(config)


def follow_level(config: Config) -> None:
    """Log as much as `loglevel` asks for."""
    logging.getLogger().setLevel(_LEVELS[config["loglevel"]])
