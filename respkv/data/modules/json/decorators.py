"""Declares JSON commands, so that a write is logged with plain or resolved paths only."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from respkv.data.commands.common.effects import run_logged
from respkv.data.commands.sizes.rules import SizeRule
from respkv.data.commands.table import (
    HOST_DEPENDENT,
    READONLY,
    TABLE,
    WRITE,
    Argv,
    Handler,
    command,
)
from respkv.data.keyspace.event_classes import MODULE
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.local import NodeEnvironment
from respkv.data.modules.json.budget import PausingBudget
from respkv.data.modules.json.editing import Editor, find_document
from respkv.data.modules.json.paths import LEGACY_ROOT, Path, compile_paths, is_plain, logged_path
from respkv.data.modules.json.value import Document
from respkv.data.wire.reply import Reply


def read_command(
    name: str, arity: int, size: SizeRule, keys: tuple[int, int, int] = (1, 1, 1)
) -> Callable[[Handler], Handler]:
    """Declare the decorated function as the handler of JSON.`name`."""
    return command(name="JSON." + name, arity=arity, flags=READONLY, group="json", keys=keys,
                   access="RO access", size=size)  # fmt: skip


def write_command(
    name: str, arity: int, size: SizeRule, flags: int = 0, keys: tuple[int, int, int] = (1, 1, 1)
) -> Callable[[Handler], Handler]:
    """Like `read_command`. The handler runs only for logged calls, in which a path follows each key."""

    def declare(handler: Handler) -> Handler:
        write = _Write(handler, keys[2] if keys[1] < 0 else 0, 1 if name == "STRAPPEND" else 0)
        command(name="JSON." + name, arity=arity, flags=WRITE | HOST_DEPENDENT | flags,
                group="json", keys=keys, access="RW access update",
                size=size)(write.run)  # fmt: skip
        TABLE[b"JSON." + name.encode()].is_deterministic = write.has_plain_paths
        JSON_WRITES[b"JSON." + name.encode()] = write
        return handler

    return declare


class _Write:
    """`step` is the distance between several paths; `trailing` arguments follow an optional path."""

    def __init__(self, handler: Handler, step: int, trailing: int) -> None:
        self._handler = handler
        self._step = step
        self._trailing = trailing

    def has_plain_paths(self, node: NodeEnvironment, argv: Argv) -> bool:
        return all(is_plain(argv[at]) for at in self._positions(argv))

    def run(self, keyspace: Keyspace, argv: Argv) -> Reply:
        if keyspace.context.applying:
            return self._handler(keyspace, argv)
        logged = self.resolved(argv, partial(find_document, keyspace))
        return run_logged(keyspace, logged)

    def resolved(self, argv: Argv, find: Callable[[bytes], Document | None]) -> Argv:
        """Return the call as it is logged, with each query replaced by its matches."""
        logged = argv.copy()
        queries = [at for at in self._positions(argv) if not is_plain(argv[at])]
        budget = PausingBudget(len(queries))
        for at, path in zip(queries, compile_paths([argv[at] for at in queries]), strict=True):
            document = find(argv[at - 1])
            budget.allow(0 if document is None else document.size)
            logged[at] = path.resolved(None if document is None else document.holder()[0], budget)
        return logged

    def _positions(self, argv: Argv) -> Any:
        return range(2, len(argv) - self._trailing, self._step or len(argv))


JSON_WRITES: Final[dict[bytes, _Write]] = {}  # by name


def written_path(argv: Argv) -> Path:
    """Return the optional path of a logged call."""
    return logged_path(argv[2]) if len(argv) > 2 else LEGACY_ROOT


def report(keyspace: Keyspace, argv: Argv, editor: Editor) -> None:
    """Record the editor's changes, if there are any, with an event named after the command."""
    if editor.has_changed:
        keyspace.modified(argv[1])
        keyspace.notify(MODULE, argv[0].lower().replace(b"forget", b"del"), argv[1])
