"""`respkv doctor`: checks this machine for causes of a slow, unsafe or failing server."""

import argparse
import json
import os
import socket
import time

from respkv.base import file_names
from respkv.base.config import Config
from respkv.base.config.options import OPTIONS
from respkv.base.system import system
from respkv.base.system.portable import UNKNOWN_FREE_BYTES
from respkv.cli.suggestions import parse_options
from respkv.data.budget.shares import least_limit_bytes, lower_limit
from respkv.data.log.files import join
from respkv.data.log.filesystem import RealFileSystem

_SYNCS = 200
_SLOW_SYNC_MS = 5.0
_RECOMMENDED_OPEN_FILES = 10_032
_DISK_SPACE = "room for the log"  # scripts select findings of --json by name
_LABELS = {_DISK_SPACE: "free disk space"}


class _Finding:
    """The result of one check; `advice` is empty if it passed. The fields are the --json keys."""

    def __init__(self, name: str, value: str, advice: str = "") -> None:
        self.name = name
        self.value = value
        self.advice = advice


def _measure_syncs(directory: str) -> _Finding:
    fs = RealFileSystem()
    fs.make_directory(directory)
    path = join(directory, file_names.temporary_name("doctor", fs.random_salt()))
    file = fs.open(path, create=True)
    times: list[float] = []
    try:
        file.write_at(0, bytes(4096 * _SYNCS))
        file.datasync()
        for number in range(_SYNCS):
            file.write_at(4096 * number, b"x" * 4096)
            started = time.perf_counter()
            file.datasync()
            times.append((time.perf_counter() - started) * 1000)
    finally:
        file.close()
        fs.remove(path)
    times.sort()
    median, p99 = times[len(times) // 2], times[len(times) * 99 // 100]
    advice = ""
    if p99 > _SLOW_SYNC_MS:
        advice = "every write waits for a sync; put --dir on a disk with a protected write cache"
    value = f"median {median:.2f} ms, p99 {p99:.2f} ms, {1000 / max(median, 0.001):.0f} per second"
    return _Finding("fdatasync of the data directory", value, advice)


def _check_directory(directory: str) -> list[_Finding]:
    path = os.path.abspath(directory)
    try:
        syncs = _measure_syncs(directory)
        free = RealFileSystem().free_bytes(directory)
    except OSError as error:
        advice = "make it writable for this user, or choose another --dir"
        return [_Finding(f"data directory {path}", error.strerror or str(error), advice)]
    size = "not reported" if free == UNKNOWN_FREE_BYTES else f"{free / (1 << 30):.1f} GiB"
    advice = (
        "" if free > 1 << 30 else "free disk space: writes are refused when the WAL cannot grow"
    )
    return [syncs, _Finding(_DISK_SPACE, f"{size} in {path}", advice)]


def _check_files() -> _Finding:
    limit = system.files_max()
    advice = ""
    if limit < _RECOMMENDED_OPEN_FILES:
        advice = f"raise the limit for 10,000 clients: ulimit -n {_RECOMMENDED_OPEN_FILES}"
    return _Finding("open files allowed", str(limit), advice)


def _memory_limit(text: str) -> int:
    try:
        return int(OPTIONS["memory-limit"].parse(text))
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _check_memory(stated_bytes: int) -> _Finding:
    limit = lower_limit(system.group_memory_limit(), stated_bytes)
    least = least_limit_bytes(Config())
    advice = f"raise the limit to at least {least >> 20} MiB" if 0 < limit < least else ""
    return _Finding("memory limit", f"{limit >> 20} MiB" if limit else "none", advice)


def _check_clock() -> _Finding:
    year = time.gmtime().tm_year
    advice = "" if 2024 <= year < 2100 else "set the clock: key expiry depends on it"
    return _Finding("clock", time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime()), advice)


def _check_port(port: int) -> _Finding:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError as error:
            advice = "stop the process that uses it, or choose another with --port"
            return _Finding(f"port {port}", error.strerror or "in use", advice)
    return _Finding(f"port {port}", "free")


def doctor(arguments: list[str]) -> int:
    """Print the findings; return 1 if any check needs attention."""
    parser = argparse.ArgumentParser(
        prog="respkv doctor", description="Check the disk, limits, clock and port for a server."
    )
    parser.add_argument(
        "--dir", default="respkv-data", help="data directory (default: %(default)s)"
    )
    parser.add_argument("--port", type=int, default=6379, help="server port (default: %(default)s)")
    parser.add_argument(
        "--memory-limit",
        type=_memory_limit,
        default=os.environ.get("RESPKV_MEMORY_LIMIT", "0"),
        metavar="SIZE",
        help="the server's memory-limit (default: RESPKV_MEMORY_LIMIT, or none)",
    )
    parser.add_argument("--json", action="store_true", help="print the findings as JSON")
    options = parse_options(parser, arguments)
    findings = [
        *_check_directory(options.dir),
        _check_files(),
        _check_memory(options.memory_limit),
        _check_clock(),
        _check_port(options.port),
    ]
    if options.json:
        print(json.dumps([vars(finding) for finding in findings]))
    else:
        for finding in findings:
            mark = "!" if finding.advice else "ok"
            print(f"{mark:>2}  {_LABELS.get(finding.name, finding.name)}: {finding.value}")
            if finding.advice:
                print(f"      {finding.advice}")
    return 1 if any(finding.advice for finding in findings) else 0
