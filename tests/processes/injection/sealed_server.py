"""Runs `respkv server`, in which imports and reads of installed files fail before it reads its log.

python -m tests.processes.injection.sealed_server OPTIONS OF respkv server

Each attempt is also printed, in case the caller hides the error.
"""

import errno
import os
import sys
import sysconfig
from functools import partial
from typing import Any

import respkv
from respkv.cli.server import server
from respkv.server.daemon.serve import serve

REFUSED = "refused to load"
_INSTALLED = (*respkv.__path__, *map(sysconfig.get_path, ("stdlib", "purelib", "platlib")))


class _NoModules:
    def find_spec(self, name: str, *_: object) -> None:
        print(REFUSED, name, file=sys.stderr, flush=True)
        raise ModuleNotFoundError(f"No module named {name!r}")


def _refuse_reads(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "open" and str(arguments[0]).startswith(_INSTALLED):
        print(REFUSED, arguments[0], file=sys.stderr, flush=True)
        raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))


def _seal(_: object) -> None:
    sys.meta_path.insert(0, _NoModules())
    sys.addaudithook(_refuse_reads)


if __name__ == "__main__":
    sys.exit(server(sys.argv[1:], partial(serve, begun=_seal)))
