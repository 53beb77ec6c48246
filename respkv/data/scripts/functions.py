"""FUNCTION and FCALL, as in Redis 7.0; function libraries are replicated state."""

from typing import Final

from respkv.base.errors import BadSubcommand, CommandError, NotAnInteger, quoted
from respkv.data.commands.common.glob import matcher
from respkv.data.commands.introspection.help import declare_help
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.sizes.rules import LITTLE, UNPREDICTABLE
from respkv.data.commands.table import (
    DENYOOM,
    HOST_DEPENDENT,
    NO_MANDATORY_KEYS,
    NOSCRIPT,
    READONLY,
    SCRIPT,
    SKIP_MONITOR,
    STALE,
    UNORDERED,
    WRITE,
    Argv,
    command,
    container,
)
from respkv.data.keyspace.cluster_wide.functions import Function, Libraries, Library
from respkv.data.keyspace.cluster_wide.versioned import ALL, DROP, PUT
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.rdb.functions import dump_libraries, load_libraries
from respkv.data.scripts.invoke import call, count_of_keys
from respkv.data.scripts.libraries import change, check_names, claim_names, load
from respkv.data.scripts.shebang import FLAGS, library_name_of
from respkv.data.wire.reply import OK, Reply, SetReply

_CHANGES: Final = WRITE | NOSCRIPT | HOST_DEPENDENT
_TIPS: Final = ("request_policy:all_shards", "response_policy:all_succeeded")

container("FUNCTION", group="scripting", flags=HOST_DEPENDENT)


@command(name="FUNCTION|LOAD", arity=-3, flags=_CHANGES | DENYOOM, group="scripting", tips=_TIPS,
         size=LITTLE)  # fmt: skip
def function_load(keyspace: Keyspace, argv: Argv) -> Reply:
    code = argv[-1]
    for word in argv[2:-1]:
        if word.upper() != b"REPLACE":
            raise CommandError(b"ERR Unknown option given: " + quoted(word))
    name = library_name_of(code)
    if len(argv) == 3 and name in keyspace.libraries.by_name:
        raise CommandError(b"ERR Library '%b' already exists" % name)
    library = load(keyspace, name, code)
    check_names(keyspace.libraries, [library])
    change(keyspace, PUT, [library.pack()])
    return name


@command(name="FUNCTION|DELETE", arity=3, flags=_CHANGES, group="scripting", tips=_TIPS,
         size=LITTLE)  # fmt: skip
def function_delete(keyspace: Keyspace, argv: Argv) -> Reply:
    if argv[2] not in keyspace.libraries.by_name:
        raise CommandError(b"ERR Library not found")
    change(keyspace, DROP, [argv[2]])
    return OK


@command(name="FUNCTION|FLUSH", arity=-2, flags=_CHANGES, group="scripting", tips=_TIPS,
         size=LITTLE)  # fmt: skip
def function_flush(keyspace: Keyspace, argv: Argv) -> Reply:
    _check_length(argv, 3)
    if len(argv) == 3 and argv[2].upper() not in (b"SYNC", b"ASYNC"):
        raise CommandError(b"ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
    if keyspace.libraries.by_name:
        change(keyspace, ALL, [])
    return OK


def _check_length(argv: Argv, longest: int) -> None:
    if len(argv) > longest:
        raise BadSubcommand(b"FUNCTION", argv[1])


@command(name="FUNCTION|LIST", arity=-2, flags=NOSCRIPT, group="scripting", tips=UNORDERED,
         size=UNPREDICTABLE)  # fmt: skip
def function_list(keyspace: Keyspace, argv: Argv) -> Reply:
    with_code = False
    pattern = None
    words = iter(argv[2:])
    for word in words:
        if not with_code and word.upper() == b"WITHCODE":
            with_code = True
        elif pattern is None and word.upper() == b"LIBRARYNAME":
            pattern = next(words, None)
            if pattern is None:
                raise CommandError(b"ERR library name argument was not given")
        else:
            raise CommandError(b"ERR Unknown argument " + quoted(word))
    matches = matcher(b"*" if pattern is None else pattern.lower())
    return [
        _describe(library, with_code)
        for library in keyspace.libraries.by_name.values()
        if matches(library.name.lower())
    ]


def _describe(library: Library, with_code: bool) -> Reply:
    reply: dict[bytes, Reply] = {
        b"library_name": library.name,
        b"engine": b"LUA",
        b"functions": [_describe_function(function) for function in library.functions],
    }
    if with_code:
        reply[b"library_code"] = library.code
    return reply


def _describe_function(function: Function) -> Reply:
    flags = [name.decode() for name, flag in FLAGS.items() if function.flags & flag]
    return {
        b"name": function.name,
        b"description": function.description,
        b"flags": SetReply(flags),
    }


@command(name="FUNCTION|DUMP", arity=2, flags=NOSCRIPT, group="scripting", size=UNPREDICTABLE)
def function_dump(keyspace: Keyspace, argv: Argv) -> Reply:
    return dump_libraries([library.code for library in keyspace.libraries.by_name.values()])


@command(name="FUNCTION|RESTORE", arity=-3, flags=_CHANGES | DENYOOM, group="scripting", tips=_TIPS,
         size=LITTLE)  # fmt: skip
def function_restore(keyspace: Keyspace, argv: Argv) -> Reply:
    _check_length(argv, 4)
    policy = argv[3].upper() if len(argv) == 4 else b"APPEND"
    if policy not in (b"FLUSH", b"APPEND", b"REPLACE"):
        raise CommandError(
            b"ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE."
        )
    existing = Libraries() if policy == b"FLUSH" else keyspace.libraries
    restored: dict[bytes, Library] = {}
    taken: set[bytes] = set()
    for code in load_libraries(argv[2]):
        name = library_name_of(code)
        if name in restored:
            raise CommandError(b"ERR Library '%b' already exists" % name)
        restored[name] = load(keyspace, name, code)
        claim_names(taken, restored[name])
    if policy == b"APPEND":
        for name in restored:
            if name in existing.by_name:
                raise CommandError(b"ERR Library %b already exists" % name)
    libraries = list(restored.values())
    check_names(existing, libraries)
    change(keyspace, ALL if policy == b"FLUSH" else PUT, [each.pack() for each in libraries])
    return OK


declare_help("FUNCTION", group="scripting")


def _call(keyspace: Keyspace, argv: Argv, read_only: bool) -> Reply:
    function = keyspace.libraries.find(argv[1])
    if function is None:
        raise CommandError(b"ERR Function not found")
    try:
        count = count_of_keys(argv)
    except NotAnInteger:
        raise CommandError(b"ERR Bad number of keys provided") from None
    return call(keyspace, function, count, argv, read_only)


_FLAGS: Final = NOSCRIPT | STALE | SKIP_MONITOR | NO_MANDATORY_KEYS | SCRIPT


@command(arity=-3, flags=_FLAGS | WRITE, group="scripting",
         specs=(KeySpec("RW access update", (2, 0, 1), counted=True),), size=UNPREDICTABLE)  # fmt: skip
def fcall(keyspace: Keyspace, argv: Argv) -> Reply:
    return _call(keyspace, argv, read_only=False)


@command(arity=-3, flags=_FLAGS | READONLY, group="scripting",
         specs=(KeySpec("RO access", (2, 0, 1), counted=True),), size=UNPREDICTABLE)  # fmt: skip
def fcall_ro(keyspace: Keyspace, argv: Argv) -> Reply:
    return _call(keyspace, argv, read_only=True)
