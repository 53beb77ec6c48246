"""Reads the memory and file descriptors of a server's processes from /proc, and its disk usage."""

import contextlib
import os
import re
from dataclasses import dataclass
from pathlib import Path

SNAPSHOT_PROCESS = "export_child"


@dataclass
class Usage:
    """One process at one moment; `role` is "server" or the module that a child runs."""

    pid: int
    role: str
    megabytes: float  # resident memory that is not file-backed
    descriptors: int


def usages(server_pid: int) -> list[Usage]:
    """Return the usage of the server and its children, omitting any that is exiting."""
    pids = [server_pid]
    for listed in Path(f"/proc/{server_pid}/task").glob("*/children"):
        with contextlib.suppress(OSError):
            pids += map(int, listed.read_text().split())
    found = []
    for pid in pids:
        with contextlib.suppress(OSError):
            status = Path(f"/proc/{pid}/status").read_text()
            kilobytes = re.findall(r"^Rss(?:Anon|Shmem):\s*(\d+)", status, re.MULTILINE)
            module = re.search(
                r"respkv\.[a-z_.]+|(?<=respkv\0)http", Path(f"/proc/{pid}/cmdline").read_text()
            )
            if kilobytes and (pid == server_pid or module):
                role = module[0].rpartition(".")[2] if module and pid != server_pid else "server"
                descriptors = len(os.listdir(f"/proc/{pid}/fd"))
                found.append(Usage(pid, role, sum(map(int, kilobytes)) / 1024, descriptors))
    return found


def megabytes_in(directory: Path) -> float:
    """Return the size of the files in a directory that is in use."""
    size = 0
    for path in directory.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            size += path.stat().st_size
    return size / 2**20
