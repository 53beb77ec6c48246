"""What steady writes to one large collection cost, in two builds.

    python -m bench.micro.large_collections RESPKV BASELINE [elements] [MiB of writes] [type]

A standalone server is filled and saved. Then it gets the writes, which keep the collection's size,
and a BGSAVE in their middle. With more writes than the default, the server also saves by itself. CPU
includes all processes, and disk writes include the log. The pause is the most CPU time that the loop
used while another client's PING waited, which other load on the machine does not inflate.
"""

import select
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from pathlib import Path

from bench.harness.client import Client
from bench.harness.processes import START_SECONDS, Build, Server, running
from bench.micro.stalls import call_unparsed, cpu_seconds
from bench.report import BASELINE
from respkv.wire.run import encode_command

PIPELINE = 200
VALUE = b"v" * 32
# The commands of the nth write to a collection of some size. The first writes fill it.
Write = Callable[[int, int], list[bytes]]
WRITES: dict[str, Write] = {
    "list": lambda n, size: (
        [b"LPOP", b"k"] if n >= size and n // PIPELINE % 2 else [b"RPUSH", b"k", VALUE]
    ),
    "stream": lambda n, size: [b"XADD", b"k", b"MAXLEN", b"~", b"%d" % size, b"*", b"f", VALUE],
    "hash": lambda n, size: [b"HSET", b"k", b"%d" % (n * 7_919 % size), VALUE],
}


def pipelines(write: Write, size: int, start: int, count: int) -> list[bytes]:
    """Return the requests of `count` writes."""
    return [
        b"".join([encode_command(write(n, size)) for n in range(at, at + PIPELINE)])
        for at in range(start, start + count, PIPELINE)
    ]


def longest_pause(server: Server, client: Client, requests: Iterable[bytes]) -> float:
    """Send the requests, each with a PING of another client; return the longest pause."""
    longest = 0.0
    with Client(server.port, START_SECONDS) as other:
        for request in requests:
            client.send_bytes(request + b"ECHO end\r\n")
            other.send(b"PING")
            began = now = cpu_seconds(server.process.pid)
            while not select.select([other.socket], [], [], 0.0005)[0]:
                longest, now = max(longest, now - began), cpu_seconds(server.process.pid)
            other.reply()
            replies = b""
            while not replies.endswith(b"end\r\n"):  # parsing would take most of the time
                received = client.socket.recv(1 << 20)
                if not received or (received.startswith(b"-") and not replies):
                    raise RuntimeError(f"the writes failed: {received[:200]!r}")
                replies += received
    return longest


def written_bytes(server: Server) -> int:
    """Return what the server and its finished children have written to the disk."""
    words = Path(f"/proc/{server.process.pid}/io").read_text().split()
    return int(words[words.index("write_bytes:") + 1])


def measure(build: Build, fill: list[bytes], writes: list[bytes]) -> str:
    """Return the figures of one build."""
    with (
        tempfile.TemporaryDirectory() as scratch,
        running(build, Path(scratch), "everysec") as server,
        Client(server.port, START_SECONDS) as client,
    ):
        for at in range(0, len(fill), 50):
            call_unparsed(client, b"".join(fill[at : at + 50]))
        client.call(b"SAVE")
        time.sleep(1.5)  # the garbage collector visits the new objects once
        cpu, disk = server.cpu_seconds(), written_bytes(server)
        pause = longest_pause(server, client, writes)
        while client.info("rdb_bgsave_in_progress") != "0":
            time.sleep(0.1)
        cpu, disk = server.cpu_seconds() - cpu, written_bytes(server) - disk
        return f"{cpu:8.2f} {disk / 1e6:10.1f} {pause * 1e3:10.1f}"


def main(
    respkv: str, baseline: str, elements: str = "1000000", mib: str = "32", only: str = ""
) -> None:
    """Print a line for each type and build."""
    size = int(elements)
    print("type    build        CPU s    disk MB   pause ms")
    for name in [only] if only else WRITES:
        write = WRITES[name]
        fill = pipelines(write, size, 0, size)
        writes = pipelines(write, size, size, (int(mib) << 20) * PIPELINE // len(fill[-1]))
        writes.insert(len(writes) // 2, encode_command([b"BGSAVE"]))
        for build, program in (("respkv", respkv), (BASELINE, baseline)):
            print(f"{name:7} {build:9} {measure(Build(build, program, False), fill, writes)}")


if __name__ == "__main__":
    main(*sys.argv[1:])
