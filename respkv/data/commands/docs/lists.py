"""Documentation of the list commands."""

from typing import Final

from respkv.data.commands.docs.text import FRACTIONAL_TIMEOUT, Text

_MANY: Final = "O(K + M) for K keys and M elements taken"
_POSITION: Final = (
    "O(1); after LINSERT or LREM in the middle of N elements, an O(N) walk over blocks of up to "
    "128 elements"
)
_PUSH: Final = "O(M) for M elements added"
_COUNT: Final = "`count` takes several elements in one call."
_SEVERAL: Final = "Several elements can be added in one call."

TEXTS: Final = {
    "BLMOVE": Text(
        "Run LMOVE, blocking while the source list is empty",
        since="6.2.0",
        syntax="source:key destination:key#1 wherefrom(LEFT | RIGHT) whereto(LEFT | RIGHT) "
        "timeout:double",
    ),
    "BLMPOP": Text(
        "Run LMPOP, blocking while all of the lists are empty",
        since="7.0.0",
        complexity=_MANY,
        syntax="timeout:double numkeys:integer key... where(LEFT | RIGHT) [COUNT count:integer]",
    ),
    "BLPOP": Text(
        "Take the head of the first non-empty list, blocking while all are empty",
        since="2.0.0",
        complexity="O(K) for K keys",
        syntax="key... timeout:double",
        history=(("6.0.0", FRACTIONAL_TIMEOUT),),
    ),
    "BRPOP": Text(
        "Take the tail of the first non-empty list, blocking while all are empty",
        since="2.0.0",
        complexity="O(K) for K keys",
        syntax="key... timeout:double",
        history=(("6.0.0", FRACTIONAL_TIMEOUT),),
    ),
    "BRPOPLPUSH": Text(
        "Run RPOPLPUSH, blocking while the source list is empty",
        since="2.2.0",
        syntax="source:key destination:key#1 timeout:double",
        history=(("6.0.0", FRACTIONAL_TIMEOUT),),
        deprecated=("6.2.0", "`BLMOVE ... RIGHT LEFT`"),
    ),
    "LINDEX": Text(
        "Read the list element at a position; negative positions count from the tail",
        since="1.0.0",
        complexity=_POSITION,
        syntax="key index:integer",
    ),
    "LINSERT": Text(
        "Add an element next to the first occurrence of a pivot in a list",
        since="2.2.0",
        complexity="O(N) for N elements ahead of the pivot",
        syntax="key where(BEFORE | AFTER) pivot element",
    ),
    "LLEN": Text(
        "Count a list's elements",
        since="1.0.0",
        syntax="key",
    ),
    "LMOVE": Text(
        "Transfer one element from either end of a list to either end of another, or of the same "
        "list",
        since="6.2.0",
        syntax="source:key destination:key#1 wherefrom(LEFT | RIGHT) whereto(LEFT | RIGHT)",
    ),
    "LMPOP": Text(
        "Take elements from one end of the first non-empty list",
        since="7.0.0",
        complexity=_MANY,
        syntax="numkeys:integer key... where(LEFT | RIGHT) [COUNT count:integer]",
    ),
    "LPOP": Text(
        "Take one or more elements from the head of a list",
        since="1.0.0",
        complexity="O(M) for M elements taken",
        syntax="key [count:integer@6.2.0]",
        history=(("6.2.0", _COUNT),),
    ),
    "LPOS": Text(
        "Search a list for a value and return the positions where it occurs",
        since="6.0.6",
        complexity="O(N) for N elements searched, at most MAXLEN",
        syntax="key element [RANK rank:integer] [COUNT num-matches:integer] [MAXLEN len:integer]",
    ),
    "LPUSH": Text(
        "Add elements at the head of a list, creating the list if needed",
        since="1.0.0",
        complexity=_PUSH,
        syntax="key element...",
        history=(("2.4.0", _SEVERAL),),
    ),
    "LPUSHX": Text(
        "Add elements at the head of an existing list",
        since="2.2.0",
        complexity=_PUSH,
        syntax="key element...",
        history=(("4.0.0", _SEVERAL),),
    ),
    "LRANGE": Text(
        "Read the list elements between two positions, inclusive",
        since="1.0.0",
        complexity="O(M) for M elements returned, plus the cost of LINDEX for the first",
        syntax="key start:integer stop:integer",
    ),
    "LREM": Text(
        "Delete occurrences of a value from a list, searching from the head or the tail",
        since="1.0.0",
        complexity="O(N) for N elements searched",
        syntax="key count:integer element",
    ),
    "LSET": Text(
        "Overwrite the list element at a position",
        since="1.0.0",
        complexity=_POSITION,
        syntax="key index:integer element",
    ),
    "LTRIM": Text(
        "Keep only the list elements between two positions, inclusive",
        since="1.0.0",
        complexity="O(M) for the M elements removed or the M kept, whichever are fewer",
        syntax="key start:integer stop:integer",
    ),
    "RPOP": Text(
        "Take one or more elements from the tail of a list",
        since="1.0.0",
        complexity="O(M) for M elements taken",
        syntax="key [count:integer@6.2.0]",
        history=(("6.2.0", _COUNT),),
    ),
    "RPOPLPUSH": Text(
        "Transfer the tail of a list to the head of another, or of the same list",
        since="1.2.0",
        syntax="source:key destination:key#1",
        deprecated=("6.2.0", "`LMOVE ... RIGHT LEFT`"),
    ),
    "RPUSH": Text(
        "Add elements at the tail of a list, creating the list if needed",
        since="1.0.0",
        complexity=_PUSH,
        syntax="key element...",
        history=(("2.4.0", _SEVERAL),),
    ),
    "RPUSHX": Text(
        "Add elements at the tail of an existing list",
        since="2.2.0",
        complexity=_PUSH,
        syntax="key element...",
        history=(("4.0.0", _SEVERAL),),
    ),
}
