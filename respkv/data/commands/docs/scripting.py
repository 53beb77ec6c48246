"""Documentation of the commands for Lua scripts and functions."""

from typing import Final

from respkv.data.commands.docs.text import BY_SUBCOMMAND, HELP_SUMMARY, Text

_LUA: Final = "The cost of the Lua code and of the commands that it calls"
_FUNCTIONS: Final = "O(N) for N loaded functions"
_COMPILE: Final = (
    "The cost of compiling and running the library code, plus O(N) for N loaded functions"
)
_WRITES: Final = "Lua code may read and write any key that it declares"
_READS: Final = "Lua code may read any key that it declares"

TEXTS: Final = {
    "EVAL": Text(
        "Run Lua source code atomically on the leader, and replicate the writes that it makes",
        since="2.6.0",
        complexity=_LUA,
        syntax="script numkeys:integer [key...] [arg...]",
        notes=(_WRITES,),
    ),
    "EVALSHA": Text(
        "Run a cached script, named by its SHA-1 digest, as EVAL does",
        since="2.6.0",
        complexity=_LUA,
        syntax="sha1 numkeys:integer [key...] [arg...]",
    ),
    "EVALSHA_RO": Text(
        "Run a cached script, named by its SHA-1 digest, and refuse any write that it attempts",
        since="7.0.0",
        complexity=_LUA,
        syntax="sha1 numkeys:integer [key...] [arg...]",
    ),
    "EVAL_RO": Text(
        "Run Lua source code, and refuse any write that it attempts",
        since="7.0.0",
        complexity=_LUA,
        syntax="script numkeys:integer [key...] [arg...]",
        notes=(_READS,),
    ),
    "FCALL": Text(
        "Run a library function atomically on the leader, and replicate the writes that it makes",
        since="7.0.0",
        complexity=_LUA,
        syntax="function numkeys:integer [key...] [arg...]",
        notes=(_WRITES,),
    ),
    "FCALL_RO": Text(
        "Run a library function that has the no-writes flag",
        since="7.0.0",
        complexity=_LUA,
        syntax="function numkeys:integer [key...] [arg...]",
        notes=(_READS,),
    ),
    "FUNCTION": Text(
        "Manage the Lua function libraries, which are replicated with the data",
        since="7.0.0",
        complexity=BY_SUBCOMMAND,
    ),
    "FUNCTION|DELETE": Text(
        "Remove a library and all of its functions",
        since="7.0.0",
        complexity=_FUNCTIONS,
        syntax="library-name",
    ),
    "FUNCTION|DUMP": Text(
        "Serialize all libraries for FUNCTION RESTORE on respkv or Redis",
        since="7.0.0",
        complexity="O(N) for N bytes of source code",
    ),
    "FUNCTION|FLUSH": Text(
        "Remove every library; ASYNC and SYNC make no difference",
        since="7.0.0",
        complexity=_FUNCTIONS,
        syntax="[async(ASYNC | SYNC)]",
    ),
    "FUNCTION|HELP": Text(
        HELP_SUMMARY,
        since="7.0.0",
    ),
    "FUNCTION|KILL": Text(
        "Abort a running function, unless it has already written",
        since="7.0.0",
    ),
    "FUNCTION|LIST": Text(
        "Describe the libraries and their functions, optionally with source code",
        since="7.0.0",
        complexity=_FUNCTIONS,
        syntax="[LIBRARYNAME library-name-pattern] [WITHCODE]",
    ),
    "FUNCTION|LOAD": Text(
        "Compile a Lua library and register its functions on all nodes",
        since="7.0.0",
        complexity=_COMPILE,
        syntax="[REPLACE] function-code",
    ),
    "FUNCTION|RESTORE": Text(
        "Load the libraries from a FUNCTION DUMP payload",
        since="7.0.0",
        complexity=_COMPILE,
        syntax="serialized-value [policy(FLUSH | APPEND | REPLACE)]",
    ),
    "FUNCTION|STATS": Text(
        "Report the function that is running on this node, and count libraries and functions",
        since="7.0.0",
    ),
    "SCRIPT": Text(
        "Manage the script cache and running scripts",
        since="2.6.0",
        complexity=BY_SUBCOMMAND,
    ),
    "SCRIPT|DEBUG": Text(
        "Accept NO and refuse YES and SYNC, because respkv has no Lua debugger",
        since="3.2.0",
        syntax="mode(YES | SYNC | NO)",
    ),
    "SCRIPT|EXISTS": Text(
        "Return 1 for each SHA-1 digest whose script is cached, and 0 for the others",
        since="2.6.0",
        complexity="O(N) for N digests",
        syntax="sha1...",
    ),
    "SCRIPT|FLUSH": Text(
        "Empty the script cache",
        since="2.6.0",
        complexity="O(N) for N cached scripts",
        syntax="[async@6.2.0(ASYNC | SYNC)]",
        history=(("6.2.0", "`ASYNC` and `SYNC` are accepted; respkv treats them alike."),),
    ),
    "SCRIPT|HELP": Text(
        HELP_SUMMARY,
        since="5.0.0",
    ),
    "SCRIPT|KILL": Text(
        "Abort a running script, unless it has already written",
        since="2.6.0",
    ),
    "SCRIPT|LOAD": Text(
        "Cache a script without running it, and return its SHA-1 digest",
        since="2.6.0",
        complexity="O(N) for N bytes of source code",
        syntax="script",
    ),
    "SCRIPT|SHOW": Text(
        "Return the source of a cached script",
        since="8.0.0",
        syntax="sha1",
    ),
}
