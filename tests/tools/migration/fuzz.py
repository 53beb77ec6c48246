"""Feeds the file readers mutations of real files. They must read or refuse each, in bounded memory.

python -m tests fuzz-import --cases 1000000
"""

import argparse
import io
import resource
import tempfile
import time
from collections import Counter
from pathlib import Path
from random import Random

from respkv.tools.migration.errors import MigrationError
from respkv.tools.migration.files.aof import read_commands
from respkv.tools.migration.files.rdb import RdbFile
from respkv.tools.migration.inventory import Inventory
from respkv.tools.migration.target.deployment import Request
from tests.harness.reference_programs import unpack_reference
from tests.tools.migration.data import fill
from tests.tools.migration.sources import KINDS, REDIS_8, Source

MEMORY_BYTES_MAX = 512 << 20  # of address space
CPU_SECONDS_MAX = 1.0  # of one case
_LENGTHS = (b"\x80\x7f\xff\xff\xff", b"\x81" + b"\xff" * 8, b"\x7f\xff", b"\xc3", b"\0", b"9" * 10)
_COMMANDS = b"#TS:1\r\n*1\r\n$5\r\nMULTI\r\n*2\r\n$4\r\nINCR\r\n$1\r\na\r\n*1\r\n$4\r\nEXEC\r\n"


def samples_of(source: Source) -> list[bytes]:
    """Return a server's file, and one for each of its values; none has a checksum."""
    fill(source.data, source.kind)
    if source.kind == REDIS_8:
        source.data.run("VADD vectors VALUES 2 1 0 a", "ARSET array 0 a 1 1.5")
    whole = source.saved().read_bytes()[:-8] + bytes(8)
    payloads = source.data.run(*[("DUMP", key) for _, key in sorted(source.data.all_keys())])
    files = [whole[:9] + each[:1] + b"\1k" + each[1:-10] + whole[-9:] for each in payloads]
    return [whole, *files, files[0] + _COMMANDS]


def mutated(samples: list[bytes], rng: Random) -> bytes:
    """Return a sample with up to three changes."""
    data = bytearray(rng.choice(samples))
    for _ in range(rng.randint(1, 3)):
        at = rng.randrange(8, max(9, len(data) - 8))
        other = rng.choice(samples)[rng.randrange(30) :][:40]
        new = rng.choice(
            (rng.randbytes(1), bytes([rng.randrange(30)]), rng.choice(_LENGTHS), other)
        )
        data[at : at + rng.choice((0, 1, 1, 1, 1, len(new), len(new), 4, len(data)))] = new
    return bytes(data)


def outcome_of(data: bytes) -> str:
    """Read a file as the check of an import does."""
    file, inventory = io.BytesIO(data), Inventory(Request("fuzz"))
    try:
        rdb = RdbFile(file, "fuzz", inventory.unsupported)
        inventory.add(rdb.records(int))
        list(read_commands(file, "fuzz", rdb.end, len(data), int))
    except MigrationError:
        return "refused"
    return "read"


def search(samples: list[bytes], seed: int, cases: int) -> Counter[str]:
    """Return how many cases were read and refused."""
    assert set(map(outcome_of, samples)) == {"read"}
    rng, outcomes = Random(seed), Counter()
    for _ in range(cases):
        data, began = mutated(samples, rng), time.thread_time()
        try:
            outcomes[outcome_of(data)] += 1
            assert time.thread_time() - began < CPU_SECONDS_MAX
        except Exception as error:
            error.add_note(f"the file: {data!r}")
            raise
    return outcomes


def main() -> None:
    """Search under a memory limit."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cases", type=int, default=100_000)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    unpack_reference()
    samples = []
    for kind in KINDS:
        with tempfile.TemporaryDirectory() as home, Source(kind, Path(home, kind)) as source:
            samples += samples_of(source)
    resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    print(dict(search(samples, options.seed, options.cases)))
