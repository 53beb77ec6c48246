"""Commands that run and keep scripts."""

from typing import Final

from respkv.commands.docs.text import Text

TEXTS: Final = {
    "EVAL": Text(
        "Execute a Lua script server side",
        since="2.6.0",
        complexity="Depends on the script that is executed.",
        syntax="script numkeys:integer [key...] [arg...]",
        notes=("We cannot tell how the keys will be used so we assume the worst, RW and UPDATE",),
    ),
    "EVALSHA": Text(
        "Execute a Lua script server side",
        since="2.6.0",
        complexity="Depends on the script that is executed.",
        syntax="sha1 numkeys:integer [key...] [arg...]",
    ),
    "EVALSHA_RO": Text(
        "Execute a read-only Lua script server side",
        since="7.0.0",
        complexity="Depends on the script that is executed.",
        syntax="sha1 numkeys:integer [key...] [arg...]",
    ),
    "EVAL_RO": Text(
        "Execute a read-only Lua script server side",
        since="7.0.0",
        complexity="Depends on the script that is executed.",
        syntax="script numkeys:integer [key...] [arg...]",
        notes=("We cannot tell how the keys will be used so we assume the worst, RO and ACCESS",),
    ),
    "FCALL": Text(
        "Invoke a function",
        since="7.0.0",
        complexity="Depends on the function that is executed.",
        syntax="function numkeys:integer [key...] [arg...]",
        notes=("We cannot tell how the keys will be used so we assume the worst, RW and UPDATE",),
    ),
    "FCALL_RO": Text(
        "Invoke a read-only function",
        since="7.0.0",
        complexity="Depends on the function that is executed.",
        syntax="function numkeys:integer [key...] [arg...]",
        notes=("We cannot tell how the keys will be used so we assume the worst, RO and ACCESS",),
    ),
    "FUNCTION": Text(
        "A container for function commands",
        since="7.0.0",
        complexity="Depends on subcommand.",
    ),
    "FUNCTION|DELETE": Text(
        "Delete a function by name",
        since="7.0.0",
        complexity="O(1)",
        syntax="library-name",
    ),
    "FUNCTION|DUMP": Text(
        "Dump all functions into a serialized binary payload",
        since="7.0.0",
        complexity="O(N) where N is the number of functions",
    ),
    "FUNCTION|FLUSH": Text(
        "Deleting all functions",
        since="7.0.0",
        complexity="O(N) where N is the number of functions deleted",
        syntax="[async(ASYNC | SYNC)]",
    ),
    "FUNCTION|HELP": Text(
        "Show helpful text about the different subcommands",
        since="7.0.0",
        complexity="O(1)",
    ),
    "FUNCTION|KILL": Text(
        "Kill the function currently in execution.",
        since="7.0.0",
        complexity="O(1)",
    ),
    "FUNCTION|LIST": Text(
        "List information about all the functions",
        since="7.0.0",
        complexity="O(N) where N is the number of functions",
        syntax="[LIBRARYNAME library-name-pattern] [WITHCODE]",
    ),
    "FUNCTION|LOAD": Text(
        "Create a function with the given arguments (name, code, description)",
        since="7.0.0",
        complexity="O(1) (considering compilation time is redundant)",
        syntax="[REPLACE] function-code",
    ),
    "FUNCTION|RESTORE": Text(
        "Restore all the functions on the given payload",
        since="7.0.0",
        complexity="O(N) where N is the number of functions on the payload",
        syntax="serialized-value [policy(FLUSH | APPEND | REPLACE)]",
    ),
    "FUNCTION|STATS": Text(
        "Return information about the function currently running (name, description, duration)",
        since="7.0.0",
        complexity="O(1)",
    ),
    "SCRIPT": Text(
        "A container for Lua scripts management commands",
        since="2.6.0",
        complexity="Depends on subcommand.",
    ),
    "SCRIPT|DEBUG": Text(
        "Set the debug mode for executed scripts.",
        since="3.2.0",
        syntax="mode(YES | SYNC | NO)",
    ),
    "SCRIPT|EXISTS": Text(
        "Check existence of scripts in the script cache.",
        since="2.6.0",
        complexity="O(N) with N being the number of scripts to check (so checking a single script "
        "is an O(1) operation).",
        syntax="sha1...",
    ),
    "SCRIPT|FLUSH": Text(
        "Remove all the scripts from the script cache.",
        since="2.6.0",
        complexity="O(N) with N being the number of scripts in cache",
        syntax="[async@6.2.0(ASYNC | SYNC)]",
        history=(("6.2.0", "Added the `ASYNC` and `SYNC` flushing mode modifiers."),),
    ),
    "SCRIPT|HELP": Text(
        "Show helpful text about the different subcommands",
        since="5.0.0",
    ),
    "SCRIPT|KILL": Text(
        "Kill the script currently in execution.",
        since="2.6.0",
    ),
    "SCRIPT|LOAD": Text(
        "Load the specified Lua script into the script cache.",
        since="2.6.0",
        complexity="O(N) with N being the length in bytes of the script body.",
        syntax="script",
    ),
}
