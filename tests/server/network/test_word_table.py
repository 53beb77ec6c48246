"""The compression of peer frames restores any bytes, and refuses damaged input."""

import random

import pytest

from respkv.base.errors import FrameError
from respkv.server.network.peer.word_table import COMPRESSED_BODY_BYTES_MAX, WordTable

PIECES = [b"\r\n$", b"\r\n$", b"\r", b"\0", bytes(5), b"\xfd", b"\xfe", b"1", b"2", b"x" * 95]


def test_any_bodies_are_restored_while_words_replace_each_other() -> None:
    rng, sender, receiver = random.Random(1), WordTable(), WordTable()
    bodies = [b"".join(rng.choices(PIECES, k=count % 80)) for count in range(1_000)]
    for body in [*bodies, b"\xfe" * COMPRESSED_BODY_BYTES_MAX]:
        assert receiver.expand(sender.compress(body)) == body


def test_the_size_does_not_reveal_a_common_prefix() -> None:
    def size(guess: bytes) -> int:
        return len(WordTable().compress(b"\r\n$8\r\npassword\r\n$8\r\n" + guess))

    assert size(b"password") < size(b"passworx") == size(b"abcdefgh")


@pytest.mark.parametrize("data", [b"\0", b"\0\1", b"\4\0", b"\4\0\2a", b"\x08\2a"])
def test_truncated_input_and_unknown_words_are_refused(data: bytes) -> None:
    with pytest.raises(FrameError):
        WordTable().expand(data)
