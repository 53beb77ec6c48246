"""The part of the comparison that CI runs through a replicated group.

`python -m pytest tests/data/commands --replicated` runs these tests in full, and every other test of
`tests/data/commands` that uses a server.
"""

import re
from collections.abc import Iterator
from contextlib import ExitStack, closing
from operator import attrgetter
from pathlib import Path
from typing import Any

import pytest

from respkv.base.clock import SeededRng
from respkv.data.commands.table import TABLE
from tests.data.commands.comparison import is_among
from tests.data.commands.generated_calls import COMMANDS as GENERATED
from tests.data.commands.generated_calls import CallGenerator
from tests.data.commands.recorded import COMMANDS, SESSIONS, Case
from tests.data.commands.reference import REDIS_8, VALKEY, Argv, Reference, Server
from tests.data.commands.replicated.differences import ADJUSTED, LEFT_OUT, ON_ONE_NODE
from tests.data.commands.replicated.group import Group
from tests.data.commands.test_every_command import is_comparable, redis_reply, reference_digest
from tests.server.node.pubsub.test_keyspace_notifications import events
from tests.server.node.sessions import SCRIPTS, play

pytestmark = pytest.mark.reference  # all in one tier, so that the nodes start once

KEY = attrgetter("key")
MANUAL = Path(__file__).parents[4] / "docs" / "differences.md"


def sample(items: list[Any], step: int) -> list[object]:
    """Return parameters of which only one in `step` runs without `--replicated`."""
    return [
        pytest.param(item, marks=pytest.mark.in_full if number % step else ())
        for number, item in enumerate(items)
    ]


class BehindScript(Server):
    """Sends a script ahead of each command, so that the leader computes the replies to writes."""

    def __init__(self, group: Group) -> None:
        self._connections = {resp: group.connect(resp) for resp in (2, 3)}

    def call(self, argv: Argv, resp: int = 2) -> bytes:
        return self._connections[resp].pipeline([b"EVAL", b"return 0", b"0"], argv)[1]


@pytest.fixture(scope="module")
def own_references(
    tmp_path_factory: pytest.TempPathFactory, redis_programs: None
) -> Iterator[list[Reference]]:
    """Both reference servers, whose users and options no other test sees."""
    with ExitStack() as stack:
        references = [
            stack.enter_context(closing(Reference(tmp_path_factory.mktemp(kind), kind=kind)))
            for kind in (VALKEY, REDIS_8)
        ]
        for reference in 20 * references:  # so that client ids differ from other numbers in replies
            reference.connect().close()
        yield references


@pytest.mark.parametrize("case", sample(SESSIONS, 2), ids=KEY)
def test_sessions(case: Case, group: Group) -> None:
    assert case.differences(group) == []


@pytest.mark.parametrize("script", SCRIPTS, ids=lambda script: script.split("\n")[0].strip("# "))
@pytest.mark.parametrize("resp", [pytest.param(2, marks=pytest.mark.in_full), 3])
def test_client_and_acl_commands(
    script: str, resp: int, own_references: list[Reference], group: Group
) -> None:
    played = [play(each.connect, script, resp) for each in (group, *own_references)]
    rows = zip(*played, strict=True)
    assert [(ours, theirs) for ours, *theirs in rows if ours not in theirs] == []


@pytest.mark.in_full
def test_keyspace_notifications(reference: Reference, group: Group) -> None:
    assert events(group.connect, "KEAn") == events(reference.connect, "KEAn")


@pytest.mark.parametrize("case", sample(COMMANDS, 15), ids=KEY)
def test_commands_behind_a_script(case: Case, group: Group) -> None:
    with closing(BehindScript(group)) as server:
        assert case.differences(server) == []


@pytest.mark.parametrize("number", sample(list(range(0, len(GENERATED), 4)), 10))
def test_generated_calls(number: int, reference: Reference, group: Group) -> None:
    generator, resp = CallGenerator(SeededRng(number)), 2 + number // 4 % 2
    calls = [generator.generate(each) for each in GENERATED[number : number + 4] * 12]
    remaining = [
        argv for argv in reversed(calls) if is_comparable(argv) and b"ENCODING" not in argv
    ]
    setup = generator.setup()
    while remaining:  # after a call in which the references differ, the rest starts afresh
        for server in (group, reference):
            server.clear()
            for argv in setup:
                server.call(argv)
        agreeing = reference.servers
        while remaining and agreeing == reference.servers:
            argv = remaining.pop()
            replies = {
                each: redis_reply(each, argv, resp, TABLE.get(argv[0]))
                for each in (group, *agreeing)
            }
            agreeing = [
                each for each in agreeing if is_among(argv, replies[group], [replies[each]], resp)
            ]
            assert agreeing, (argv, *replies.values())
        states = [(reference_digest(each), each.call([b"DBSIZE"])) for each in agreeing]
        sizes = group.call_each([b"DBSIZE"])  # unlike the digest, it awaits the last write
        digests = group.call_each([b"DEBUG", b"DIGEST"])
        assert list(zip(digests, sizes, strict=True)) in [[state] * 3 for state in states]


def test_the_manual_lists_every_accepted_difference() -> None:
    section = MANUAL.read_text().partition("## Replicated mode")[2].partition("\n## ")[0]
    listed = " ".join(re.findall(r"^- \*\*([^*]+)\*\*", section, re.MULTILINE))
    accepted = {*ADJUSTED, *ON_ONE_NODE.values(), *LEFT_OUT.values()}
    assert {row for row in accepted if not re.search(rf"\b{row}\b", listed)} == set()
