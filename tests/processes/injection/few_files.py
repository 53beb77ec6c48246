"""Runs a program with open-file limits that it cannot raise, even as root.

python -m tests.processes.injection.few_files SOFT HARD PROGRAM ARGUMENT...
"""

import ctypes
import os
import resource
import sys

PR_CAPBSET_DROP = 24
CAP_SYS_RESOURCE = 24

if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_NOFILE, (int(sys.argv[1]), int(sys.argv[2])))
    if os.geteuid() == 0:
        ctypes.CDLL(None).prctl(PR_CAPBSET_DROP, CAP_SYS_RESOURCE, 0, 0, 0)
    os.execvp(sys.argv[3], sys.argv[3:])
