"""Random blocking and non-blocking calls on several connections, compared with redis-server.

After every step the test compares which connections were served, and their replies.
"""

from typing import Final

from hypothesis import given
from hypothesis import strategies as st

from tests.data.commands.comparison import call, call_with, shared
from tests.data.commands.reference import Argv, Reference, Served
from tests.harness.client import BytesClient
from tests.harness.wait import wait_until

KEYS: Final = [b"k1", b"k2", b"k3", b"k4"]
BLOCKING_CONNECTIONS: Final = 6  # connections that may block; one more never blocks
# Several commands are a MULTI/EXEC on the connection that never blocks
Step = tuple[int, list[Argv]]

keys = st.sampled_from(KEYS)
some_keys = st.lists(keys, min_size=1, max_size=3)
items = st.sampled_from([b"a", b"b", b"c", b"d"])
some_items = st.lists(items, min_size=1, max_size=4)
ends = st.sampled_from([b"LEFT", b"RIGHT"])
forever = st.just(b"0")
blocking_calls = st.one_of(
    *[
        call_with(name, rest=some_keys).map(lambda argv: [*argv, b"0"])
        for name in ("BLPOP", "BRPOP")
    ],
    call("BLMOVE", keys, keys, ends, ends, forever),
    call("BRPOPLPUSH", keys, keys, forever),
    call("BLMPOP", forever, st.just(b"2"), keys, keys, ends),
    call("BLMPOP", forever, st.just(b"1"), keys, ends, st.just(b"COUNT"), st.just(b"2")),
)
changes = st.one_of(
    *[call_with(name, keys, rest=some_items) for name in ("RPUSH", "LPUSH")],
    call("LMOVE", keys, keys, ends, ends),
    call("RENAME", keys, keys),
    call("COPY", keys, keys, st.just(b"REPLACE")),
    call("SET", keys, st.just(b"v")),
    call("DEL", keys),
    call("LPOP", keys),
    call("LTRIM", keys, st.just(b"1"), st.just(b"-1")),
)
steps = st.one_of(
    st.tuples(st.integers(0, BLOCKING_CONNECTIONS - 1), blocking_calls.map(lambda argv: [argv])),
    st.tuples(st.just(BLOCKING_CONNECTIONS), st.lists(changes, min_size=1, max_size=1)),
    st.tuples(
        st.just(BLOCKING_CONNECTIONS),
        st.lists(st.one_of(changes, blocking_calls), min_size=2, max_size=5),
    ),
)


@shared
@given(st.lists(steps, max_size=25))
def test_every_client_gets_the_replies_of_redis(
    reference: Reference, served: Served, sequence: list[Step]
) -> None:
    seen = [play(sequence, server) for server in (reference, served)]
    assert seen[0] == seen[1]


def play(sequence: list[Step], server: Reference | Served) -> list[list[tuple[int, bytes]]]:
    """Return the (connection, reply) pairs of each step, followed by the stored data."""
    server.clear()
    connections = [server.connect() for _ in range(BLOCKING_CONNECTIONS + 1)]
    outstanding: list[int] = []
    seen = []
    try:
        for number, commands in sequence:
            if number in outstanding:
                continue  # still blocked on both servers, as all replies so far were equal
            connection = connections[number]
            if len(commands) > 1:
                for argv in ([b"MULTI"], *commands):
                    connection.call(argv)
                commands = [[b"EXEC"]]
            connection.send(commands[0])
            outstanding.append(number)
            seen.append(settle(server, connections, outstanding))
        seen.append([(0, server.call([b"TYPE", key])) for key in KEYS])
        seen.append([(0, server.call([b"LRANGE", key, b"0", b"-1"])) for key in KEYS])
    finally:
        for connection in connections:
            connection.close()
        wait_until(lambda: not blocked(server))
    return seen


def settle(
    server: Reference | Served, connections: list[BytesClient], outstanding: list[int]
) -> list[tuple[int, bytes]]:
    """Read replies until all other connections are blocked; update `outstanding`."""
    replies = []

    def is_settled() -> bool:
        for number in list(outstanding):
            if connections[number].has_reply():
                replies.append((number, connections[number].reply()))
                outstanding.remove(number)
        return blocked(server) == len(outstanding)

    wait_until(is_settled)
    return sorted(replies)


def blocked(server: Reference | Served) -> int:
    """Return the number of blocked clients."""
    info = server.call([b"INFO", b"clients"])
    return int(info.partition(b"blocked_clients:")[2].partition(b"\r\n")[0])
