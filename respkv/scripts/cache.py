"""The scripts a node knows by name, for EVALSHA; each node has its own, as in Redis."""

from collections import OrderedDict
from contextlib import suppress
from sys import getsizeof
from typing import Final

from respkv.commands.table import READONLY, Argv, Command, lookup
from respkv.errors import CommandError, InvariantViolation
from respkv.keyspace.cluster_wide.functions import Libraries
from respkv.keyspace.keyspace import Keyspace
from respkv.scripts.engine import engine
from respkv.scripts.shebang import COMPATIBLE, NO_WRITES, flags_of, sha_of
from respkv.wire.reply import Reply

EVAL_SCRIPTS_MAX: Final = 500  # as in Redis 7.4


class ScriptCache:
    """Script sources by their SHA1, in lower case.

    Scripts from SCRIPT LOAD are pinned until SCRIPT FLUSH. Those that only EVAL has sent are
    evicted, least recently used first, beyond `EVAL_SCRIPTS_MAX`.
    """

    def __init__(self) -> None:
        self._texts: dict[bytes, bytes] = {}
        self._pinned: set[bytes] = set()  # sources, so that EVAL need not compute a SHA1
        self._evictable: OrderedDict[bytes, bytes] = OrderedDict()  # source → SHA1, oldest first
        self.bytes = 0
        self.evicted = 0
        self._read, self._write = _by_name(b"EVAL_RO"), _by_name(b"EVAL")
        # The handlers that run for EVALSHA, with the names that clients have used.
        self.handlers = {self._read.handler: "evalsha_ro", self._write.handler: "evalsha"}

    def __len__(self) -> int:
        return len(self._texts)

    def load(self, text: bytes) -> bytes:
        """Pin a script and return its SHA1.

        Raises:
            CommandError: it does not compile.
        """
        sha = self._add(text)
        self._evictable.pop(text, None)
        self._pinned.add(self._texts[sha])
        return sha

    def _add(self, text: bytes) -> bytes:
        sha = sha_of(text)
        if sha not in self._texts:
            engine().script(text)
            self._texts[sha] = text
            self.bytes += getsizeof(sha) + getsizeof(text)
        return sha

    def knows(self, sha: bytes) -> bool:
        """Return whether a script of that name is there."""
        return sha.lower() in self._texts

    def flush(self) -> None:
        """Forget all scripts."""
        self._texts.clear()
        self._pinned.clear()
        self._evictable.clear()
        self.bytes = 0

    def text_of(self, sha: bytes) -> bytes | None:
        """Return the script of that name, which counts as a use of it."""
        text = self._texts.get(sha) or self._texts.get(sha.lower())
        if text is not None and text in self._evictable:
            self._evictable.move_to_end(text)
        return text

    def is_pinned(self, text: bytes) -> bool:
        """Return whether the script came from SCRIPT LOAD."""
        return text in self._pinned

    def with_text(self, command: Command, argv: Argv) -> tuple[Command, Argv]:
        """Return the command that runs for EVAL or EVALSHA: EVAL with the script's text.

        An EVALSHA of an unknown script stays as it is, and gets its error when its turn comes.
        """
        if is_function(command):
            return command, argv
        if not is_by_name(command):
            self.load_if_correct(argv[1])
            return command, argv
        text = self.text_of(argv[1])
        return (command, argv) if text is None else self.by_text(command, argv, text)

    def may_write(self, command: Command, argv: Argv, libraries: Libraries) -> bool:
        """Return whether a script or function may change keys: it says so, or else its command."""
        if is_function(command):
            function = libraries.find(argv[1])
            return (
                not command.flags & READONLY if function is None else not function.flags & NO_WRITES
            )
        text = self.text_of(argv[1]) if is_by_name(command) else argv[1]
        flags = COMPATIBLE
        with suppress(CommandError):
            flags = COMPATIBLE if text is None else flags_of(text)
        if flags & COMPATIBLE:
            return not command.flags & READONLY
        return not flags & NO_WRITES

    def load_if_correct(self, text: bytes) -> None:
        """Keep the text of an EVAL; if it does not compile, EVAL itself tells the client."""
        if text in self._evictable:
            self._evictable.move_to_end(text)
        elif text not in self._pinned:
            with suppress(CommandError):
                self._evictable[text] = self._add(text)
            if len(self._evictable) > EVAL_SCRIPTS_MAX:
                oldest, sha = self._evictable.popitem(last=False)
                del self._texts[sha]
                self.bytes -= getsizeof(sha) + getsizeof(oldest)
                self.evicted += 1

    def by_text(self, command: Command, argv: Argv, text: bytes) -> tuple[Command, Argv]:
        """Return EVAL of a text in place of EVALSHA."""
        plain = self._read if command.flags & READONLY else self._write
        return plain, [plain.name, text, *argv[2:]]


def is_by_name(command: Command) -> bool:
    """Return whether it is EVALSHA or EVALSHA_RO."""
    return command.name.startswith(b"EVALSHA")


def is_function(command: Command) -> bool:
    """Return whether it is FCALL or FCALL_RO: libraries are part of the data."""
    return command.name.startswith(b"FCALL")


def _by_name(name: bytes) -> Command:
    """Return EVAL with a handler of its own, so that EVALSHA can be told from it."""
    command = lookup(name)
    if command is None:
        raise InvariantViolation(f"{name!r} is not declared")
    evaluate = command.handler

    def run(keyspace: Keyspace, argv: Argv) -> Reply:
        return evaluate(keyspace, argv)

    return command.with_handler(run)
