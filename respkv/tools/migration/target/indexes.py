"""Which search indexes a target can take, and the commands on them in a stream."""

from typing import Final

from respkv.base.errors import CommandError
from respkv.data.search.schema import parse_schema
from respkv.data.wire.run import Argv
from respkv.tools.migration.unsupported import Unsupported

CREATE: Final = b"FT.CREATE"
DROP: Final = b"FT.DROPINDEX"


def index_command(argv: Argv) -> Argv | None:
    """Return CREATE or DROP for any form in which Redis replicates them; None for other commands."""
    name = argv[0].removeprefix(b"_")
    if name in (CREATE, b"FT._CREATEIFNX"):
        return [CREATE, argv[1], *argv[2:]]
    if name in (DROP, b"FT._DROPINDEXIFX"):
        return [DROP, argv[1], *[word for word in argv[2:] if word.upper() == b"DD"]]
    if name in (b"FT.DROP", b"FT._DROPIFX"):
        keeps_documents = b"".join(argv[2:]).upper().endswith(b"KEEPDOCS")
        return [DROP, argv[1], *[b"DD"] * (not keeps_documents)]
    return None


def can_run(argv: Argv, unsupported: Unsupported) -> bool:
    """Return whether the target takes a CREATE or a DROP; if not, count it as unsupported."""
    try:
        if argv[0] == CREATE:
            parse_schema(argv[2:])
    except CommandError as error:
        problem = error.text.decode(errors="replace").removeprefix("ERR ")
        unsupported.add(f"search indexes [{problem}]", argv[1])
        return False
    return True
