"""Removes a logged script that crashes or hangs every startup, if the operator accepts the loss."""

from typing import Final

from respkv.base.entry import Entry
from respkv.base.errors import CommandError
from respkv.data.commands.table import SCRIPT, Argv, lookup
from respkv.data.log.amend import amend_entry
from respkv.data.log.apply_marks import forget_crashes
from respkv.data.log.files import FileSystem
from respkv.data.log.partition import RecoveredPartition
from respkv.data.log.script_mark import IN_SERVER, IN_SNAPSHOT, RunningScript, ScriptMark, read_mark
from respkv.data.scripts.legacy.commands import keys_and_arguments
from respkv.data.wire.request import RequestParser
from respkv.data.wire.run import encode_command
from respkv.replication.replica.legacy.script_marks import as_eval

_SHOWN_BYTES: Final = 1_000  # of the script, and of each key and argument
_SHOWN_ITEMS: Final = 20
_PLACEHOLDER_KEY: Final = b"dropped by respkv wal salvage "


class ScriptLoss:
    """A plan to drop the marked script: the entry's new payload, and a report in `lines`."""

    def __init__(self, mark: str, found: RunningScript, entry: Entry, commands: list[Argv]) -> None:
        self.mark = mark
        self.partition = found.partition
        self.entry = entry
        argv = commands[found.number]
        others = [encode_command(each) for each in commands]
        others[found.number] = b""
        others[found.number] = harmless_command(len(entry.payload) - sum(map(len, others)))
        self.payload = b"".join(others)
        self.lines = [
            f"partition {found.partition} entry {entry.term}.{entry.index}, command "
            f"{found.number + 1} of {len(commands)}: a process exited while running this script",
            f"  {argv[0].decode()} {_shown([as_eval(argv)[1]])}",
        ]
        self.lines += _operands(argv)
        self.lines.append(
            "dropped: this command only. The script's writes are lost; all later writes are still "
            "applied, even those that depended on them"
        )


def find_script(
    fs: FileSystem, directory: str, partitions: dict[int, RecoveredPartition]
) -> ScriptLoss | None:
    """Return the script that was running when the last startup or snapshot build failed, if any.

    `partitions` is the result of recovery. A script covered by a snapshot is never replayed, and so
    is not returned.
    """
    for mark in (IN_SERVER, IN_SNAPSHOT):
        found = read_mark(fs, directory, mark)
        if found is None or found.partition not in partitions:
            continue
        for entry in partitions[found.partition].entries:
            if (entry.term, entry.index) == (found.term, found.index):
                runs = RequestParser().feed_logged(entry.payload)
                commands = [argv for argvs, _ in runs for argv in argvs]
                if found.number < len(commands) and _is_script(commands[found.number]):
                    return ScriptLoss(mark, found, entry, commands)
    return None


def drop_script(fs: FileSystem, directory: str, loss: ScriptLoss) -> None:
    """Replace the script with a harmless command; the script's writes are lost."""
    forget_crashes(fs, directory, loss.partition)  # or the whole entry would be skipped
    amend_entry(fs, directory, loss.partition, loss.entry, loss.payload)
    ScriptMark(fs, directory, loss.mark).remove()


def harmless_command(size: int) -> bytes:
    """Return an EXISTS command of `size` bytes, at least 22; every script's command is longer."""
    # Encoded, a 10-byte key is 2 bytes longer than a 9-byte one; an extra empty key fills such
    # gaps.
    for others in ([], [b""]):
        rest = size - len(encode_command([b"EXISTS", *others, b""])) + 1
        for digits in range(1, len(str(size)) + 1):
            length = rest - digits
            if length >= 0 and len(str(length)) == digits:
                return encode_command(
                    [b"EXISTS", *others, _PLACEHOLDER_KEY.ljust(length, b".")[:length]]
                )
    raise ValueError(f"no command has {size} bytes")


def _is_script(argv: Argv) -> bool:
    command = lookup(argv[0])
    return command is not None and command.flags & SCRIPT != 0


def _operands(argv: Argv) -> list[str]:
    """Return lines for the keys and arguments of a script."""
    try:
        keys, arguments = keys_and_arguments(as_eval(argv))
    except CommandError as error:
        return [f"  {error.text.decode()}"]
    return [f"  keys: {_shown(keys) or 'none'}", f"  arguments: {_shown(arguments) or 'none'}"]


def _shown(items: list[bytes]) -> str:
    shown = [repr(item[:_SHOWN_BYTES])[1:] for item in items[:_SHOWN_ITEMS]]
    if len(items) > _SHOWN_ITEMS:
        shown.append(f"and {len(items) - _SHOWN_ITEMS} more")
    return " ".join(shown)
