"""A `respkv http` process for tests, with helpers to send it requests."""

import json
import os
import sys
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

import httpx

from tests.harness.dev_cluster import environment
from tests.harness.ports import listening_port
from tests.harness.process import Process, ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until


class HttpServer(Process):
    """A `respkv http` process; a context manager that always stops it."""

    def __init__(self, node_port: int, *options: str) -> None:
        super().__init__()
        self.port = listening_port()
        self.address = f"http://127.0.0.1:{self.port}"
        self._node_port = node_port
        self._options = options

    def start(self) -> None:
        place = "--port", str(self.port), "--node", f"127.0.0.1:{self._node_port}"
        arguments, forks = ["respkv", "http", *place, *self._options], ServerProcess.fork_servers
        output = Path(f"/proc/{os.getpid()}/fd/2")  # a file while pytest captures it
        if forks is not None and forks.can_run("respkv") and output.is_file():
            self.process = forks.run(0, arguments, output)
        else:
            self.spawn([sys.executable, "-m", *arguments], env=environment())
        self.wait(self._is_live)

    def _is_live(self) -> bool:
        try:
            return self.ask("/health/live")[0] == 200
        except OSError:
            return False

    def ask(self, path: str, method: str = "GET", body: Any = None) -> tuple[int, Any]:
        """Send a request, and return the status and the JSON body."""
        request = urllib.request.Request(self.address + path, method=method)
        if body is not None:
            request.data = json.dumps(body).encode()
            request.add_header("Content-Type", "application/json")
        try:
            with urllib.request.urlopen(request, timeout=WAIT_TIMEOUT_SECONDS) as answer:
                return answer.status, json.load(answer)
        except urllib.error.HTTPError as error:
            with error:
                return error.code, json.load(error)

    def get(self, path: str) -> Any:
        """Return the JSON body of a GET that must succeed."""
        status, answer = self.ask(path)
        assert status == 200, answer
        return answer

    def wait_healthy(self) -> None:
        """Wait until /status is "ok"; a node that takes 0.7 s to answer is shown as down."""
        wait_until(lambda: self.get("/status")["state"] == "ok", lambda: str(self.get("/status")))

    def text(self, path: str) -> str:
        """Return the body of a GET as text."""
        with urllib.request.urlopen(self.address + path, timeout=WAIT_TIMEOUT_SECONDS) as answer:
            text: str = answer.read().decode()
            return text

    def client(self) -> httpx.Client:
        """Return an httpx client with this server as its base URL."""
        # Plain HTTP: loading the certificate authorities would only take time.
        return httpx.Client(base_url=self.address, timeout=WAIT_TIMEOUT_SECONDS, verify=False)


def value_of(response: httpx.Response) -> Any:
    """Return the key's value from a successful response."""
    assert response.status_code == 200, response.text
    return json.loads(response.content)["value"]


def status_at(port, path="/openapi.json", password=""):
    """Return the HTTP status; 0 if the connection fails."""
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}")
    if password:
        request.add_header("Authorization", f"Bearer {password}")
    try:
        with urllib.request.urlopen(request, timeout=WAIT_TIMEOUT_SECONDS) as response:
            json.load(response)
            return response.status
    except urllib.error.HTTPError as error:
        return error.code
    except OSError:
        return 0
