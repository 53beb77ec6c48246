"""Users with generated rules have the same permissions as on valkey-server."""

import random
from pathlib import Path

import hiredis
import pytest

import respkv.server.daemon.commands  # noqa: F401 - importing it declares the commands
from respkv.base.module_list import MODULES
from respkv.data.acl.selector import BadRule, all_names, categories
from respkv.data.acl.user import Unmatched, User, joined_selectors, user_of
from respkv.data.commands.table import resolve
from tests.data.commands.reference import Reference, split
from tests.harness.client import BytesClient

pytestmark = pytest.mark.system

PATTERNS = ["a*", "b", "*", "x?", "[ab]c", "key:*", ""]
ODD = [
    "+select|0",
    "+get|x",
    "+",
    "-",
    "%",
    "%R",
    "(",
    "()",
    "( )",
    "+@",
    "foo",
    "%RR~x",
    "%r~x",
    "",
]
CALLS = """
get a1; set b 1; set a1 2 get; mget a1 b; copy ac b; publish a1 x; spublish b x; subscribe a b
psubscribe a*; config get x; select 0; select 1; eval x 1 a1; sort a1 store b; xread streams a1 0
bitfield a1 get u8 0; bitfield a1 set u8 0 1; ping; del b; exists b; object freq a1; auth x; command
migrate h 1 ac 0 1; migrate h 1 "" 0 1 keys a1 b; zunionstore b 2 a1 ac; lmove a1 b left left
georadius a1 1 1 1 m store b; lmpop 2 a1 b left; fcall f 1 b; xgroup create b g 0; sintercard 1 a1
acl whoami; acl setuser x; client kill 1; flushall; keys *; memory usage a1; watch a1 b
"""


def shared_commands(reference: Reference) -> list[bytes]:
    return sorted(all_names() & set(reference.call([b"COMMAND", b"LIST"]).upper().split()))


def rule(rng: random.Random, commands: list[bytes]) -> str:
    command = rng.choice(commands).lower().decode()
    of_redis = [name for name in categories() if name.decode() not in (*MODULES, "search")]
    category = rng.choice([*of_redis, b"all"]).decode()
    pattern = rng.choice(PATTERNS)
    simple = [
        *(f"+{command}", f"-{command}", f"+@{category}", f"-@{category}"),
        *(f"~{pattern}", f"%R~{pattern}", f"%W~{pattern}", f"%RW~{pattern}", f"&{pattern}"),
    ]
    words = [
        "on",
        "off",
        ">pw",
        "<pw",
        "nopass",
        "resetpass",
        "reset",
        "resetkeys",
        "resetchannels",
    ]
    words += ["clearselectors", "allkeys", "allchannels", "allcommands", "nocommands"]
    selector = "(" + " ".join(rng.choices(simple, k=rng.randint(1, 3))) + ")"
    return rng.choice([*simple, *simple, rng.choice(words), selector, rng.choice(ODD)])


def ours(user: User, rules: list[bytes]) -> bytes:
    """Apply the rules and return the reply of ACL SETUSER."""
    try:
        for each in joined_selectors(rules):
            user.apply(each)
    except BadRule as bad:
        return b"-ERR Error in ACL SETUSER modifier '%b': %b\r\n" % (each, bad.reason)
    except Unmatched as first:
        return b"-ERR Unmatched parenthesis in acl selector starting at '%b'.\r\n" % first.begins
    return b"+OK\r\n"


def dry_run(user: User, argv: list[bytes]) -> bytes:
    """Return the reply of ACL DRYRUN."""
    refusal = user.denial(resolve(argv), argv)
    return b"OK" if refusal is None else refusal.explanation(b"t")


@pytest.mark.reference
def test_generated_users_have_the_same_permissions_as_in_redis(tmp_path: Path) -> None:
    reference = Reference(tmp_path)
    redis = BytesClient(tmp_path / "redis.sock")
    calls = [split(call) for line in CALLS.strip().splitlines() for call in line.split(";")]
    commands = shared_commands(reference)
    rng = random.Random(1)
    for _ in range(150):
        rules = [rule(rng, commands).encode() for _ in range(rng.randint(1, 6))]
        redis.call([b"ACL", b"DELUSER", b"t"])
        user = User()
        answer = redis.call([b"ACL", b"SETUSER", b"t", *rules])
        assert ours(user, rules) == answer, rules
        if answer != b"+OK\r\n":
            continue
        again = User(user.describe())
        assert again.describe() == user.describe()
        replies = redis.pipeline(*[[b"ACL", b"DRYRUN", b"t", *call] for call in calls])
        for call, reply in zip(calls, replies, strict=True):
            reader = hiredis.Reader()
            reader.feed(reply)
            expected = reader.gets()
            assert dry_run(user, call) == dry_run(again, call) == expected, (rules, call)
    redis.close()
    reference.close()


@pytest.mark.parametrize("rule", [b"+select|0 +@all", b"(~a) +get)", b"(+select|0) ~b)"])
def test_rule_that_would_serialize_as_another_rule_is_refused(rule: bytes) -> None:
    with pytest.raises(BadRule):
        User().apply(rule)


@pytest.mark.parametrize("rules", [b"on nopass ~* +@all +of-a-later-release", b"on nopass (+get"])
def test_user_with_unknown_rules_has_no_permissions(rules: bytes) -> None:
    user = user_of(rules)
    assert not user.accepts(b"")
    assert dry_run(user, [b"GET", b"a"]) != b"OK"
