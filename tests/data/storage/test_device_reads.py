"""A probe of a cold record never waits for the device, but starts the read."""

import os
import sys
from contextlib import closing

import pytest

from respkv.base.system import system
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

    monkeypatch.setattr("os.preadv", preadv_of_linux_6_1)
    with closing(RealFile(os.open(tmp_path / "records", os.O_RDWR | os.O_CREAT))) as file:
        file.write_at(0, os.urandom(size))
        file.datasync()
        if not device_bytes(lambda: file.read_at(0, size)):
            pytest.skip("the file system has no device")
        assert device_bytes(lambda: CachedReader().read(file, 0, size)) >= size


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
@pytest.mark.parametrize("has_flags", [True, False])
@pytest.mark.parametrize("size", [100, 3 * BLOCK])
def test_the_kernel_answers_a_probe_on_every_build(tmp_path, monkeypatch, has_flags, size):
    def preadv_without_flags(*_):
        raise NotImplementedError

    if not has_flags:
        monkeypatch.setattr("os.preadv", preadv_without_flags)
    monkeypatch.delattr("os.RWF_NOWAIT", raising=False)
    content, offset, reader = os.urandom(size), 5 << 30, CachedReader()
    with closing(RealFile(os.open(tmp_path / "records", os.O_RDWR | os.O_CREAT))) as file:
        file.write_at(offset, content)
        preadv, vector_of, flag = system.nowait_read()
        buffer = memoryview(bytearray(size))
        try:
            assert preadv(file.fd, vector_of(buffer), offset, flag) == size
        except OSError:
            pytest.skip("the file system has no RWF_NOWAIT")
        assert reader.read(file, offset, size) == content
        assert reader.read(file, offset + 1, size) is None  # a timed read would return a part
