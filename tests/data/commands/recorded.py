"""Replies of the reference servers to the command cases, recorded for tests that run without them.

python -m tests.data.commands.recorded --write [TEST_FILE ...]

The default tier compares respkv with the recording, and the `reference` tier compares the
recording with the real servers.
"""

import argparse
import functools
import hashlib
import json
import tempfile
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

from tests.data.commands.cases import declared
from tests.data.commands.comparison import comparable
from tests.data.commands.reference import (
    BOTH,
    REDIS_8,
    VALKEY,
    BothReferences,
    Ours,
    Reference,
    Server,
    split,
)
from tests.data.commands.sessions import replies
from tests.harness.reference_programs import unpack_reference

RECORDINGS = Path(__file__).with_name("recordings")  # one file for each test module
WRITE = "python -m tests.data.commands.recorded --write"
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
    module: str
    kind: str  # of the reference server

    @property
    def key(self) -> str:
        """The case's name in the recording, which changes when its lines change."""
        return f"{self.name}, RESP{self.resp}, {_digest(self.lines)[:6]}"

    def play(self, server: Server | Ours) -> list[str]:
        """Run the case and return its replies in recorded form."""
        texts = map(repr, self.player(self.lines, self.resp, server))
        return [text if len(text) <= REPLY_CHARACTERS_MAX else _digest(text) for text in texts]

    def record(self, reference: Server) -> list[str | list[str]]:
        """Return the references' reply to each line, or a list of both where they differ."""
        rows = zip(*map(self.play, reference.servers), strict=True)
        return [row[0] if len(set(row)) == 1 else list(row) for row in rows]

    def differences(self, server: Server | Ours) -> list[tuple[str, str | list[str], str]]:
        """Return (line, recorded replies, actual reply) for each reply that is not recorded."""
        recorded = recording(self.module)
        assert self.key in recorded, f"this case is new or has changed: run `{WRITE}`"
        lines = [line.strip() for line in self.lines.strip().splitlines()]
        return [
            (line, expected, reply)
            for line, expected, reply in zip(
                lines, recorded[self.key], self.play(server), strict=True
            )
            if reply not in (expected if isinstance(expected, list) else [expected])
        ]


CASES = [
    Case(*case, resp, _play_session if each.are_sessions else _play_commands, module, each.kind)
    for module, each in declared()
    for case in each.cases.items()
    for resp in (2, 3)
]
COMMANDS = [case for case in CASES if case.player is _play_commands]
SESSIONS = [case for case in CASES if case.player is _play_session]


def recording_path(module: str) -> Path:
    """Return the file that holds the replies to a test module's cases."""
    return RECORDINGS / f"{module.replace('test_', '').replace('.', '/')}.json"


@functools.cache
def recording(module: str) -> dict[str, list[str | list[str]]]:
    """Return the recorded replies to each case of a test module, by the case's key."""
    path = recording_path(module)
    return json.loads(path.read_text()) if path.exists() else {}


def main() -> None:
    """Record the cases again."""
    parser = argparse.ArgumentParser(prog="python -m tests.data.commands.recorded")
    parser.add_argument("--write", action="store_true", required=True)
    parser.add_argument("files", nargs="*", type=Path, help="the test files; by default, all")
    files = [path.resolve().relative_to(RECORDINGS.parent) for path in parser.parse_args().files]
    modules = {".".join(path.with_suffix("").parts) for path in files}
    cases = [case for case in CASES if not modules or case.module in modules]
    unpack_reference()
    rows: dict[Path, list[str]] = {}
    with ExitStack() as stack:
        servers = {}
        for kind in (VALKEY, REDIS_8):
            scratch = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            servers[kind] = stack.enter_context(closing(Reference(scratch, kind=kind)))
        servers[BOTH] = BothReferences(servers[VALKEY], servers[REDIS_8])
        for case in cases:
            servers[case.kind].clear()
            row = f"{json.dumps(case.key)}: {json.dumps(case.record(servers[case.kind]))}"
            rows.setdefault(recording_path(case.module), []).append(row)
    for path, lines in rows.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("{\n" + ",\n".join(lines) + "\n}\n")
    print(f"{len(cases)} cases recorded in {RECORDINGS}")


if __name__ == "__main__":
    main()
