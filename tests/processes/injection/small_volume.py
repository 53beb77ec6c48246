"""A small tmpfs in a mount namespace of its own, which really runs out of space and inodes."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest


@contextmanager
def small_volume(directory: Path) -> Iterator[Path]:
    """Yield a path through which this user's processes reach the volume."""
    directory.mkdir()
    script = 'mount -t tmpfs -o size=96m,nr_inodes=500 none "$0" && echo mounted && read _'
    command = ["sh", "-c", 'exec unshare --map-root-user --mount sh -c "$@"', "", script]
    with subprocess.Popen(
        [*command, str(directory)], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as holder:
        if not (holder.stdout and holder.stdout.readline()):
            pytest.skip("this user cannot mount a tmpfs")
        yield Path(f"/proc/{holder.pid}/root{directory}")


def use_up(volume: Path, resource: str) -> None:
    """Take all "bytes" or all "inodes", as another program might."""
    with suppress(OSError), (volume / "other").open("ab", buffering=0) as file:
        while resource == "bytes":
            file.write(bytes(1 << 20))
        while True:
            (volume / f"other-{os.urandom(8).hex()}").touch()
