"""Request parsing: encoded commands parse back in any chunking, and no byte is read twice."""

import sys
import tracemalloc
from types import FrameType
from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from respkv.data.wire import request, scan, split
from respkv.data.wire.request import RequestParser
from respkv.data.wire.run import Run, encode_command
from respkv.data.wire.scan import parse_by_scanning
from respkv.data.wire.split import parse_by_splitting
from tests.data.wire.streams import Parsed, commands, cut, cuts, encode_pipeline, pipelines


@pytest.mark.slow
@given(pipelines, cuts)
def test_encoded_commands_parse_back_in_any_chunking(
    pipeline: list[Any], places: list[int]
) -> None:
    parsed = Parsed(cut(encode_pipeline(pipeline), places))
    assert parsed.commands == pipeline
    assert parsed.raw == encode_pipeline(pipeline)
    assert parsed.error is None
    assert parsed.parser.buffered_bytes == 0


@pytest.mark.slow
@given(pipelines, st.integers(0, 1 << 16))
def test_only_commands_before_a_protocol_error_are_returned(
    pipeline: list[Any], place: int
) -> None:
    parser = RequestParser()
    parsed = Parsed([encode_pipeline(pipeline) + b"*1\r\n:1\r\n"], parser)
    assert parsed.commands == pipeline
    assert parser.error is not None
    assert parser.error.text == b"ERR Protocol error: expected '$', got ':'"
    assert parser.feed(encode_pipeline(pipeline)) == []
    assert parser.buffered_bytes == 0


@given(st.lists(st.sampled_from([
    b"*", b"$", b"\r\n", b"\r", b"\n", b"0", b"1", b"2", b"3", b"-1", b"03", b"a", b"PING", b":",
    b"$1\r\na\r\n", b"*1\r\n", b"*2\r\n$1\r\na\r\n", b"*1\r\n$4\r\nPINGxx", b"$0\r\n\r\n",
]), max_size=12).map(b"".join))  # fmt: skip
@example(b"*1\r\n$1\r\na\r\n*01\r\n$1\r\na\r\n")
@example(b"*1\r\n$01\r\na\r\n")
@example(b"*1\r\n$\r\na\r\n")
@example(b"*\r\n$1\r\na\r\n")
@example(b"*1\r$1\r\na\r\n")
def test_fast_paths_of_both_builds_accept_only_what_the_slow_path_accepts(data: bytes) -> None:
    """The compiled build scans and the interpreted build splits; single bytes use neither path."""
    slow_path = Parsed([data[at : at + 1] for at in range(len(data))])
    assert Parsed([data]).outcome() == slow_path.outcome()
    for take in (parse_by_scanning, parse_by_splitting):
        runs: list[Run] = []
        taken = take(data, runs)
        assert b"".join(raw for _, raw in runs) == data[:taken]
        found = [argv for argvs, _ in runs for argv in argvs]
        assert found == slow_path.commands[: len(found)]


@given(st.lists(st.binary(max_size=30), min_size=1, max_size=40), cuts)
def test_pipelines_of_gets_parse_back(keys: list[bytes], places: list[int]) -> None:
    pipeline = [[b"GET", key] for key in keys]
    parsed = Parsed(cut(encode_pipeline(pipeline), places))
    assert parsed.outcome() == (pipeline, encode_pipeline(pipeline), None, 0)


@pytest.mark.parametrize("name", [b"", b"GET", b"PEXPIREAT", b"RESPKV.LONGER.THAN.THREE.WORDS"])
def test_scanning_notices_any_change_in_a_repeated_command(name: bytes) -> None:
    first = encode_command([name, b"key"])
    changed = [first[:at] + b"1" + first[at + 1 :] for at in range(len(first))]
    for second in [first, encode_command([b"A"]), *changed]:
        data, runs, alone = first + first + second, list[Run](), list[Run]()
        assert parse_by_scanning(data, runs) == 2 * len(first) + parse_by_scanning(second, alone)
        expected = [[name, b"key"]] * 2 + [argv for argvs, _ in alone for argv in argvs]
        assert [argv for argvs, _ in runs for argv in argvs] == expected


@given(commands, st.integers(0, 1 << 16))
def test_scanning_stops_before_an_incomplete_command(argv: list[bytes], place: int) -> None:
    data = encode_command(argv)
    runs: list[Run] = []
    assert parse_by_scanning(data + data[: place % len(data)], runs) == len(data)
    assert runs == [([argv], data)]


def test_scanning_gives_up_on_a_length_that_starts_with_no_digit() -> None:
    for data in (b"*1\r\n$:\r\n0123456789\r\n", b"*:\r\n" + b"$1\r\nx\r\n" * 10):  # ":" follows "9"
        assert parse_by_scanning(data, []) == 0


def test_a_malformed_length_that_an_older_version_logged_still_parses() -> None:
    payload = b"*2\r\n$4\r\nINCR\r\n$:\r\n0123456789\r\n"
    parser = RequestParser()
    assert parser.feed_logged(payload) == [([[b"INCR", b"0123456789"]], payload)]
    assert parser.error is None
    parser.feed_logged(payload + b"*1\r\n$?")
    assert parser.error is not None


@pytest.mark.parametrize("size", [0, 5, 2_000, 600_000])
@pytest.mark.parametrize("before", [0, 100])
@pytest.mark.parametrize("end", [b"xx\r\n", b"x\r\n", b"\rx", b"\n\n"])
def test_only_a_logged_argument_may_lack_its_crlf(size, before, end):
    argv = [b"DEL", *[b"key"] * before, b"v" * size]
    data = encode_command([b"PING"]) + encode_command(argv)[:-2] + end
    for step in (len(data), len(data) - 1, len(data) - 3, 1 + size // 7):
        parsed = Parsed([data[at : at + step] for at in range(0, len(data), step)])
        assert (parsed.commands, parsed.error) == ([[b"PING"]], request.INVALID_CRLF)
    assert [argvs for argvs, _ in RequestParser().feed_logged(data)] == [[[b"PING"]], [argv]]


def test_scanning_gives_up_on_numbers_that_no_chunk_can_hold() -> None:
    for data in (
        b"*%d\r\n" % scan.LENGTH_MAX,
        b"*1\r\n$%d\r\n" % scan.LENGTH_MAX,
        b"*" + b"9" * 99,
    ):
        assert parse_by_scanning(data + b"x\r\n", []) == 0


@pytest.mark.parametrize("size", [1024, 1025, 16384, 100_000, 600_000])
def test_arguments_of_any_size_parse_back(size: int) -> None:
    pipeline = [[b"SET", b"key", b"v" * size], [b"SET", b"key", b"\r\n" * (size // 2)]]
    data = encode_pipeline(pipeline)
    assert Parsed([data]).commands == pipeline
    assert Parsed([data[:-5], data[-5:]]).commands == pipeline
    assert Parsed([data[at : at + 4096] for at in range(0, len(data), 4096)]).commands == pipeline


@pytest.mark.parametrize("arguments", [11, 64, 65, 5000])
def test_commands_of_many_arguments_parse_back(arguments: int) -> None:
    pipeline = [[b"DEL"] + [b"key:%d" % number for number in range(arguments)]] * 2
    data = encode_pipeline(pipeline)
    assert Parsed([data]).commands == pipeline
    assert Parsed([data[at : at + 999] for at in range(0, len(data), 999)]).commands == pipeline


@pytest.mark.slow
@given(
    st.lists(
        st.sampled_from([b"", b"a", b"\r\n", b"$1\r\na", b"$", b"x" * 50, b"\r"]), min_size=70
    ),
    st.lists(st.integers(1, 300), min_size=1),
)
def test_many_arguments_parse_back_however_they_are_cut(argv: list[bytes], cuts: list[int]) -> None:
    plain = [b"%d" % number for number in range(200)]
    commands = [plain, argv, plain + argv + plain]
    data = b"".join(map(encode_command, commands))
    chunks = []
    while data:
        step = cuts[len(chunks) % len(cuts)]
        chunks.append(data[:step])
        data = data[step:]
    assert Parsed(chunks).commands == commands


def test_a_wrong_length_among_many_arguments_breaks_the_stream() -> None:
    good = encode_command([b"x"] * 200)
    for wrong in (b"$01\r\nx", b"$ 1\r\nx", b"$x\r\nx", b"$-1\r\nx", b"1\r\nx"):
        parsed = Parsed(
            [good[: len(good) // 2], good[len(good) // 2 :].replace(b"$1\r\nx", wrong, 50)]
        )
        assert parsed.commands == []
        assert parsed.error is not None


def lines_executed(chunks: list[bytes]) -> int:
    """Return how many parser lines run for `chunks`, a machine-independent measure of work."""
    executed = 0

    def trace(frame: FrameType, event: str, _: object) -> Any:
        nonlocal executed
        if frame.f_code.co_filename not in (request.__file__, split.__file__):
            return None
        executed += event == "line"
        return trace

    parser = RequestParser()
    before = sys.gettrace()
    sys.settrace(trace)
    try:
        for chunk in chunks:
            parser.feed(chunk)
    finally:
        sys.settrace(before)
    assert parser.buffered_bytes == 0
    return executed


@pytest.mark.slow
def test_a_command_in_a_thousand_chunks_costs_no_more_than_in_one() -> None:
    """The parsed part of an incomplete command is not read again for the next chunk."""
    data = encode_command([b"DEL"] + [b"k%d" % number for number in range(100_000)])
    step = len(data) // 1000 + 1
    chunks = [data[at : at + step] for at in range(0, len(data), step)]
    assert lines_executed(chunks) < 1.1 * lines_executed([data]) + 100 * len(chunks)


def test_a_line_that_comes_byte_by_byte_is_searched_once() -> None:
    """The parser remembers how far it has searched for the end of a line."""
    chunks = [b"x"] * request.INLINE_BYTES_MAX
    parser = RequestParser()
    for chunk in chunks:
        parser.feed(chunk)
    assert parser._searched == parser.buffered_bytes == request.INLINE_BYTES_MAX
    assert Parsed([b"\n"], parser).commands == [[b"x" * request.INLINE_BYTES_MAX]]


@pytest.mark.parametrize("size", [(512 << 10) + 1, 5_000_000, 20_000_000])
@pytest.mark.parametrize("step", [65_521, 1 << 20, 9 << 20])
def test_long_arguments_are_parsed_from_chunks_of_any_size(size, step):
    value = (bytes(range(251)) * (size // 251 + 1))[:size]
    pipeline = [[b"PING"], [b"MSET", b"a", value, b"b", value[::-1]], [b"GET", b"a"]]
    data = encode_pipeline(pipeline)
    assert Parsed([data[at : at + step] for at in range(0, len(data), step)]).commands == pipeline


@pytest.mark.slow
def test_a_long_argument_in_tiny_chunks_is_counted_and_takes_little_more_than_its_size():
    command = [b"ECHO", b"ab" * 300_000]
    data, parser = encode_command(command), RequestParser()
    tracemalloc.start()
    try:
        for at in range(0, len(data) - 2, 2):
            assert parser.feed(data[at : at + 2]) == []
            assert parser.buffered_bytes == at + 2
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 4 * len(data)
    assert Parsed([data[at + 2 :]], parser).commands == [command]


def test_a_pipeline_cut_by_full_reads_stays_on_the_fast_path() -> None:
    """A chunk that begins with the tail of a command costs about as much as one that does not."""
    pipeline = [[b"SET", b"key:%04d" % number, b"v" * (number % 50)] for number in range(2000)]
    data = encode_pipeline(pipeline)
    step = 16384
    chunks = [data[at : at + step] for at in range(0, len(data), step)]
    assert Parsed(chunks).commands == pipeline
    assert lines_executed(chunks) <= 1.1 * lines_executed([data])  # 0 in the compiled build
