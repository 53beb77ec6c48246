"""How INFO commandstats counts a call that has blocked, compared with Redis and Valkey."""

import re

import pytest

from tests.data.commands.blocking.sessions import play
from tests.data.commands.reference import Reference, Served

READ = "XREADGROUP GROUP g one BLOCK 0 STREAMS s >"
UNBLOCKED = "unblocked with an error"  # Valkey counts it as rejected
# The call, the command that ends it, and the number of failed calls.
CASES = {
    "served": (READ, "XADD s 1-1 a 1", 0),
    "timed out": ("BLPOP list 0", "CLIENT UNBLOCK #a TIMEOUT", 0),
    UNBLOCKED: ("BLPOP list 0", "CLIENT UNBLOCK #a ERROR", 1),
    "the group is destroyed": (READ, "XGROUP DESTROY s g", 1),
    "the stream is deleted": (READ, "DEL s", 1),
    "the destination has another type": ("BLMOVE list s LEFT LEFT 0", "RPUSH list a", 1),
}


@pytest.mark.parametrize("name", CASES)
def test_a_blocked_call_counts_as_failed_if_it_ends_with_an_error(
    name: str, valkey: Reference, redis_8: Reference, served: Served
) -> None:
    call, ending, failed = CASES[name]
    script = f"""
        b: XGROUP CREATE s g $ MKSTREAM
        b: CONFIG RESETSTAT
        a: {call}
        b: {ending}
        a?
        a: INFO commandstats
        """
    line = rb"cmdstat_%b:calls=1,.*,rejected_calls=0,failed_calls=(\d+)"
    for server in (redis_8, served) if name == UNBLOCKED else (valkey, redis_8, served):
        info = play(script, 2, server)[-1][1]
        assert re.findall(line % call.split()[0].lower().encode(), info) == [b"%d" % failed]
