"""Generates mostly valid calls of every data command from its declared syntax.

The same rng state generates the same calls.
"""

from functools import cache
from typing import Final

import respkv.server.daemon.commands  # noqa: F401  (declares all commands)
from respkv.base.clock import Rng
from respkv.data.commands.introspection.describe import commands, text_of
from respkv.data.commands.introspection.syntax import Argument, parse_syntax
from respkv.data.commands.table import CONNECTION, INTERNAL, SCRIPT, TABLE, Command
from tests.data.commands.reference import Argv, split

# Commands whose replies differ from Redis by design or depend on time; they have their own tests.
EXCLUDED: Final = frozenset(
    """SPOP SRANDMEMBER HRANDFIELD ZRANDMEMBER RANDOMKEY DUMP RESTORE RESTORE-ASKING MIGRATE WAIT
    TTL PTTL TIME INFO LASTSAVE SAVE BGSAVE SHUTDOWN DEBUG COMMAND MEMORY|USAGE MEMORY|STATS
    MEMORY|DOCTOR MEMORY|MALLOC-STATS MEMORY|PURGE OBJECT|FREQ OBJECT|IDLETIME OBJECT|REFCOUNT
    XINFO|CONSUMERS XINFO|GROUPS XINFO|STREAM XPENDING PFDEBUG PFSELFTEST PUBLISH SPUBLISH SWAPDB MOVE
    EXPIRETIME PEXPIRETIME DBSIZE CLUSTERSCAN HTTL HPTTL""".split()
)


# The keys that calls use, by command group, and the commands that set their initial values.
KEYS: Final = {
    "string": "s n f gone-never", "bitmap": "bits s n", "hyperloglog": "hll s", "list": "l",
    "hash": "h", "set": "m ints", "sorted-set": "z lex", "geo": "geo z", "stream": "x",
    "generic": "l m ints z n gone-never", "server": "s",
}  # fmt: skip
ALL_KEYS: Final = "s n f bits hll l h m ints z lex geo x gone-never other"
SETUP: Final = """
    SET KEY:s value
    SET KEY:n 12
    SET KEY:f 1.5
    SETBIT KEY:bits 77 1
    PFADD KEY:hll a b c
    RPUSH KEY:l a b 3 b
    HSET KEY:h a 1 b two c 1.5
    SADD KEY:m a b 3
    SADD KEY:ints 1 2 3
    ZADD KEY:z 1 a 2 b 2 c -inf d
    ZADD KEY:lex 0 a 0 b 0 c
    GEOADD KEY:geo 13.36 38.11 a 15.08 37.5 b
    XADD KEY:x 1-1 a 1 b 2
    XADD KEY:x 2-0 a 3
    XGROUP CREATE KEY:x g 0
    XREADGROUP GROUP g c COUNT 1 STREAMS KEY:x >
    SET KEY:gone-never v PXAT 9999999999999
"""
JSON_SETUP: Final = b'{"n":1,"s":"a","t":true,"l":[1,2.5,"x",[false]],"o":{"n":2,"l":[]}}'
JUNK: Final = "LIMIT COUNT GET NX XX WITHSCORES x 0 -1 a STORE 9223372036854775807".split()


class Words:
    """A pool of common arguments, and of rare ones that are picked one time in ten."""

    def __init__(self, usual: str, rare: str = "") -> None:
        self._usual = usual.encode().split()
        self._rare = rare.encode().split()

    def pick(self, rng: Rng) -> bytes:
        """Return a random argument."""
        words = self._rare if self._rare and rng.below(10) == 0 else self._usual
        return words[rng.below(len(words))]


INTEGERS: Final = Words("0 1 2 3 -1 -2 5 100", "9223372036854775807 -9223372036854775808 1.5 x")
WORDS: Final = Words("a b c 3 17", "a* - + $ ( [a (b 0 1-1 g nan")
BY_NAME: Final = {
    "numkeys": Words("1 1 2 3", "0 -1 x"),
    "cursor": Words("0", "x -1 5"),
    "group": Words("g", "nogroup"),
    "consumer": Words("c other"),
    "groupname": Words("g", "nogroup"),
    "id": Words("0 1-1 2-0 5-* 7-7 $ >", "x - 1 18446744073709551615-18446744073709551615"),
    "stream-id": Words("1-1 2-0", "9-9 x"),
    "last-id": Words("2-0 9-9", "1-1 x $"),
    "max-deleted-entry-id": Words("1-1 2-0", "9-9 x"),
    "entries-added": Words("5 100", "1 -1 x"),
    "entries-read": Words("0 1 2", "-1 -2 x"),
    "element": Words("a b c 3 x"),
    "start": Words("0 1 -1 -2 2", "- (1-1 x 9223372036854775807 1-1"),
    "stop": Words("2 -1 1 100", "+ (2 [b inf x"),
    "end": Words("2 -1 1 100 2-0", "+ (2-0 x"),
    "min": Words("0 1 (1 -inf", "- [a (a x nan"),
    "max": Words("2 (2 +inf 5", "+ [b (c x"),
    "lex-min": Words("- [a (a", "+ a x"),
    "lex-max": Words("+ [b (c", "- b x"),
    "min-idle-time": Words("0", "-1 x 99999999"),
    "encoding": Words("u8 i5 u63 i64", "u64 x i0 i65"),
    "offset": Words("0 1 7 2", "-1 #1 x 100 4294967296"),
    "bit": Words("0 1", "2 x"),
    "value": Words("1 5 a 20 -3", "x 9223372036854775807"),
    "increment": Words("1 5 -3 2", "x 9223372036854775807 1.5 nan inf"),
    "decrement": Words("1 5 -3 2", "x 9223372036854775807 -9223372036854775808"),
    "threshold": Words("1 2 100", "0 -1 x"),
    "longitude": Words("13.5 15", "0 181 x nan"),
    "latitude": Words("38 37.7", "0 86 x"),
    "radius": Words("200 1000 50000", "0 -1 x nan"),
    "width": Words("400 1000", "-1 x"),
    "height": Words("400 1000", "-1 x"),
    "comparison": Words("value 12 1 5 a"),
    "digest": Words("87d57e269b9df0f0 7ECD2E572C949F74"),  # of "value" and "12"
    "lowerbound": Words("0 -5 12", "x 1.5 -inf 9223372036854775807"),
    "upperbound": Words("13 20 100", "x 2.5 inf -9223372036854775808"),
    "subcommand": Words("GETREG DECODE ENCODING TODENSE", "x"),
    "timeout": Words("0.001", "-1 x"),
    "milliseconds": Words("99999999 9999999", "-5 0 x 9223372036854775807"),
    "seconds": Words("99999 9999999", "-5 0 x 9223372036854775807"),
}
JSON_WORDS: Final = {
    "key": Words("j j j j2", "s other"),
    "path": Words(
        "$ . n $.s t $.l $.o.new $.* $..* $..l ..n $.l[-1] $.l[0,0,2:] $..[?(@>1)]", "$[ x"
    ),
    "value": Words('1 2 -0.5 "b" "é" null true [[],1] {"n":null,"l":[3]}', "1e308 { x"),
}
BY_TYPE: Final = {
    "integer": INTEGERS,
    "double": Words("0 1 -1.5 2 3.0e2 inf", "-inf nan x 0x10 (1"),
    "unix-time": Words("9999999999 9999999999999", "0 -1 x"),
    "pattern": Words("* a? [a-m] h->a w_* #", "nosuch"),
}


def _commands() -> list[Command]:
    found = [command for command in TABLE.values() if not command.subcommands]
    for container in TABLE.values():
        found += container.subcommands.values()
    unique = {command.name: command for command in found}.values()
    return [
        command
        for command in unique
        if not command.flags & (CONNECTION | INTERNAL | SCRIPT)
        and command.group in KEYS
        and command.name.decode() not in EXCLUDED
        and not command.name.endswith(b"HELP")
    ]


COMMANDS: Final = _commands()
JSON_COMMANDS: Final = [each for each in commands() if each.group == "json" and each.specs]
_parsed: Final = cache(parse_syntax)


@cache
def _keys_of(group: str) -> Words:
    return Words(KEYS.get(group, ALL_KEYS), ALL_KEYS)


class CallGenerator:
    """Generates calls. Every key is prefixed with `tag`, which keeps all keys in one slot.

    `generate_any` picks JSON commands only if `json` is set.
    """

    def __init__(self, rng: Rng, tag: bytes = b"", json: bool = False) -> None:
        self._json = json
        self._own_words: dict[str, Words] = {}  # of the command's group
        self._rng = rng
        self._tag = tag
        self._keys = Words("x")
        self._is_lex = False

    def setup(self) -> list[Argv]:
        """Return calls that give every key a value of its type."""
        documents = [[b"JSON.SET", self._tag + b"j", b"$", JSON_SETUP]] if self._json else []
        return documents + [
            split(line.replace("KEY:", self._tag.decode())) for line in SETUP.strip().splitlines()
        ]

    def generate(self, command: Command) -> Argv:
        """Return a random call of `command`."""
        self._own_words = JSON_WORDS if command.group == "json" else {}
        self._keys = self._own_words.get("key") or _keys_of(command.group)
        self._is_lex = b"LEX" in command.name
        argv = command.name.split(b"|")
        argv += self._sequence(_parsed(text_of(command).syntax))
        return self._mutated(argv) if self._rng.below(10) == 0 else argv

    def generate_any(self) -> Argv:
        """Return a random call of a random command."""
        chosen = JSON_COMMANDS if self._json and self._rng.below(8) == 0 else COMMANDS
        return self.generate(chosen[self._rng.below(len(chosen))])

    def _sequence(self, arguments: list[Argument]) -> Argv:
        """Return the words of consecutive arguments; their counts are mostly right."""
        words: Argv = []
        follows_count = False
        for argument in arguments:
            added = self._argument(argument)
            if follows_count and self._rng.below(10):
                words[-1] = b"%d" % (len(added) // max(1, len(argument.arguments)))
            follows_count = bool(added) and argument.name.startswith("num")
            words += added
        return words

    def _argument(self, argument: Argument) -> Argv:
        rng = self._rng
        if "optional" in argument.flags and rng.below(2):
            return []
        words = self._once(argument)
        while "multiple" in argument.flags and rng.below(2):
            words += self._once(argument)
        return words

    def _once(self, argument: Argument) -> Argv:
        words = [] if argument.token is None else [argument.token.encode()]
        if argument.type == "pure-token":
            return words
        if argument.type == "oneof":
            parts = argument.arguments
            return words + self._argument(parts[self._rng.below(len(parts))])
        if argument.type == "block":
            return words + self._sequence(argument.arguments)
        if argument.type == "key":
            return [*words, self._tag + self._keys.pick(self._rng)]
        name = argument.name.lower()
        pool = BY_NAME.get(f"lex-{name}" if self._is_lex else name) or BY_NAME.get(name)
        pool = self._own_words.get(name, pool)
        return [*words, (pool or BY_TYPE.get(argument.type, WORDS)).pick(self._rng)]

    def _mutated(self, argv: Argv) -> Argv:
        """Return the call with one argument removed, inserted or replaced."""
        rng = self._rng
        at = 1 + rng.below(max(1, len(argv) - 1))
        word = JUNK[rng.below(len(JUNK))].encode()
        inserted, removed = ((word,), 0), ((), 1)
        words, skipped = (inserted, removed, ((word,), 1))[rng.below(3)]
        return [*argv[:at], *words, *argv[at + skipped :]]
