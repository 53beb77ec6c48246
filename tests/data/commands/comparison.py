"""Differential testing: runs commands on the references and on respkv, and compares the replies.

A case is a few lines of commands in shell quoting. Replies are compared byte for byte, after
sorting where Redis does not specify the order. Documentation is compared by structure, not by
wording.
"""

import os
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from tests.data.commands.prose import without_prose
from tests.data.commands.reference import BOTH, Argv, Ours, Reference, Served, split
from tests.data.commands.sessions import differences

EXAMPLES: Final = int(os.environ.get("RESPKV_EXAMPLES", "40"))
shared: Final = settings(
    max_examples=EXAMPLES,
    deadline=None,
    suppress_health_check=[HealthCheck.function_scoped_fixture],
)

# Commands whose reply order is unspecified, with the number of adjacent items that form one element
# in RESP2 and in RESP3 (whose maps are already parsed into pairs).
UNORDERED: Final = {
    b"HGETALL": (2, 1),
    b"HKEYS": (1, 1),
    b"HVALS": (1, 1),
    b"HSCAN": (2, 2),
    b"KEYS": (1, 1),
    b"SCAN": (1, 1),
    b"SMEMBERS": (1, 1),
    b"SINTER": (1, 1),
    b"SUNION": (1, 1),
    b"SDIFF": (1, 1),
    b"SPOP": (1, 1),
    b"SRANDMEMBER": (1, 1),
    b"SSCAN": (1, 1),
    b"ZSCAN": (2, 2),
}
SCANS: Final = frozenset((b"HSCAN", b"SCAN", b"SSCAN", b"ZSCAN"))  # [cursor, elements]
MODES: Final = ("handlers 2", "handlers 3", "server 2", "server 3", "transaction 2")

# A set, map or push is a tuple of its type byte and its items
Parsed = bytes | list["Parsed"] | tuple[bytes, list["Parsed"]]


@dataclass(frozen=True)
class Compared:
    """The cases of one test, by name, and the reference server whose replies they expect."""

    cases: dict[str, str]
    kind: str = BOTH
    are_sessions: bool = False


def replies_test(cases: dict[str, str], kind: str = BOTH) -> Callable[..., None]:
    """Return a test that compares each case's replies with a reference server's, in every mode."""

    @pytest.mark.reference
    @pytest.mark.parametrize("mode", MODES)
    @pytest.mark.parametrize("name", cases)
    def test(
        name: str, mode: str, handlers: Ours, served: Served, request: pytest.FixtureRequest
    ) -> None:
        run(cases[name], mode, request.getfixturevalue(kind), handlers, served)

    test.compared = Compared(cases, kind)
    return test


def sessions_test(scripts: dict[str, str], kind: str) -> Callable[..., None]:
    """Return a test that plays scripts of `tests.data.commands.sessions` on a reference server too."""

    @pytest.mark.reference
    @pytest.mark.parametrize("resp", [2, 3])
    @pytest.mark.parametrize("name", scripts)
    def test(name: str, resp: int, served: Served, request: pytest.FixtureRequest) -> None:
        assert differences(scripts[name], resp, request.getfixturevalue(kind), served) == []

    test.compared = Compared(scripts, kind, are_sessions=True)
    return test


def sequences_test(
    sequences: st.SearchStrategy[list[Argv]], kind: str = BOTH
) -> Callable[..., None]:
    """Return a test that compares the replies to Hypothesis sequences with a reference server's."""

    @pytest.mark.reference
    @pytest.mark.parametrize("through", ["handlers", "server"])
    @shared
    @given(sequences, st.sampled_from([2, 3]))
    def test(
        request: pytest.FixtureRequest,
        served: Served,
        through: str,
        sequence: list[Argv],
        resp: int,
    ) -> None:
        reference = request.getfixturevalue(kind)
        reference.clear()
        served.clear()
        check(sequence, resp, reference, Ours() if through == "handlers" else served)

    return test


def run(lines: str, mode: str, reference: Reference, handlers: Ours, served: Served) -> None:
    """Run the lines on both servers in one of `MODES`, and fail with every reply that differs."""
    way, _, resp = mode.partition(" ")
    sequence = [split(line) for line in lines.strip().splitlines()]
    if way == "transaction":
        _run_in_transaction(sequence, reference, served)
    else:
        check(sequence, int(resp), reference, handlers if way == "handlers" else served)


def check(sequence: list[Argv], resp: int, reference: Reference, ours: Ours | Served) -> None:
    """Run the commands one by one on both servers, and fail with every reply that differs."""
    different = []
    for argv in sequence:
        expected, reply = reference.replies(argv, resp), ours.call(argv, resp)
        if not is_among(argv, reply, expected, resp):
            different.append((argv, expected, reply))
    assert different == []
    if isinstance(ours, Ours):
        ours.check_replicas()


def is_among(argv: Argv, reply: bytes, expected: list[bytes], resp: int) -> bool:
    """Return whether a reply is equivalent to that of a reference server."""
    return reply in expected or comparable(argv, reply, resp) in [
        comparable(argv, each, resp) for each in expected
    ]


def _run_in_transaction(sequence: list[Argv], reference: Reference, served: Served) -> None:
    replies = []
    for server in (served, *reference.servers):
        server.call([b"MULTI"])
        for argv in sequence:
            server.call(argv)  # a command refused here aborts the transaction on both servers
        replies.append(server.call([b"EXEC"]))
    reply, *expected = (parse(without_prose(reply)) for reply in replies)
    if not isinstance(reply, list):
        assert reply in expected
        return
    executed = [each for each in expected if isinstance(each, list)]
    for argv, one, *others in zip(sequence, reply, *executed, strict=True):
        assert sort_elements(argv, one, 2) in [sort_elements(argv, each, 2) for each in others], (
            argv
        )


def comparable(argv: Argv, reply: bytes, resp: int) -> Parsed:
    """Normalize a reply, so that equivalent replies compare equal."""
    if argv[:2] == [b"FUNCTION", b"RESTORE"]:  # Redis names any one of several duplicates
        reply = re.sub(rb"^(-ERR (?:Library|Function)) \w+ already", rb"\1 already", reply)
    return sort_elements(argv, parse(without_prose(reply)), resp)


def sort_elements(argv: Argv, reply: Parsed, resp: int) -> Parsed:
    """Sort the unordered elements of the reply to `argv`; a scan's cursor stays in front."""
    if argv == [b"FUNCTION", b"DUMP"] and reply[:1] == b"$":  # each server has its RDB version
        return reply[:-10]
    name = argv[0].upper()
    if name not in UNORDERED:
        return reply
    width = UNORDERED[name][resp - 2]
    if name in SCANS and isinstance(reply, list):
        only_names = {b"NOVALUES", b"NOSCORES"}.intersection(map(bytes.upper, argv[3:]))
        return [reply[0], _sorted(reply[1], 1 if only_names else width)]
    return _sorted(reply, width)


def _sorted(reply: Parsed, width: int) -> Parsed:
    if isinstance(reply, tuple):
        return (reply[0], _sorted_list(reply[1], width))
    return _sorted_list(reply, width) if isinstance(reply, list) else reply


def _sorted_list(items: list[Parsed], width: int) -> list[Parsed]:
    groups = [items[start : start + width] for start in range(0, len(items), width)]
    return [item for group in sorted(groups, key=repr) for item in group]


def parse(reply: bytes) -> Parsed:
    """Parse a reply into nested lists; each map entry becomes a two-element list."""
    parsed, end = _parse(reply, 0)
    assert end == len(reply), f"{reply!r} is more than one reply"
    return parsed


def _parse(data: bytes, at: int) -> tuple[Parsed, int]:
    """Return the reply at offset `at`, and the offset of the next reply."""
    end = data.index(b"\r\n", at)
    kind, line = data[at : at + 1], data[at:end]
    at = end + 2
    if kind in b"$=" and line[1:2] != b"-":
        size = int(line[1:])
        return kind + data[at : at + size], at + size + 2
    if kind not in b"*~>%" or line[1:2] == b"-":
        return line, at
    items: list[Parsed] = []
    for _ in range(int(line[1:])):
        item, at = _parse(data, at)
        if kind == b"%":
            value, at = _parse(data, at)
            item = [item, value]
        items.append(item)
    return items if kind == b"*" else (kind, items), at


def call(name: str, *arguments: st.SearchStrategy[bytes]) -> st.SearchStrategy[Argv]:
    """Return a Hypothesis strategy for calls of a command."""
    return st.tuples(st.just(name.encode()), *arguments).map(list)


def call_with(
    name: str, *arguments: st.SearchStrategy[bytes], rest: st.SearchStrategy[list[bytes]]
) -> st.SearchStrategy[Argv]:
    """Return a strategy for calls of a command that ends with a variable list of arguments."""
    return st.tuples(call(name, *arguments), rest).map(lambda parts: parts[0] + parts[1])
