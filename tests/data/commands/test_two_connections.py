"""Random interleavings of two connections with MULTI and WATCH, compared with redis-server.

To run more examples: `RESPKV_EXAMPLES=5000 pytest tests/data/commands/test_two_connections.py`.
"""

import contextlib

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, rule, run_state_machine_as_test

from tests.data.commands.comparison import EXAMPLES
from tests.data.commands.reference import Argv, Reference, Served
from tests.data.commands.test_random_commands import commands, keys
from tests.harness.client import BytesClient

# These replies depend on timing; PEXPIRETIME covers the same state.
TIMED = (b"TTL", b"PTTL")

names = st.sampled_from(["a", "b"])
calls = commands.filter(lambda argv: argv[0] not in TIMED)
refused = st.sampled_from(
    [
        [b"GET"],
        [b"NOSUCH", b"x"],
        [b"MULTI"],
        [b"WATCH", b"a"],
        [b"DISCARD", b"x"],
        [b"OBJECT", b"X"],
    ]
)


class TwoConnections(RuleBasedStateMachine):
    """Each rule sends one command on one of two connections to both servers."""

    def __init__(self, reference: Reference, served: Served) -> None:
        super().__init__()
        reference.clear()
        served.clear()
        self._open = contextlib.ExitStack()
        self._pairs: dict[str, list[BytesClient]] = {}
        for name, resp in (("a", 2), ("b", 3)):
            self._pairs[name] = [server.connect(resp) for server in (*reference.servers, served)]
            for connection in self._pairs[name]:
                self._open.callback(connection.close)

    def _send(self, name: str, argv: Argv) -> None:
        *expected, reply = [connection.call(argv) for connection in self._pairs[name]]
        assert reply in expected, argv

    @rule(name=names, argv=calls)
    def command(self, name: str, argv: Argv) -> None:
        self._send(name, argv)

    @rule(name=names)
    def multi(self, name: str) -> None:
        self._send(name, [b"MULTI"])

    @rule(name=names, how=st.sampled_from([b"EXEC", b"EXEC", b"EXEC", b"DISCARD", b"RESET"]))
    def end(self, name: str, how: bytes) -> None:
        self._send(name, [how])
        if how == b"RESET" and name == "b":
            self._send(name, [b"HELLO", b"3", b"SETNAME", b"not valid"])

    @rule(name=names, watched=st.lists(keys, min_size=1, max_size=2))
    def watch(self, name: str, watched: list[bytes]) -> None:
        self._send(name, [b"WATCH", *watched])

    @rule(name=names)
    def unwatch(self, name: str) -> None:
        self._send(name, [b"UNWATCH"])

    @rule(name=names, argv=refused)
    def refused_command(self, name: str, argv: Argv) -> None:
        self._send(name, argv)

    def teardown(self) -> None:
        self._open.close()


def test_replies_on_two_connections_match_redis(reference: Reference, served: Served) -> None:
    run_state_machine_as_test(
        lambda: TwoConnections(reference, served),
        settings=settings(max_examples=EXAMPLES, stateful_step_count=40, deadline=None),
    )
