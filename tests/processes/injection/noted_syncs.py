"""Runs `respkv`, and appends the inode of each file that it syncs with fsync to the file $SYNCED."""

import os
import runpy

real_fsync = os.fsync


def fsync(fd):
    real_fsync(fd)
    with open(os.environ["SYNCED"], "a") as file:
        print(os.fstat(fd).st_ino, file=file)


if __name__ == "__main__":
    os.fsync = fsync
    runpy.run_module("respkv", run_name="__main__")
