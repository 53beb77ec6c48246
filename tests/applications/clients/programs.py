"""Builds and starts the drivers: one small program for each client library.

A driver's arguments are PORT KIND ADDRESS..., where KIND is plain, sentinel or cluster for the
settings of the manual, default for none, or cached for none but go-redis' cache. It creates one
client, listens on PORT, and serves each connection in its own thread. A request is one line, and
becomes one call of the library:

    push KEY VALUE      ok, and the list's new length
    lock KEY TOKEN      ok, or taken
    unlock KEY TOKEN    ok, or revoked if the library had told the holder that the lock was gone

The tests of the proxy also send these, except to Redisson:

    pipeline KEY VALUE      like push, as LLEN and RPUSH; the length is one more than LLEN's
    transaction KEY VALUE   like push, as RPUSH and LLEN within MULTI
    script KEY VALUE        like push, by EVALSHA
    pop KEY SECONDS         ok, and the element that BLPOP returns, or 0
    length KEY 0            ok, and the list's length from the cache; only for Go

The reply to a failed call is "error" and its text.
"""

import fcntl
import hashlib
import os
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

from tests.harness.ports import listening_port
from tests.harness.process import Process
from tests.tiers.conda_forge import cache_folder

HERE = Path(__file__).parent
SOURCES = {
    "Lettuce": HERE / "java/src/LettuceDriver.java",
    "Jedis": HERE / "java/src/JedisDriver.java",
    "Redisson": HERE / "java/src/RedissonDriver.java",
    "go-redis": HERE / "go/go-redis/main.go",
    "rueidis": HERE / "go/rueidis/main.go",
}
LEASE_SECONDS = 5  # as in Driver.java and driver.go
JVM_OPTIONS = (
    "-XX:TieredStopAtLevel=1",  # this and the next save CPU in a short run
    "-XX:+UseSerialGC",
    "-Dorg.slf4j.simpleLogger.showDateTime=true",
    "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss,SSS",
)


class Driver(Process):
    """The running program of one library."""

    def __init__(self, library: str, kind: str, ports: list[int], directory: Path) -> None:
        super().__init__(directory / f"{library}.log")
        self.library = library
        self.port = listening_port()
        self._arguments = [str(self.port), kind, *(f"127.0.0.1:{port}" for port in ports)]

    def start(self) -> None:
        self.spawn([*self.command(), *self._arguments])
        self.wait(lambda: "driver ready" in self.log_text())

    def command(self) -> list[str]:
        return command_of(self.library)


def build_drivers() -> None:
    for library in SOURCES:
        command_of(library)


def command_of(library: str) -> list[str]:
    """Return the command that starts a library's driver, which is built on first use."""
    source = SOURCES[library]
    if source.suffix == ".go":
        return [str(_built(HERE / "go", _build_go) / "bin" / library)]
    target = _built(HERE / "java", _build_java) / "target"
    return ["java", *JVM_OPTIONS, "-cp", f"{target}/classes:{target}/dependency/*", source.stem]


def _built(sources: Path, build: Callable[[Path], None]) -> Path:
    """Return a copy of the sources in the user's cache, in which `build` has run."""
    content = b"".join(path.read_bytes() for path in sorted(sources.rglob("*")) if path.is_file())
    folder = cache_folder() / f"drivers-{sources.name}-{hashlib.sha256(content).hexdigest()[:12]}"
    folder.parent.mkdir(parents=True, exist_ok=True)
    with folder.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # parallel test workers share the cache
        if not (folder / ".complete").exists():
            shutil.rmtree(folder, ignore_errors=True)  # left by an interrupted build
            shutil.copytree(sources, folder)
            build(folder)
            (folder / ".complete").touch()
    return folder


def _build_java(folder: Path) -> None:
    subprocess.run(["mvn", "--batch-mode", "--quiet"], cwd=folder, check=True)


def _build_go(folder: Path) -> None:
    command = ["go", "build", "-buildvcs=false", "-o", "bin/", "./..."]
    subprocess.run(command, cwd=folder, env=os.environ | {"CGO_ENABLED": "0"}, check=True)
