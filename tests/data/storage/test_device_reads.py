"""A probe of a cold record starts its read, also where a failed RWF_NOWAIT read does not."""

import os
import sys
from contextlib import closing

import pytest

from respkv.data.log.file_io import BLOCK, CachedReader, RealFile


def blocks_read():
    import resource

    return resource.getrusage(resource.RUSAGE_THREAD).ru_inblock


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
@pytest.mark.parametrize(("size", "cached"), [(100, 0), (3 * BLOCK, 0), (3 * BLOCK, BLOCK)])
def test_a_failed_probe_asks_the_device(tmp_path, monkeypatch, size, cached):
    def preadv_of_linux_6_1(*_):
        if cached:
            return cached
        raise BlockingIOError

    def device_bytes(read):
        os.posix_fadvise(file.fd, 0, 0, os.POSIX_FADV_DONTNEED)
        before = blocks_read()
        read()
        return 512 * (blocks_read() - before)

    monkeypatch.setattr("respkv.data.log.file_io._preadv", preadv_of_linux_6_1)
    with closing(RealFile(os.open(tmp_path / "records", os.O_RDWR | os.O_CREAT))) as file:
        file.write_at(0, os.urandom(size))
        file.datasync()
        if not device_bytes(lambda: file.read_at(0, size)):
            pytest.skip("the file system has no device")
        assert device_bytes(lambda: CachedReader().read(file, 0, size)) >= size
