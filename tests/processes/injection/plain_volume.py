"""A server whose files belong to another user, and can be neither mapped nor linked.

python -m tests.processes.injection.plain_volume ERRNO OPTION...
"""

import errno
import os
import sys
from typing import Any

from respkv.cli.server import server

_REFUSED = ("os.chmod", "os.chown", "os.link", "os.symlink", "os.setxattr", "os.utime")


def _refuse(event: str, arguments: tuple[Any, ...]) -> None:
    if event in _REFUSED or (event == "mmap.__new__" and arguments[0] >= 0):
        code = getattr(errno, sys.argv[1])
        raise OSError(code, os.strerror(code))


if __name__ == "__main__":
    sys.addaudithook(_refuse)
    sys.exit(server(sys.argv[2:]))
