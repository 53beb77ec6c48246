"""URLs on the command line, and the output of a tool that runs for long."""

import argparse
import json
import os
import sys
import threading
import time
from typing import Any, Final

from respkv.tools.backup.progress import LINE_SECONDS
from respkv.tools.backup.times import format_time, now_ms
from respkv.tools.migration.server import Server, server_at

SOURCE_PASSWORD: Final = "RESPKV_SOURCE_PASSWORD"
TARGET_PASSWORD: Final = "RESPKV_TARGET_PASSWORD"
URL_HELP: Final = (
    "A URL is redis://[USER:PASSWORD@]HOST:PORT[/DB]. For TLS it begins with rediss://, and may end "
    "with ?ssl_ca_certs=FILE&ssl_certfile=FILE&ssl_keyfile=FILE."
)
_ERASE_LINE: Final = "\r\x1b[K"


def parse_server(parser: argparse.ArgumentParser, url: str, variable: str) -> Server:
    """Return the server at a URL, whose password may come from an environment variable."""
    try:
        return server_at(url, os.environ.get(variable, ""), variable)
    except ValueError as error:
        parser.error(str(error))


class EventPrinter:
    """Prints events from any thread. A status replaces the last one at a terminal."""

    def __init__(self, is_json: bool) -> None:
        self._is_json = is_json
        self._lock = threading.Lock()
        self._has_status_line = False
        self._phase = ""
        self._status_at = 0.0

    def __call__(self, event: str, message: str, fields: dict[str, Any]) -> None:
        """Print one event."""
        now = format_time(now_ms())
        with self._lock:
            self.close()
            if self._is_json:
                print(json.dumps({"time": now, "event": event, "message": message, **fields}))
            elif event == "status" and sys.stdout.isatty():
                print(message, end="")
                self._has_status_line = True
            elif event != "status" or self._is_status_due(fields["phase"]):
                print(now, message)
            sys.stdout.flush()

    def close(self) -> None:
        """Erase the status."""
        if self._has_status_line:
            self._has_status_line = False
            print(_ERASE_LINE, end="", flush=True)

    def _is_status_due(self, phase: str) -> bool:
        if phase == self._phase and time.monotonic() - self._status_at < LINE_SECONDS:
            return False
        self._phase, self._status_at = phase, time.monotonic()
        return True
