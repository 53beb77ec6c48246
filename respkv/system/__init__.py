"""The operating system abstraction: one module per platform, and `system` for the current one."""

import os
import sys

from respkv.system.portable import System

CurrentSystem: type[System]
if sys.platform == "linux" and hasattr(os, "O_DIRECT"):
    from respkv.system.linux import Linux as CurrentSystem
elif sys.platform == "win32":
    from respkv.system.windows import Windows as CurrentSystem
elif sys.platform == "darwin":
    from respkv.system.macos import MacOs as CurrentSystem
else:
    from respkv.system.posix import Posix as CurrentSystem

system: System = CurrentSystem()
