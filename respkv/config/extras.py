"""How to install the packages of an extra. They are named directly, as respkv is not on PyPI."""

import shlex
import sys
from importlib.util import find_spec
from typing import Final

EXTRAS: Final = {  # as in pyproject.toml
    "http": ["fastapi>=0.115", "fastapi-offline>=1.7", "httptools>=0.6.4", "uvicorn>=0.34"],
    "s3": ["obstore>=0.12"],
    "search": ["numpy>=2.1", "pyroaring>=1.0", "PyStemmer>=2.2.0.3"],
}


def install_command(extra: str) -> str:
    """Return a shell command that installs an extra into this environment, from any directory."""
    python, packages = shlex.quote(sys.executable), shlex.join(EXTRAS[extra])
    command = f"{python} -m pip install {packages}"
    return command if find_spec("pip") else f"{python} -m ensurepip && {command}"
