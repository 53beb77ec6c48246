"""Logging setup: plain text, or one JSON object per line (`--json`)."""

import json
import logging
import re
import time
from typing import Final

from respkv.base.config import Config
from respkv.data.log.spares import is_disk_full

_LEVELS: Final = {
    "debug": logging.DEBUG,
    "verbose": logging.INFO,
    "notice": logging.INFO,
    "warning": logging.WARNING,
    "nothing": logging.CRITICAL,  # only why the server cannot run
}
_CONTROL: Final = re.compile(r"[\x00-\x08\x0a-\x1f\x7f-\x9f\u2028\u2029]")  # all but the tab


class JsonLines(logging.Formatter):
    """Formats a record as JSON: time, level, message, and any `extra={"fields": {...}}`."""

    def __init__(self, process: int = 0) -> None:
        """`process`, unless it is 0, becomes a field of every line."""
        super().__init__()
        self._source = {"process": process} if process else {}

    def format(self, record: logging.LogRecord) -> str:
        """Return the record as one line of JSON."""
        seconds = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(record.created))
        line: dict[str, object] = {
            "time": f"{seconds}.{int(record.msecs):03}Z",
            "level": record.levelname.lower(),
            **self._source,
            "message": record.getMessage(),
        }
        line.update(getattr(record, "fields", {}))
        if record.exc_info:
            line["exception"] = self.formatException(record.exc_info)
        return json.dumps(line)


class TextLines(logging.Formatter):
    """Formats a record as one line, so that text from a client cannot pass for another record."""

    def __init__(self, label: str) -> None:
        super().__init__()
        self._label = label

    def format(self, record: logging.LogRecord) -> str:
        """Return the line with its control characters escaped, and any traceback indented."""
        lines = [f"{self.formatTime(record)} {record.levelname} {self._label}{record.getMessage()}"]
        if record.exc_info:
            lines += [f"    {line}" for line in self.formatException(record.exc_info).split("\n")]
        return "\n".join(map(_escaped, lines))


def _escaped(text: str) -> str:
    return _CONTROL.sub(lambda found: found[0].encode("unicode_escape").decode(), text)


def _log_file(path: str) -> logging.Handler:
    from respkv.server.node.host.log_file import LogFile  # logging.handlers is slow to import

    try:
        return LogFile(path)
    except OSError as error:
        if not is_disk_full(error):
            raise
        return LogFile(path, delay=True)  # each line tries to create it


def start_logging(config: Config) -> None:
    """Send log output to `logfile`, or to standard error if none is set.

    Raises:
        OSError: the file cannot be written.
    """
    path = config["logfile"]
    handler = _log_file(path) if path else logging.StreamHandler()
    handler.setFormatter(_formatter(config, 0))
    logging.basicConfig(handlers=[handler])
    apply_log_level(config)


def label_log_lines(config: Config, process: int) -> None:
    """Name a node of `--processes` in all further lines, because the nodes share one log."""
    for handler in logging.getLogger().handlers:
        handler.setFormatter(_formatter(config, process))


def _formatter(config: Config, process: int) -> logging.Formatter:
    if config["log-format"] == "json":
        return JsonLines(process)
    return TextLines(f"[process {process}] " if process else "")


def apply_log_level(config: Config) -> None:
    """Apply the `loglevel` directive."""
    logging.getLogger().setLevel(_LEVELS[config["loglevel"]])
