"""The embedded API under the tools of Python developers: web servers and type checkers."""

import contextlib
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import httpx
import pytest

from tests.harness.dev_cluster import free_ports
from tests.harness.wait import wait_until

pytestmark = pytest.mark.ecosystem

APPLICATION = """
import os, flask, respkv

client = respkv.Server(dir="data", shared=True).start().client()
app = flask.Flask(__name__)

@app.get("/")
def visit():
    server = client.info()["run_id"]
    return {"visits": client.incr("visits"), "worker": os.getpid(), "server": server, "code": "old"}
"""


class Site:
    """A visitor's view of the application."""

    def __init__(self, port):
        self.pages = []
        self._url = f"http://127.0.0.1:{port}"

    def visit(self):
        """Return the page; empty while the web server starts. An error page fails the test."""
        with contextlib.suppress(httpx.TransportError):
            response = httpx.get(self._url, timeout=60, trust_env=False, verify=False)
            self.pages.append(response.raise_for_status().json())
            return self.pages[-1]
        return {}

    def seen(self, field):
        return {page[field] for page in self.pages}


@pytest.fixture
def serve(tmp_path, left_behind):
    """Return a context manager that runs a web server, and checks that one respkv has served it."""
    pytest.importorskip("flask")
    (tmp_path / "app.py").write_text(APPLICATION)

    @contextlib.contextmanager
    def serve(arguments):
        site = Site(port := free_ports(1))
        command = [sys.executable, "-Bm", *arguments.format(port=port).split()]
        with subprocess.Popen(command, cwd=tmp_path, start_new_session=True) as process:
            try:
                wait_until(site.visit)
                yield site
            finally:
                os.killpg(process.pid, signal.SIGKILL)
        assert (len(site.seen("server")), len(site.seen("visits"))) == (1, len(site.pages))
        wait_until(lambda: not left_behind(), lambda: str(left_behind()))

    return serve


def test_flasks_reloader_keeps_the_server(serve, tmp_path):
    with serve("flask run --debug --port {port}") as site:
        (tmp_path / "app.py").write_text(APPLICATION.replace('"old"', '"new"'))
        wait_until(lambda: site.visit().get("code") == "new")


@pytest.mark.parametrize("preload", ["", "--preload"])
def test_two_gunicorn_workers_and_a_replacement_share_the_server(serve, preload):
    pytest.importorskip("gunicorn")
    options = f"-w 2 -b 127.0.0.1:{{port}} --no-control-socket {preload}"
    with serve(f"gunicorn {options} app:app") as site:
        wait_until(lambda: site.visit() and len(site.seen("worker")) == 2)
        os.kill(site.pages[0]["worker"], signal.SIGKILL)
        wait_until(lambda: site.visit() and len(site.seen("worker")) == 3)


CLIENTS = [
    "respkv.connect('')",
    "respkv.connect('', cluster=True)",
    "respkv.connect('', cluster=False, decode_responses=True)",
    "await (await respkv.connect_async(''))",
    "respkv.Cluster().nodes[0].client()",
    "await simulation.client()",
    "await (await simulation.connect())",
    *[
        call.format(f"respkv.{kind}().start()")
        for kind in ("Server", "Cluster")
        for call in (
            "{}.client()",
            "{}.connect()",
            "await {}.async_client()",
            "await (await {}.connect_async())",
        )
    ],
]


@pytest.mark.usefixtures("left_behind")
def test_pyright_rejects_a_misspelled_command_of_each_client(tmp_path):
    program = Path(pytest.importorskip("pyright").__file__).with_name("dist") / "index.js"
    lines = [
        "import redis, respkv, respkv.testing",
        "plain: list[redis.Redis] = [respkv.Server().connect(), respkv.connect('', cluster=False)]",
        "async def main(simulation: respkv.testing.Simulation):",
        *[f"    {client}.{name}('key')" for client in CLIENTS for name in ("incr", "incrr")],
    ]
    (tmp_path / "program.py").write_text("\n".join(lines))
    command = ["node", program, "--outputjson", "--pythonpath", sys.executable, "program.py"]
    found = json.loads(subprocess.run(command, cwd=tmp_path, capture_output=True).stdout)
    rejected = {lines[each["range"]["start"]["line"]] for each in found["generalDiagnostics"]}
    assert rejected == {line for line in lines if "incrr" in line}, found


def test_mypy_rejects_a_misspelled_command_in_a_with_block(tmp_path):
    pytest.importorskip("mypy")
    calls = [(each, name) for each in CLIENTS if "await" not in each for name in ("incr", "incrr")]
    lines = ["import respkv"]
    for number, (client, name) in enumerate(calls):
        lines.append(f"with {client} as client{number}: client{number}.{name}('key')")
    (tmp_path / "program.py").write_text("\n".join(lines))
    command = [sys.executable, "-m", "mypy", "--follow-imports", "silent", "program.py"]
    variables = os.environ | {"MYPYPATH": str(Path(__file__).parents[2])}
    found = subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True)
    errors = [line for line in found.stdout.splitlines() if ": error:" in line]
    rejected = {lines[int(error.split(":")[1]) - 1] for error in errors}
    assert rejected == {line for line in lines if "incrr" in line}, found
