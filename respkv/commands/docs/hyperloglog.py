"""Commands on HyperLogLogs."""

from typing import Final

from respkv.commands.docs.text import Text

TEXTS: Final = {
    "PFADD": Text(
        "Adds the specified elements to the specified HyperLogLog.",
        since="2.8.9",
        complexity="O(1) to add every element.",
        syntax="key [element...]",
    ),
    "PFCOUNT": Text(
        "Return the approximated cardinality of the set(s) observed by the HyperLogLog at key(s).",
        since="2.8.9",
        complexity="O(1) with a very small average constant time when called with a single key. "
        "O(N) with N being the number of keys, and much bigger constant times, when called with "
        "multiple keys.",
        syntax="key...",
        notes=(
            "RW because it may change the internal representation of the key, and propagate to "
            "replicas",
        ),
    ),
    "PFDEBUG": Text(
        "Internal commands for debugging HyperLogLog values",
        since="2.8.9",
        complexity="N/A",
        syntax="subcommand key",
        system=True,
    ),
    "PFMERGE": Text(
        "Merge N different HyperLogLogs into a single one.",
        since="2.8.9",
        complexity="O(N) to merge N HyperLogLogs, but with high constant times.",
        syntax="destkey:key sourcekey:key#1...",
    ),
    "PFSELFTEST": Text(
        "An internal command for testing HyperLogLog values",
        since="2.8.9",
        complexity="N/A",
        system=True,
    ),
}
