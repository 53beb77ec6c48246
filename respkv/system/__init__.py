"""What differs between operating systems: a module for each, and `system` for the one that runs."""

import os
import sys

from respkv.system.portable import System

Running: type[System]
if sys.platform == "linux" and hasattr(os, "O_DIRECT"):
    from respkv.system.linux import Linux as Running
elif sys.platform == "win32":
    from respkv.system.windows import Windows as Running
elif sys.platform == "darwin":
    from respkv.system.macos import MacOs as Running
else:
    from respkv.system.posix import Posix as Running

system: System = Running()
