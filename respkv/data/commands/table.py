"""The command table: each command is declared once, by a decorator on its handler.

Dispatch, arity checks, slot routing, ACL categories, COMMAND INFO and the manual's command list all
derive from this table. The texts of COMMAND DOCS and HELP are in `respkv.data.commands.docs`.
"""

from collections.abc import Callable
from typing import Any, Final

from respkv.base.errors import CommandError, WrongArity, quoted
from respkv.base.module_list import MODULES
from respkv.data.commands.key_specs import KeySpec, positions
from respkv.data.commands.sizes.rules import CREATES, LITTLE, UNPREDICTABLE, SizeRule
from respkv.data.commands.unsupported import explained
from respkv.data.keyspace.command_stats import number_of
from respkv.data.keyspace.local import NodeEnvironment
from respkv.data.wire.reply import Reply
from respkv.data.wire.scan import intern_name

Argv = list[bytes]
# handler(keyspace, argv); for a CONNECTION command handler(session, argv).
Handler = Callable[[Any, Argv], Reply]
Check = Callable[[Any, Argv], None]  # takes the `NodeEnvironment`

# Redis' command flags, as plain ints: testing an IntFlag takes ten times as long. A command with
# both WRITE and READONLY runs as a write but is reported as a read. PFCOUNT needs this: Redis lets
# that read update its key, and here only logged commands may change a key.
WRITE: Final = 1 << 0
READONLY: Final = 1 << 1
DENYOOM: Final = 1 << 2
ADMIN: Final = 1 << 3
PUBSUB: Final = 1 << 4
NOSCRIPT: Final = 1 << 5
BLOCKING: Final = 1 << 6
LOADING: Final = 1 << 7
STALE: Final = 1 << 8
SKIP_MONITOR: Final = 1 << 9
SKIP_SLOWLOG: Final = 1 << 10
ASKING: Final = 1 << 11
FAST: Final = 1 << 12
NO_AUTH: Final = 1 << 13
MAY_REPLICATE: Final = 1 << 14
NO_MANDATORY_KEYS: Final = 1 << 15
NO_ASYNC_LOADING: Final = 1 << 16
NO_MULTI: Final = 1 << 17
MOVABLE_KEYS: Final = 1 << 18
ALLOW_BUSY: Final = 1 << 19
# Our own flags, mostly about how a command is executed.
KEY_ONLY: Final = 1 << 22  # needs at most its keys' existence, type, size and deadline
INDEXED: Final = 1 << 23  # names an index instead of keys, and may have to wait for it
CONNECTION: Final = 1 << 24  # the node runs handler(session, argv), which is never logged
INTERNAL: Final = 1 << 25  # unlisted; only for log entries, unless it is CONNECTION or ADMIN
MAY_STORE: Final = 1 << 26  # a write only if it stores its result (SORT): see `is_logged`
SCRIPT: Final = 1 << 27  # runs a script; EVAL is logged as a write, but not reported as one
HOST_DEPENDENT: Final = 1 << 28  # machine-dependent result: see common/effects.py
FREES: Final = 1 << 29  # deletes keys: accepted even when disk space for the log is low
EXPANDS: Final = 1 << 30  # set by `command` if the size has the flag CREATES
# The order of a CONNECTION command. Without these, it acts when it is read, and replies at once.
IN_ORDER: Final = 1 << 31  # it runs when its reply is due; later commands do not wait for that
AFTER_REPLIES: Final = 1 << 32  # it waits for all earlier replies, and so divides a pipeline
DIVIDES: Final = 1 << 33  # later commands may wait for it, as they may for BLOCKING and INDEXED
SPECULATIVE: Final = SCRIPT | HOST_DEPENDENT  # the leader executes it before it is logged
AS_USER: Final = SCRIPT | INDEXED  # its handler checks the permissions of `context.user`
# A data command with none of these flags is *ordinary*: a run of it is submitted as a whole.
NOT_ORDINARY: Final = CONNECTION | BLOCKING | MAY_STORE | AS_USER | NO_MULTI

# Command tips that tell clients a reply can vary even though the data has not changed.
VARIES: Final = ("nondeterministic_output",)
ON_ALL_NODES: Final = ("request_policy:all_nodes", "response_policy:all_succeeded")
UNORDERED: Final = ("nondeterministic_output_order",)

_CORE_CATEGORIES: Final = (
    "keyspace read write set sortedset list hash string bitmap hyperloglog geo stream pubsub admin "
    "fast slow blocking dangerous connection transaction scripting"
).split()
ACL_CATEGORIES: Final = [*_CORE_CATEGORIES, *MODULES, "search"]
_GROUP_CATEGORIES: Final = {
    "generic": "keyspace",
    "string": "string",
    "list": "list",
    "set": "set",
    "sorted-set": "sortedset",
    "hash": "hash",
    "pubsub": "pubsub",
    "connection": "connection",
    "transactions": "transaction",
    "scripting": "scripting",
    "hyperloglog": "hyperloglog",
    "bitmap": "bitmap",
    "geo": "geo",
    "stream": "stream",
    "search": "search",
    **{group: group for group in MODULES},
}


class Command:
    """A command, a subcommand, or a container of subcommands."""

    def __init__(
        self,
        name: str,
        handler: Handler,
        arity: int,
        flags: int,
        specs: tuple[KeySpec, ...],
        group: str,
        categories: tuple[str, ...],
        tips: tuple[str, ...],
        in_transaction: Handler | None = None,
        since: int = 0,
        former_arity: int = 0,
        check: Check | None = None,
    ) -> None:
        self.name: bytes = name.encode()  # upper case; "OBJECT|FREQ" for a subcommand
        self.display_name: str = name.lower()
        self.stats_number = number_of(self.display_name)
        self.handler: Handler = handler
        self.arity = arity
        self.flags = flags
        self.specs = specs
        first, last, step, movable = positions(specs)
        self.keys: tuple[int, int, int] = (first, last, step)
        if movable:
            self.flags |= MOVABLE_KEYS
        self.has_several_keys: bool = first != last or self.flags & MOVABLE_KEYS != 0
        self.reads_values: bool = not flags & KEY_ONLY and any([at.reads_value() for at in specs])
        self.has_variable_access: bool = any(["variable_flags" in at.access for at in specs])
        self.group = group
        self.categories: tuple[str, ...] = categories
        self.tips = tips
        self.subcommands: dict[bytes, Command] = {}
        self.own_handler: Handler = handler
        self.in_transaction: Handler | None = in_transaction  # None: EXEC runs the handler
        self.is_subcommand = "|" in name
        self.since = since
        self.former_arity = former_arity
        self.check: Check | None = check
        self.size: SizeRule = LITTLE
        self.inner: Command | None = None  # of a wrapper: the command that argv[inner_at:] calls
        self.inner_at = 0
        # Of a HOST_DEPENDENT command: whether a call may be logged as it is.
        self.is_deterministic: Callable[[NodeEnvironment, Argv], bool] | None = None

    def with_handler(self, handler: Handler) -> Command:
        """Return a copy of this command with another handler."""
        other = Command(
            self.name.decode(),
            handler,
            self.arity,
            self.flags,
            self.specs,
            self.group,
            self.categories,
            self.tips,
            self.in_transaction,
            self.since,
            self.former_arity,
            self.check,
        )
        other.display_name, other.stats_number = self.display_name, self.stats_number
        other.inner, other.inner_at = self.inner, self.inner_at
        other.is_deterministic, other.size = self.is_deterministic, self.size
        return other

    def is_speculative(self, node: NodeEnvironment, argvs: list[Argv]) -> bool:
        """Return whether the leader must execute any of these calls before it is logged."""
        if not self.flags & SPECULATIVE:
            return False
        if self.inner is not None and self.inner.is_deterministic is not None:
            return self.inner.is_speculative(node, [argv[self.inner_at :] for argv in argvs])
        test = self.is_deterministic
        return test is None or not all([test(node, argv) for argv in argvs])

    def needs_upgrade(self, argument_count: int, semantics: int) -> bool:
        """Return whether a node that knows only `semantics` would not resolve such a call."""
        return self.since > semantics and argument_count != self.former_arity

    def accepts(self, argument_count: int) -> bool:
        """Check an argument count against the arity; a negative arity is a minimum."""
        return argument_count == self.arity or argument_count >= -self.arity > 0


# Keyed by both the upper-case and the lower-case name, as clients send either. Subcommands are
# stored in their container.
TABLE: Final[dict[bytes, Command]] = {}


def lookup(name: bytes) -> Command | None:
    """Return the command or container with this name, in any case."""
    return TABLE.get(name) or TABLE.get(name.upper())


def command_of(argv: Argv) -> Command | None:
    """Return the command or subcommand of a call, or None if it is unknown."""
    command = lookup(argv[0])
    if command is not None and command.subcommands and len(argv) > 1:
        return command.subcommands.get(argv[1].upper())
    return command


def names_by_handler() -> dict[Handler, str]:
    """Map each handler to its command's name in INFO; shared handlers are omitted."""
    names: dict[Handler, str] = {}
    for found in TABLE.values():
        for each in (found, *found.subcommands.values()):
            if names.setdefault(each.handler, each.display_name) != each.display_name:
                names[each.handler] = ""
    return {handler: name for handler, name in names.items() if name}


def fast_handlers() -> frozenset[Handler]:
    """Return the handlers of the FAST commands and SET, whose calls take near-constant time."""
    return frozenset(
        [found.handler for found in TABLE.values() if found.flags & FAST or found.name == b"SET"]
    )


def resolve(argv: Argv) -> Command:
    """Return the command or subcommand that `argv` calls, after checking its arity.

    Raises:
        CommandError: the command or subcommand is unknown, or the argument count is wrong.
    """
    command = TABLE.get(argv[0]) or TABLE.get(argv[0].upper())
    if command is None or command.flags & (INTERNAL | CONNECTION | ADMIN) == INTERNAL:
        raise unknown_command(argv)
    if command.subcommands and len(argv) > 1:
        command = resolve_subcommand(command, argv)
    if not command.accepts(len(argv)):
        raise WrongArity(command.display_name.encode())
    return command


def resolve_logged(argv: Argv) -> Command:
    """Resolve a logged command: like `resolve`, but INTERNAL commands are found too."""
    command = TABLE.get(argv[0])
    return command if command is not None and command.flags & INTERNAL else resolve(argv)


def resolve_subcommand(container: Command, argv: Argv) -> Command:
    """Return the subcommand named by argv[1].

    Raises:
        CommandError: the subcommand is unknown.
    """
    command = container.subcommands.get(argv[1].upper())
    if command is None:
        name = argv[1][:128]
        error = b"ERR unknown subcommand '%b'. Try %b HELP." % (quoted(name), container.name)
        raise CommandError(explained(error, container.name + b"|" + name))
    return command


def keys_of(command: Command, argv: Argv) -> list[bytes]:
    """Return the keys among the arguments; `command` is the result of `resolve(argv)`."""
    first, last, step = command.keys
    if command.flags & MOVABLE_KEYS:
        return [argv[position] for spec in command.specs for position in spec.find(argv)]
    if first == 0:
        return []
    return argv[first : (last + len(argv) if last < 0 else last) + 1 : step]


def unknown_command(argv: Argv) -> CommandError:
    """Return the error for an unknown command, quoting up to 128 bytes of its arguments."""
    shown = b""
    for argument in argv[1:]:
        if len(shown) >= 128:
            break
        shown += b"'%b' " % quoted(argument[: 128 - len(shown)])
    name = argv[0][:128]
    error = b"ERR unknown command '%b', with args beginning with: %b" % (quoted(name), shown)
    return CommandError(explained(error, name))


def acl_categories(flags: int, group: str, explicit: tuple[str, ...]) -> tuple[str, ...]:
    """Return the ACL categories of a command, in Redis' order."""
    chosen = {*explicit, _GROUP_CATEGORIES.get(group, "")}
    chosen.add("fast" if flags & FAST else "slow")
    if flags & WRITE and not flags & (READONLY | SCRIPT):
        chosen.add("write")
    if flags & READONLY and "scripting" not in chosen:
        chosen.add("read")
    if flags & ADMIN:
        chosen.update(("admin", "dangerous"))
    if flags & PUBSUB:
        chosen.add("pubsub")
    if flags & BLOCKING:
        chosen.add("blocking")
    chosen.difference_update([name[1:] for name in explicit if name.startswith("-")])
    return tuple([category for category in ACL_CATEGORIES if category in chosen])


def command[HandlerT: Handler](
    *,
    arity: int,
    flags: int,
    group: str,
    size: SizeRule | None = None,
    name: str = "",
    keys: tuple[int, int, int] = (0, 0, 0),
    access: str = "",
    specs: tuple[KeySpec, ...] = (),
    categories: tuple[str, ...] = (),
    tips: tuple[str, ...] = (),
    in_transaction: Handler | None = None,
    since: int = 0,
    former_arity: int = 0,
    check: Check | None = None,
) -> Callable[[HandlerT], HandlerT]:
    """Declare the decorated function as the handler of a command.

    The texts for COMMAND DOCS are in `respkv.data.commands.docs`.

    Args:
        size: what a call takes beyond its request. Only INTERNAL and CONNECTION commands may omit
            it; the reply of a CONNECTION command that is not FAST then counts as unpredictable.
        name: defaults to the function's name. A subcommand is named like "OBJECT|FREQ", and its
            container must be declared first.
        keys: the key positions, as (first, last, step).
        access: the key-spec flags of those keys, such as "RW access update".
        specs: full key specs, for commands that `keys` and `access` cannot describe.
        categories: ACL categories besides those implied by `flags` and `group`. A "-" prefix
            removes an implied one.
        in_transaction: for a CONNECTION command, the handler that EXEC runs instead.
        since: the semantics that introduced the command, which is refused until they are in use. A
            module's commands have at least its semantics.
        former_arity: if `since` only added arguments, the argument count that was valid before.
        check: for an ADMIN command, a function with which the node that receives a call may refuse
            it before it is logged, by raising CommandError.
    """
    if not specs and keys[0]:
        specs = (KeySpec(access, keys),)
    since = _earliest(group, since)

    def declare(handler: HandlerT) -> HandlerT:
        full_name = name or handler.__name__.rstrip("_").upper()
        _check_group(full_name, group, str(getattr(handler, "__module__", "")))
        rule = size or _default_size(full_name, flags)
        declared = Command(
            full_name,
            handler,
            arity,
            flags | EXPANDS if rule.flags & CREATES else flags,
            specs,
            group,
            acl_categories(flags, group, categories),
            tips,
            in_transaction,
            since,
            former_arity,
            check,
        )
        declared.size = rule
        add(declared)
        return handler

    return declare


def _check_group(name: str, group: str, python_module: str) -> None:
    """In another group, a module's command would not wait for the module's semantics."""
    package, _, inner = python_module.partition(".modules.")
    if package == "respkv.data" and group != (folder := inner.partition(".")[0]):
        raise TypeError(f"{name} must have the group {folder!r}, which is the name of its folder")


def _earliest(group: str, since: int) -> int:
    return max(since, MODULES[group].since) if group in MODULES else since


def _default_size(name: str, flags: int) -> SizeRule:
    if not flags & (INTERNAL | CONNECTION):
        raise TypeError(f"{name} declares no size: see respkv/data/commands/sizes/rules.py")
    return UNPREDICTABLE if flags & (CONNECTION | FAST) == CONNECTION else LITTLE


def container(
    name: str,
    *,
    group: str,
    flags: int = 0,
    arity: int = -2,
    categories: tuple[str, ...] = (),
    tips: tuple[str, ...] = (),
    handler: Handler | None = None,
    since: int = 0,
) -> None:
    """Declare a command with subcommands, which dispatches on argv[1].

    `handler` runs when the container is called without a subcommand, as COMMAND can be.
    """

    def run(subject: Any, argv: Argv) -> Reply:
        chosen = resolve(argv)
        if not chosen.is_subcommand:
            return chosen.own_handler(subject, argv)
        return chosen.handler(subject, argv)

    since = _earliest(group, since)
    # A container is not in its group's category.
    declared = Command(
        name, run, arity, flags, (), group, acl_categories(flags, "", categories), tips, None, since
    )
    if handler is not None:
        declared.own_handler = handler
    add(declared)


def add(declared: Command) -> None:
    """Add a command to the table, or to its container."""
    parent, _, child = declared.name.partition(b"|")
    if child:
        declared.since = max(declared.since, TABLE[parent].since)
        TABLE[parent].subcommands[child] = declared
    else:
        for spelling in (parent, parent.lower()):
            TABLE[spelling] = declared
            intern_name(spelling)
