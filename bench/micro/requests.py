"""Cost of parsing pipelined commands in the interpreted build: line splitting versus hiredis.

python bench/micro/requests.py    # CPU time; the parsers alternate, the ratio is the median
"""

import time
from collections.abc import Callable
from statistics import median

from respkv.wire.hiredis_fast_path import parse_with_hiredis
from respkv.wire.run import Run, encode_command
from respkv.wire.split import parse_by_splitting

CHUNKS = 500
TURNS = 41


def nanoseconds(
    parse: Callable[[bytes, list[Run]], object], chunks: list[bytes], depth: int
) -> float:
    """Return the CPU time per command in ns, for chunks of `depth` commands."""
    rounds = max(1, 32 // depth)
    started = time.process_time()
    for _ in range(rounds):
        for chunk in chunks:
            parse(chunk, [])
    return (time.process_time() - started) / (rounds * len(chunks) * depth) * 1e9


def main() -> None:
    """Print a line for each pipeline depth."""
    for depth in (1, 4, 8, 16, 100):
        keys = [b"key:%012d" % number for number in range(CHUNKS * depth)]
        gets = [encode_command([b"GET", key]) for key in keys]
        chunks = [b"".join(gets[at : at + depth]) for at in range(0, len(gets), depth)]
        split, with_hiredis = [], []
        for _ in range(TURNS):
            split.append(nanoseconds(parse_by_splitting, chunks, depth))
            with_hiredis.append(nanoseconds(parse_with_hiredis, chunks, depth))
        ratio = median([after / before for before, after in zip(split, with_hiredis, strict=True)])
        print(
            f"GET at -P {depth:3}: split {min(split):5.0f} ns, hiredis {min(with_hiredis):5.0f} ns, "
            f"ratio {ratio:.2f}"
        )


if __name__ == "__main__":
    main()
