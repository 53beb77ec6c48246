"""Replies of redis-server to the command cases, recorded so that tests can run without it.

python -m tests.commands.recorded --write

The default tier compares respkv with the recording, and the `reference` tier compares the
recording with a real server.
"""

import argparse
import functools
import hashlib
import json
import tempfile
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from tests.commands.cases import command_cases, session_scripts
from tests.commands.comparison import comparable
from tests.commands.reference import Ours, Reference, Server, split
from tests.commands.sessions import replies
from tests.harness.reference_programs import unpack_reference

RECORDING = Path(__file__).with_name("recorded_replies.json")
WRITE = "python -m tests.commands.recorded --write"
REPLY_CHARACTERS_MAX = 200  # a longer reply is recorded as its digest


def _play_commands(lines: str, resp: int, server: Server | Ours) -> list[object]:
    sequence = map(split, lines.strip().splitlines())
    return [comparable(argv, server.call(argv, resp), resp) for argv in sequence]


def _play_session(lines: str, resp: int, server: Server) -> list[object]:
    return [reply for _, (reply,) in replies(lines, resp, server)]


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:16]


@dataclass(frozen=True)
class Case:
    """Lines to send to an empty server, in one version of the protocol."""

    name: str
    lines: str
    resp: int
    player: Callable[..., list[object]]

    @property
    def key(self) -> str:
        """The case's name in the recording, which changes when its lines change."""
        return f"{self.name}, RESP{self.resp}, {_digest(self.lines)[:6]}"

    def play(self, server: Server | Ours) -> list[str]:
        """Run the case and return its replies in recorded form."""
        texts = map(repr, self.player(self.lines, self.resp, server))
        return [text if len(text) <= REPLY_CHARACTERS_MAX else _digest(text) for text in texts]

    def differences(self, server: Server | Ours) -> list[tuple[str, str, str]]:
        """Return (line, recorded reply, actual reply) for each reply that differs."""
        assert self.key in recording(), f"this case is new or has changed: run `{WRITE}`"
        lines = [line.strip() for line in self.lines.strip().splitlines()]
        rows = zip(lines, recording()[self.key], self.play(server), strict=True)
        return [row for row in rows if row[1] != row[2]]


COMMANDS = [Case(*case, resp, _play_commands) for case in command_cases() for resp in (2, 3)]
SESSIONS = [Case(*script, resp, _play_session) for script in session_scripts() for resp in (2, 3)]


@functools.cache
def recording() -> dict[str, list[str]]:
    """Return the recorded replies of each case by its key."""
    return json.loads(RECORDING.read_text())


def main() -> None:
    """Record all cases again."""
    parser = argparse.ArgumentParser(prog="python -m tests.commands.recorded")
    parser.add_argument("--write", action="store_true", required=True)
    parser.parse_args()
    unpack_reference()
    rows = []
    with tempfile.TemporaryDirectory() as scratch, closing(Reference(Path(scratch))) as server:
        for case in COMMANDS + SESSIONS:
            server.clear()
            rows.append(f"{json.dumps(case.key)}: {json.dumps(case.play(server))}")
    RECORDING.write_text("{\n" + ",\n".join(rows) + "\n}\n")
    print(f"{len(rows)} cases recorded in {RECORDING.name}")


if __name__ == "__main__":
    main()
