"""The operating system abstraction: one module per platform, and `system` for the current one."""

import os
import sys

from respkv.base.system.portable import System

CurrentSystem: type[System]
if sys.platform == "linux" and hasattr(os, "O_DIRECT"):
    from respkv.base.system.linux import Linux as CurrentSystem
elif sys.platform == "win32":
    from respkv.base.system.windows import Windows as CurrentSystem
elif sys.platform == "darwin":
    from respkv.base.system.macos import MacOs as CurrentSystem
else:
    from respkv.base.system.posix import Posix as CurrentSystem

system: System = CurrentSystem()
