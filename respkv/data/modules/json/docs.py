"""Documentation of the JSON commands."""

from typing import Final

from respkv.data.commands.docs.text import BY_SUBCOMMAND, HELP_SUMMARY, Text


def _text(summary: str, syntax: str) -> Text:
    complexity = "O(N) for N bytes of the document; if it was used recently, of the selected values"
    return Text(summary, since="8.0.0", complexity=complexity, syntax=syntax)


TEXTS: Final = {
    "JSON.ARRAPPEND": _text("Add values to the end of each selected array", "key path value..."),
    "JSON.ARRINDEX": _text(
        "Find the first position of a value in each selected array",
        "key path value [range(start:integer [stop:integer])]",
    ),
    "JSON.ARRINSERT": _text(
        "Add values before a position in each selected array", "key path index:integer value..."
    ),
    "JSON.ARRLEN": _text("Count the elements of each selected array", "key [path]"),
    "JSON.ARRPOP": _text(
        "Take one element out of each selected array, by default the last",
        "key [position(path [index:integer])]",
    ),
    "JSON.ARRTRIM": _text(
        "Keep only a range of each selected array", "key path start:integer stop:integer"
    ),
    "JSON.CLEAR": _text(
        "Empty the selected arrays and objects, and make the selected numbers 0", "key [path]"
    ),
    "JSON.DEBUG": Text("Inspect how documents are stored", since="8.0.0", complexity=BY_SUBCOMMAND),
    "JSON.DEBUG|HELP": Text(HELP_SUMMARY, since="8.0.0"),
    "JSON.DEBUG|MEMORY": _text("Return the size of each selected value's text", "key [path]"),
    "JSON.DEL": _text("Remove the selected values, or without a path the key", "key [path]"),
    "JSON.FORGET": _text("The same as JSON.DEL", "key [path]"),
    "JSON.GET": _text(
        "Return a document, or the selected values, as text",
        "key [INDENT indent] [NEWLINE newline] [SPACE space] [path...]",
    ),
    "JSON.MERGE": _text("Apply a merge patch (RFC 7396) to the selected values", "key path value"),
    "JSON.MGET": _text("Return what one path selects in several documents", "key... path"),
    "JSON.MSET": _text("Do several JSON.SETs, all or none", "triplet(key path value)..."),
    "JSON.NUMINCRBY": _text("Add to each selected number", "key path value:double"),
    "JSON.NUMMULTBY": _text("Multiply each selected number", "key path value:double"),
    "JSON.NUMPOWBY": _text("Raise each selected number to a power", "key path value:double"),
    "JSON.OBJKEYS": _text("List the names in each selected object", "key [path]"),
    "JSON.OBJLEN": _text("Count the members of each selected object", "key [path]"),
    "JSON.RESP": _text("Return the selected values as nested arrays", "key [path]"),
    "JSON.SET": _text(
        "Store a document, replace the selected values, or add a member to an object",
        "key path value [condition(NX | XX)]",
    ),
    "JSON.STRAPPEND": _text("Extend each selected string", "key [path] value"),
    "JSON.STRLEN": _text("Count the bytes of each selected string", "key [path]"),
    "JSON.TOGGLE": _text("Negate each selected boolean", "key [path]"),
    "JSON.TYPE": _text("Name the type of each selected value", "key [path]"),
}
