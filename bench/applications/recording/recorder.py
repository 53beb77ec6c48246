"""Runs a program behind the recording proxy, and keeps the result in the user's cache.

Recordings contain the Lua scripts of other projects, so they are never stored in this repository.
"""

import asyncio
import json
import pickle
import shutil
import subprocess
import sys
import tempfile
from hashlib import sha1
from importlib import metadata
from pathlib import Path

from bench.applications.recording.cycle import PREFIX, Recording, as_cycle
from bench.applications.recording.proxy import RecordingProxy
from bench.applications.workloads import Unit
from bench.harness.processes import Build, die_with_parent, running
from tests.harness.reference_programs import prefer_unpacked, reference_server
from tests.tiers.conda_forge import cache_folder

_HERE = Path(__file__).resolve().parent
_NODE_CLIENT = _HERE.parents[2] / "tests" / "node_client"
PROGRAMS = {  # by the name of the library
    "BullMQ": _HERE.parent / "programs" / "bullmq_jobs.mjs",
    "Celery": _HERE.parent / "programs" / "celery_tasks.py",
    "django-redis": _HERE.parent / "programs" / "django_pages.py",
    "RQ": _HERE.parent / "programs" / "rq_jobs.py",
}
PROGRAM_SECONDS_MAX = 120


def recording_of(name: str, refresh: bool = False) -> Recording:
    """Return a program's recording. It is made again if the library or the recorder has changed.

    Raises:
        RuntimeError: the program cannot run, or its traffic cannot be replayed.
    """
    source = f"{name} {_version(name)}"
    code = b"".join(path.read_bytes() for path in (PROGRAMS[name], *sorted(_HERE.glob("*.py"))))
    path = cache_folder() / "recordings" / f"{source} {sha1(code).hexdigest()[:12]}.pickle"
    if refresh or not path.exists():
        data = pickle.dumps(_record(source, PROGRAMS[name]))
        path.parent.mkdir(parents=True, exist_ok=True)
        path.with_suffix(".partial").write_bytes(data)
        path.with_suffix(".partial").replace(path)
    recording: Recording = pickle.loads(path.read_bytes())
    return recording


def _version(name: str) -> str:
    if PROGRAMS[name].suffix == ".mjs":
        package = json.loads((_NODE_CLIENT / "package.json").read_text())
        return str(package["dependencies"][name.lower()])
    try:
        return metadata.version(name)
    except metadata.PackageNotFoundError:
        raise RuntimeError(
            f"{name} is not installed: run pip install '.[test]', or omit it from --workloads"
        ) from None


def _record(source: str, program: Path) -> Recording:
    interpreter = _node() if program.suffix == ".mjs" else sys.executable
    # Libraries choose commands by the server's version, and respkv reports that of the reference.
    prefer_unpacked()
    build = Build("redis-server", reference_server(), is_redis=True)
    with tempfile.TemporaryDirectory() as scratch, running(build, Path(scratch), "no") as server:
        round_trips = asyncio.run(_round_trips([interpreter, str(program)], server.port))
        return as_cycle(source, round_trips, server.port)


def _node() -> str:
    """Return the Node.js program, after installing the packages of the tests if needed."""
    if not (shutil.which("node") and shutil.which("npm")):
        raise RuntimeError("BullMQ needs node and npm: install them, or omit it from --workloads")
    install = ["npm", "ci", "--prefix", str(_NODE_CLIENT), "--no-audit", "--no-fund"]
    is_installed = (_NODE_CLIENT / "node_modules").exists()
    if not is_installed and subprocess.run(install, stdout=subprocess.DEVNULL).returncode:
        raise RuntimeError(f"{' '.join(install)} failed")
    return "node"


async def _round_trips(command: list[str], server_port: int) -> list[Unit]:
    proxy = RecordingProxy(server_port)
    listener = await asyncio.start_server(proxy.serve, "127.0.0.1", 0)
    try:
        done = await asyncio.to_thread(
            subprocess.run,
            [*command, str(listener.sockets[0].getsockname()[1]), PREFIX.decode()],
            capture_output=True,
            timeout=PROGRAM_SECONDS_MAX,
            preexec_fn=die_with_parent,
        )
    except subprocess.TimeoutExpired as error:
        raise RuntimeError(str(error)) from error
    finally:
        listener.close()
    if done.returncode:
        raise RuntimeError(f"{' '.join(command)} failed:\n{done.stderr.decode()[-2000:]}")
    return list(proxy.round_trips)
