"""How to install the packages of an extra. They are named directly, as respkv is not on PyPI."""

import shlex
import sys
from importlib.util import find_spec
from typing import Final

EXTRAS: Final = {  # as in pyproject.toml
    "http": ["fastapi>=0.115", "fastapi-offline>=1.7", "httptools>=0.7.1", "uvicorn>=0.34"],
    "s3": ["obstore>=0.12"],
    "search": [
        *("numkong>=7.8,<8", "numpy>=2.3.2", "pyroaring>=1.0.4", "PyStemmer>=3.1"),
        "rapidfuzz>=3.14.1",
    ],
}


def install_command(extra: str) -> str:
    """Return a shell command that installs an extra into this environment, from any directory."""
    python, packages = shlex.quote(sys.executable), shlex.join(EXTRAS[extra])
    command = f"{python} -m pip install {packages}"
    try:
        lacks_pip = find_spec("pip") is None
    except ImportError, OSError:  # perhaps the fault that has made the extra's import fail
        lacks_pip = False
    return f"{python} -m ensurepip && {command}" if lacks_pip else command
