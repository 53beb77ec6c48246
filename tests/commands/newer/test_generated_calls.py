"""Generated calls of each new or changed data command, compared with the server that has it.

A call goes to Valkey, unless Valkey lacks the command or one of the call's keywords.
"""

from itertools import pairwise

import pytest

from respkv.clock import SeededRng
from respkv.commands.introspection.describe import docs_of
from respkv.commands.table import Command
from tests.commands.comparison import EXAMPLES
from tests.commands.generated_calls import CHANGED_COMMANDS, CallGenerator
from tests.commands.newer.versions import decoded, docs_at, tokens_in
from tests.commands.reference import Argv, Reference
from tests.commands.test_every_command import check, is_deterministic
from tests.harness.long_threshold import lowered_threshold

NEW_ENTRIES = {b">", b"18446744073709551615-18446744073709551615"}  # XREADGROUP treats them alike


def is_comparable(argv: Argv) -> bool:
    """Return False where respkv keeps a reply of Redis 7.0, or the two newer servers disagree."""
    name = argv[0]
    if name == b"BITCOUNT":  # Redis 7.0 checks the key before the range
        return argv[1:2] in ([b"bits"], [b"s"], [b"n"]) and len(argv) <= 4
    if name.startswith(b"GEOSEARCH"):
        return b"BYPOLYGON" in argv and b"FROMMEMBER" not in argv
    if b"WEIGHTS" in argv:  # respkv prints a score with 17 digits, as Redis 7.0 does
        return max(map(len, argv)) < 17
    if (b"BLOCK", b"9223372036854775807") in pairwise(argv):  # Redis 7.0 accepts this timeout
        return False
    if name == b"XIDMPRECORD":  # Redis soon forgets entries this old, so conflicts depend on timing
        return b"2-0" not in argv
    if name == b"XREADGROUP" and b"CLAIM" in argv and NEW_ENTRIES & {*argv}:
        return False  # the reply has idle times, which test_stream_sequences.py masks
    if name.endswith(b"SCAN"):
        return argv[2:3] == [b"0"]
    if name == b"SET" and {b"IFNE", b"IFDEQ", b"IFDNE"} & {*argv}:
        # Redis accepts a second condition, and replies twice to GET with a malformed digest.
        is_malformed = b"IFNE" not in argv and not any(
            word.startswith(b"IFD") and len(digest) == 16 for word, digest in pairwise(argv)
        )
        return not ({b"NX", b"XX"} & {*argv} or is_malformed)
    return True


@pytest.mark.parametrize("command", CHANGED_COMMANDS, ids=lambda command: command.name.decode())
def test_calls_of_a_command(command: Command, valkey: Reference, redis_8: Reference) -> None:
    ours = tokens_in(decoded(docs_of(command)))
    docs = {server: docs_at(server, command) for server in (valkey, redis_8)}
    lacking = {server: ours - tokens_in(entry) for server, entry in docs.items() if entry}

    def server_for(argv: Argv) -> Reference | None:
        return next((server for server in lacking if lacking[server].isdisjoint(argv)), None)

    assert lacking, "neither server has this command"
    for seed in range(EXAMPLES // 4):
        generator = CallGenerator(SeededRng(seed), newer=True)
        calls = list(filter(is_deterministic, [generator.generate(command) for _ in range(16)]))
        for server in lacking:
            if chosen := [
                argv for argv in calls if is_comparable(argv) and server_for(argv) is server
            ]:
                with lowered_threshold(seed % 4 > 1):
                    check(server, generator.setup(), chosen, resp=2 + seed % 2)
