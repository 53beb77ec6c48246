"""Random calls of every command that can change a key."""

from random import Random

from respkv.base.clock import SeededRng
from respkv.data.commands.table import CONNECTION, INTERNAL, SCRIPT, TABLE, WRITE, Argv
from respkv.data.keyspace.type_table.table import payload_of
from tests.data.commands.generated_calls import CallGenerator

WRITES = {
    command.name: command
    for container in TABLE.values()
    for command in container.subcommands.values() or [container]
    if command.flags & (WRITE | CONNECTION | INTERNAL | SCRIPT) == WRITE
    and command.group != "scripting"
    and command.name not in (b"FT.CREATE", b"FT.ALTER")
}
# Changes that generated arguments rarely make; @ is the prefix of the keys.
_RARE = """
    RESTORE @s 0 PAYLOAD REPLACE; RESTORE @n 1 PAYLOAD REPLACE ABSTTL; RESTORE-ASKING @other 5 PAYLOAD
    PEXPIRE @l 3; PEXPIRE @x 9; HPEXPIRE @h 3 FIELDS 1 a; HPEXPIRE @h 9 FIELDS 3 a b c
    HEXPIRE @h 9000 FIELDS 3 a b c; HPERSIST @h FIELDS 1 b; PERSIST @gone-never; SWAPDB 0 1
    XREADGROUP GROUP g c STREAMS @x >; XREADGROUP GROUP g c STREAMS @x 0; XACK @x g 1-1
    XREADGROUP GROUP g c COUNT 1 CLAIM 0 STREAMS @x >; XCLAIM @x g c 0 1-1; XAUTOCLAIM @x g c 0 0
    XCLAIM @x g c 0 9-9 LASTID 5-5; XNACK @x g FAIL IDS 1 1-1; XDEL @x 1-1; XIDMPRECORD @x p i 2-0
    XDELEX @x DELREF IDS 1 1-1; XACKDEL @x g IDS 1 1-1; XCFGSET @x IDMP-MAXSIZE 7
    RENAMENX @f @renamed; MOVE @z 1; COPY @m @m DB 1 REPLACE; DELIFEQ @n 12; XGROUP DELCONSUMER @x g c
    GEORADIUS @geo 15 37 200 km STORE @other; GEORADIUSBYMEMBER @geo a 200 km STORE @other
    FT.CREATE i PREFIX 1 @h SCHEMA a TAG; FT.DROPINDEX i DD
    JSON.STRAPPEND @j $..* "x"; JSON.NUMINCRBY @j $..* 1; JSON.NUMMULTBY @j $..* 2
    JSON.NUMPOWBY @j $..* 2; BF.RESERVE @filter 0.1 1; BF.MADD @filter a b; BF.ADD @filter c
    BF.INSERT @filter ITEMS d; BF.LOADCHUNK @filter 2 x
"""


class Calls:
    """Deals the commands in random order, so that each has its turn."""

    def __init__(self, seed: int, prefix: str = "") -> None:
        self._random = Random(seed)
        self._generator = CallGenerator(SeededRng(seed), prefix.encode(), json=True)
        self.setup = self._generator.setup()
        payload = payload_of(("string", b"restored"))
        self._rare = [
            [payload if word == "PAYLOAD" else word.encode() for word in line.split()]
            for line in _RARE.strip().replace("@", prefix).replace("\n", ";").split(";")
        ]
        self._deck: list[Argv] = []

    def take(self) -> Argv:
        """Return the next call, whose arguments may be invalid."""
        if not self._deck:
            self._deck = [*self._rare, *map(self._generator.generate, WRITES.values())]
            self._random.shuffle(self._deck)
        return self._deck.pop()
