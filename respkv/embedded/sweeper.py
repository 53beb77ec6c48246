"""Removes a directory when standard input closes, that is, when the parent exits or is killed.

python sweeper.py DIRECTORY
"""

import sys

QUIET_SECONDS = 0.5  # exiting nodes may still create files
ROUNDS_MAX = 20

if __name__ == "__main__":
    sys.stdin.buffer.read()

    import os
    import shutil
    import time

    for _ in range(ROUNDS_MAX):
        shutil.rmtree(sys.argv[1], ignore_errors=True)
        time.sleep(QUIET_SECONDS)
        if not os.path.exists(sys.argv[1]):
            break
