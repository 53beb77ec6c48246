"""Marks which logged script is being replayed, as a script may crash or hang the process."""

from respkv.base.entry import Entry
from respkv.base.errors import CommandError
from respkv.data.commands.table import Argv
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.log.script_mark import ScriptMark
from respkv.data.wire.reply import Reply
from respkv.data.wire.run import Run
from respkv.replication.replica.batch import Handler


def as_eval(argv: Argv) -> Argv:
    """Return a script command in EVAL's argument layout; RESPKV.EVAL has one extra argument."""
    return argv[1:] if argv[0][:7].upper() == b"RESPKV." else argv


class ScriptMarks:
    """Sets the process's mark for the scripts of one partition."""

    def __init__(self, partition: int, mark: ScriptMark) -> None:
        self._partition = partition
        self._mark = mark
        # (term, index, runs counted, commands in those runs). Counting from the start of the entry
        # for each script would be quadratic.
        self._counted = (0, 0, 0, 0)

    def around(self, handler: Handler, entry: Entry, runs: list[Run], run: int) -> Handler:
        """Wrap the handler of one run of scripts, so that each is marked while it executes."""
        mark, partition = self._mark, self._partition
        number = self._commands_before(entry, runs, run)

        def marked(keyspace: Keyspace, argv: Argv) -> Reply:
            nonlocal number
            mark.begin(partition, entry.term, entry.index, number, as_eval(argv)[1])
            number += 1
            try:
                reply = handler(keyspace, argv)
            except CommandError:  # any other error may stop the node, and must leave the mark set
                mark.end()
                raise
            mark.end()
            return reply

        return marked

    def _commands_before(self, entry: Entry, runs: list[Run], run: int) -> int:
        if run == 0:
            return 0
        term, index, counted, commands = self._counted
        if (term, index) != (entry.term, entry.index) or counted > run:
            counted = commands = 0
        for argvs, _ in runs[counted:run]:
            commands += len(argvs)
        self._counted = (entry.term, entry.index, run, commands)
        return commands
