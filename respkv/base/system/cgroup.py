"""Reads the memory limit of a Linux control group, of version 1 or 2."""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

_ABSENT: Final = (FileNotFoundError, NotADirectoryError, PermissionError)


def cgroup_memory_limits(root: Path = Path("/"), with_ancestors: bool = True) -> list[int]:
    """Return the limits of this process's group, and by default of its ancestors, in bytes.

    A container may have its own group at the mount point, whatever path the kernel reports. That
    case needs no code of its own, because the mount point is the last of the ancestors.

    Raises:
        OSError: a file exists, but cannot be read at the moment.
    """
    try:
        lines = os.fsdecode(_read(f"{root}/proc/self/cgroup")).splitlines()
    except _ABSENT:
        return []
    limits = []
    for line in lines:
        controllers, _, path = line.partition(":")[2].partition(":")
        if not controllers:
            names = ["memory.max", "memory.high"]
        elif "memory" in controllers.split(","):
            names = ["memory.limit_in_bytes"]
        else:
            continue
        mount, parts = f"{root}/sys/fs/cgroup/{controllers}", path.rstrip("/").split("/")
        directories = [mount + "/".join(parts[:end]) for end in range(len(parts), 0, -1)]
        if not with_ancestors:
            directories = [each for each in directories if os.path.isdir(each)][:1]
        for directory in directories:
            for name in names:
                with suppress(*_ABSENT, ValueError):  # a group without a limit has "max"
                    limits.append(int(_read(f"{directory}/{name}")))
        if controllers and with_ancestors:
            limits += _inherited_limit(directories)
    return limits


def _inherited_limit(directories: list[str]) -> list[int]:
    """Return the limit that version 1 reports for the innermost visible group, if there is one.

    It includes the ancestors that a container cannot see, such as its task on ECS. Version 2 has no
    such figure.
    """
    for directory in directories:
        with suppress(*_ABSENT, ValueError):
            lines = map(bytes.split, _read(f"{directory}/memory.stat").splitlines())
            return [int(each[-1]) for each in lines if each[:1] == [b"hierarchical_memory_limit"]]
    return []


def _read(path: str) -> bytes:
    """A server reads these files every second, and `pathlib` costs more than the reading."""
    with open(path, "rb", buffering=0) as file:
        return file.readall()
