"""Documentation of the HyperLogLog commands."""

from typing import Final

from respkv.data.commands.docs.text import Text

TEXTS: Final = {
    "PFADD": Text(
        "Record elements in a HyperLogLog, and return 1 if that changed it",
        since="2.8.9",
        complexity="O(M) for M elements",
        syntax="key [element...]",
    ),
    "PFCOUNT": Text(
        "Estimate how many distinct elements one or more HyperLogLogs have recorded together",
        since="2.8.9",
        complexity="O(1) for one key with a cached estimate; otherwise a pass over each key's "
        "16,384 registers",
        syntax="key...",
        notes=("The estimate is cached inside the value, so respkv logs this command as a write",),
    ),
    "PFDEBUG": Text(
        "Show a HyperLogLog's encoding or registers, or convert it to the dense encoding",
        since="2.8.9",
        complexity="At most one pass over 16,384 registers",
        syntax="subcommand key",
        system=True,
    ),
    "PFMERGE": Text(
        "Fold HyperLogLogs into the destination, which then estimates their union",
        since="2.8.9",
        complexity="O(K) for K keys, with a pass over each key's 16,384 registers",
        syntax="destkey:key sourcekey:key#1...",
    ),
    "PFSELFTEST": Text(
        "Check that the sparse and dense HyperLogLog encodings agree and estimate accurately",
        since="2.8.9",
        complexity="Constant: the test input has a fixed size",
        system=True,
    ),
}
