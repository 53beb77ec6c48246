"""Reads the memory limit of a Linux control group, of version 1 or 2."""

from contextlib import suppress
from pathlib import Path, PurePosixPath


def cgroup_memory_limits(root: Path = Path("/")) -> list[int]:
    """Return the limits of this process's group and of its ancestors, in bytes.

    A container may have its own group at the mount point, whatever path the kernel reports. That
    case needs no code of its own, because the mount point is the last of the ancestors.
    """
    try:
        lines = (root / "proc/self/cgroup").read_text(errors="surrogateescape").splitlines()
    except OSError:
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
        mount, group = root / "sys/fs/cgroup" / controllers, PurePosixPath(path.lstrip("/"))
        for each in (group, *group.parents):
            for name in names:
                with suppress(OSError, ValueError):  # a group without a limit has "max"
                    limits.append(int((mount / each / name).read_bytes()))
    return limits
