"""The prepared permissions allow the usual calls, and never one that the full check denies."""

import random

import pytest

from respkv.data.acl.selector import all_names
from respkv.data.acl.sort_patterns import sort_denial
from respkv.data.acl.user import user_of
from respkv.data.commands.table import resolve
from tests.data.acl.test_rules import CALLS, rule
from tests.data.commands.reference import split

INDIRECT = """
sort a1 by x*; sort_ro a1 get *; sort a1 alpha store b store x; debug object a1; mset a1 1 b 2
georadius a1 1 1 1 km store ac store x; xreadgroup count 1 group g streams streams a1 x > >
eval x 2 a1 x; eval x 9 a1; blpop a1 b 0; rename a1 b; bitop or b a1 ac; getdel a1; get ""
"""


@pytest.mark.slow
def test_no_call_is_allowed_that_the_full_check_denies():
    lines = (CALLS + INDIRECT).strip().splitlines()
    calls = [split(call) for line in lines if line for call in line.split(";")]
    rng = random.Random(1)
    allowed = denied = 0
    for _ in range(300):
        rules = " ".join(
            ["+@all", *[rule(rng, sorted(all_names())) for _ in range(rng.randint(1, 5))]]
        )
        user = user_of(rules.encode())
        for argv in calls:
            command = resolve(argv)
            is_denied = bool(user.denial(command, argv) or sort_denial(user, command, argv))
            is_allowed = user.prepared.surely_allows(command, argv)
            assert not (is_denied and is_allowed), (rules, argv)
            allowed, denied = allowed + is_allowed, denied + is_denied
    assert min(allowed, denied) > 1_000


@pytest.mark.parametrize(
    "line",
    [
        "get app:1",
        "set app:1 x ex 1",
        "mget app:1 config",
        "eval x 1 job7",
        "lpush other x",
        "exec",
    ],
)
def test_usual_calls_need_no_full_check(line):
    user = user_of(b"on +@all ~app:* ~job[0-9] %R~config (+@list ~other)")
    argv = split(line)
    assert user.prepared.surely_allows(resolve(argv), argv)
