"""Runs `respkv`, and appends the inode of each file that it syncs to the file $SYNCED."""

import os
import runpy


def noting(sync):
    def noted(fd):
        sync(fd)
        with open(os.environ["SYNCED"], "a") as file:
            print(os.fstat(fd).st_ino, file=file)

    return noted


if __name__ == "__main__":
    os.fsync = noting(os.fsync)
    if hasattr(os, "fdatasync"):
        os.fdatasync = noting(os.fdatasync)
    runpy.run_module("respkv", run_name="__main__")
