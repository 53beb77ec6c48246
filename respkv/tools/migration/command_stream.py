"""Splits an AOF or a replication stream into commands, each with the offset at which it ends."""

from typing import Final

from respkv.data.wire.request import RequestParser
from respkv.data.wire.run import Argv
from respkv.tools.remote.client import pack_command

_ANNOTATION: Final = b"#"  # begins a line such as the timestamps of an AOF


class CommandStream:
    """An incremental parser. `offset` is where the last complete command ends."""

    def __init__(self, offset: int) -> None:
        self.offset = offset
        self._fed = offset
        self._parser = RequestParser()

    def feed(self, data: bytes) -> list[tuple[Argv, int]]:
        """Return the commands that `data` completes.

        Raises:
            ValueError: the bytes after `offset` are not commands as a server encodes them.
        """
        commands: list[tuple[Argv, int]] = []
        offset = self.offset
        for argvs, _ in self._parser.feed(data):
            for argv in argvs:
                if argv[0][:1] == _ANNOTATION:
                    offset += len(b" ".join(argv)) + 2
                else:
                    offset += len(pack_command(tuple(argv)))
                    commands.append((argv, offset))
        self._fed += len(data)
        # The parser also takes inline commands and empty lines, which have other sizes.
        if self._parser.error is not None or offset + self._parser.buffered_bytes != self._fed:
            raise ValueError(f"between the offsets {self.offset:,} and {self._fed:,}")
        self.offset = offset
        return commands
