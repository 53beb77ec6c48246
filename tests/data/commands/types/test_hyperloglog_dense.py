"""Operations on packed registers give the same results as on single ones."""

from random import Random

from respkv.data.commands.hyperloglog.dense import (
    dense_bytes,
    dense_frequencies,
    dense_maxima,
    dense_registers,
)
from respkv.data.commands.hyperloglog.encoding import EMPTY, to_dense
from respkv.data.commands.hyperloglog.sparse import HEADER_BYTES, REGISTERS


def packed(registers: bytes) -> int:
    return dense_registers(to_dense(EMPTY, registers))


def test_maxima_of_every_pair_of_values() -> None:
    one = bytes([index % 64 for index in range(REGISTERS)])
    other = bytes([index // 64 % 64 for index in range(REGISTERS)])
    expected = to_dense(EMPTY, bytes(map(max, one, other)))[HEADER_BYTES:]
    assert dense_bytes(dense_maxima(packed(one), packed(other))) == expected


def test_frequencies_of_any_values() -> None:
    for values in (range(64), [0], [63], [2, 3, 17]):
        registers = bytes(Random(1).choices(values, k=REGISTERS))
        assert dense_frequencies(packed(registers)) == [registers.count(n) for n in range(64)]
