"""Removes a directory once its standard input ends, which it does however its parent has ended.

python sweeper.py DIRECTORY
"""

import sys

QUIET_SECONDS = 0.5  # nodes that are about to end may still create files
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
