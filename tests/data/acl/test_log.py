"""Denials and ACL LOG entries of generated users match those of the reference server."""

import random
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.data.acl.test_rules import rule, shared_commands
from tests.data.commands.reference import Reference
from tests.harness.client import InlineClient
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess

pytestmark = pytest.mark.system

CALLS = (
    *("GET a1", "GET a1", "SET b 1", "MGET a1 b", "COPY ac b", "PUBLISH a1 x", "CONFIG GET x"),
    *("AUTH t wrong", "AUTH nobody x", "EVAL \"return redis.pcall('GET', 'b')\" 0"),
    *("MULTI", "DEL x1", "EXEC"),
)


def transcript(server: ServerProcess | Reference, rules: str) -> list[Any]:
    with InlineClient(server) as admin:
        admin.pipeline(
            "ACL DELUSER t", f"ACL SETUSER t {rules}", "ACL SETUSER t on >pw", "ACL LOG RESET"
        )
        with InlineClient(server, "t pw") as user:
            replies = [user(call) for call in CALLS]
        return replies + [entry[:10] for entry in admin("ACL LOG 100")]  # without age and client


@pytest.mark.reference
def test_denials_and_acl_log_match_redis(tmp_path: Path) -> None:
    rng = random.Random(1)
    with (
        ServerProcess(tmp_path / "data", "--appendfsync", "no") as ours,
        closing(Reference(tmp_path, port=listening_port())) as reference,
    ):
        commands = shared_commands(reference)
        for _ in range(40):
            first = rng.choice(["+@all", "+@read +@transaction +eval", ""])
            rules = " ".join([first, *[rule(rng, commands) for _ in range(3)]])
            assert transcript(ours, rules) == transcript(reference, rules), rules
