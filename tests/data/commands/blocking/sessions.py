"""Plays sessions in which connections block."""

from tests.data.commands.reference import Reference, Served, split
from tests.harness.wait import wait_until


def play(script: str, resp: int, server: Reference | Served) -> list[tuple[str, bytes]]:
    """Run a script and return each line that has a reply, paired with that reply."""
    lines = [line.strip() for line in script.strip().splitlines()]
    connections = {name: server.connect(resp) for name in "abcd"}
    ids = {name: int(each.call([b"CLIENT", b"ID"])[1:]) for name, each in connections.items()}
    seen = []
    try:
        for number, line in enumerate(lines):
            connection = connections[line[0]]
            if line[1:] == "?":
                seen.append((line, connection.reply()))
            elif line[1:] == "!":
                connection.close()
                wait_until_blocked(server, blocked_before(lines, number + 1))
            else:
                argv = split(line[3:])
                argv = [b"%d" % ids["a"] if word == b"#a" else word for word in argv]
                connection.send(argv)
                if line[1] != "+" and not is_answered_later(lines, number):
                    seen.append((line, connection.reply()))
                else:
                    wait_until_blocked(server, blocked_before(lines, number + 1))
    finally:
        for connection in connections.values():
            connection.close()
        wait_until_blocked(server, 0)
    return seen


def is_answered_later(lines: list[str], number: int) -> bool:
    """Return whether the connection's next line reads this line's reply, or disconnects."""
    later = [line for line in lines[number + 1 :] if line[0] == lines[number][0]]
    return bool(later) and later[0][1] in "?!+" and lines[number][1] != "+"


def blocked_before(lines: list[str], number: int) -> int:
    """Return how many connections are blocked before line `number`."""
    waiting = set()
    for at, line in enumerate(lines[:number]):
        if line[1] in "?!":
            waiting.discard(line[0])
        elif line[1] == ":" and is_answered_later(lines, at):
            waiting.add(line[0])
    return len(waiting)


def wait_until_blocked(server: Reference | Served, count: int) -> None:
    """Wait until `count` clients are blocked."""
    needle = b"blocked_clients:%d\r\n" % count
    wait_until(lambda: needle in server.call([b"INFO", b"clients"]))
