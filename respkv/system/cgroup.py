"""The memory limit of a container or service on Linux (cgroup v2)."""

from contextlib import suppress
from pathlib import Path, PurePosixPath


def memory_headroom(root: Path, membership: str) -> int | None:
    """Return how much more anonymous memory the tightest limit allows; None: there is no limit.

    `root` is where cgroups are mounted, and `membership` the content of /proc/self/cgroup. The page
    cache is not counted, as the kernel reclaims it before it kills a process.
    """
    paths = [line[4:] for line in membership.splitlines() if line.startswith("0::/")]
    if not paths:
        return None
    own = PurePosixPath(paths[0])
    headrooms: list[int] = []
    for group in (own, *own.parents):
        with suppress(OSError, ValueError, KeyError):  # also for "max", which is no limit
            limit = int((root / group / "memory.max").read_text())
            lines = (root / group / "memory.stat").read_text().splitlines()
            headrooms.append(limit - int(dict(line.split() for line in lines)["anon"]))
    return min(headrooms, default=None)
