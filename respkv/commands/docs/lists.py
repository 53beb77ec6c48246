"""Commands on lists."""

from typing import Final

from respkv.commands.docs.text import Text

TEXTS: Final = {
    "BLMOVE": Text(
        "Pop an element from a list, push it to another list and return it; or block until one is "
        "available",
        since="6.2.0",
        syntax="source:key destination:key#1 wherefrom(LEFT | RIGHT) whereto(LEFT | RIGHT) "
        "timeout:double",
    ),
    "BLMPOP": Text(
        "Pop elements from a list, or block until one is available",
        since="7.0.0",
        complexity="O(N+M) where N is the number of provided keys and M is the number of elements "
        "returned.",
        syntax="timeout:double numkeys:integer key... where(LEFT | RIGHT) [COUNT count:integer]",
    ),
    "BLPOP": Text(
        "Remove and get the first element in a list, or block until one is available",
        since="2.0.0",
        complexity="O(N) where N is the number of provided keys.",
        syntax="key... timeout:double",
        history=(("6.0.0", "`timeout` is interpreted as a double instead of an integer."),),
    ),
    "BRPOP": Text(
        "Remove and get the last element in a list, or block until one is available",
        since="2.0.0",
        complexity="O(N) where N is the number of provided keys.",
        syntax="key... timeout:double",
        history=(("6.0.0", "`timeout` is interpreted as a double instead of an integer."),),
    ),
    "BRPOPLPUSH": Text(
        "Pop an element from a list, push it to another list and return it; or block until one is "
        "available",
        since="2.2.0",
        syntax="source:key destination:key#1 timeout:double",
        history=(("6.0.0", "`timeout` is interpreted as a double instead of an integer."),),
        deprecated=("6.2.0", "`BLMOVE` with the `RIGHT` and `LEFT` arguments"),
    ),
    "LINDEX": Text(
        "Get an element from a list by its index",
        since="1.0.0",
        complexity="O(N) where N is the number of elements to traverse to get to the element at "
        "index. This makes asking for the first or the last element of the list O(1).",
        syntax="key index:integer",
    ),
    "LINSERT": Text(
        "Insert an element before or after another element in a list",
        since="2.2.0",
        complexity="O(N) where N is the number of elements to traverse before seeing the value "
        "pivot. This means that inserting somewhere on the left end on the list (head) can be "
        "considered O(1) and inserting somewhere on the right end (tail) is O(N).",
        syntax="key where(BEFORE | AFTER) pivot element",
    ),
    "LLEN": Text(
        "Get the length of a list",
        since="1.0.0",
        syntax="key",
    ),
    "LMOVE": Text(
        "Pop an element from a list, push it to another list and return it",
        since="6.2.0",
        syntax="source:key destination:key#1 wherefrom(LEFT | RIGHT) whereto(LEFT | RIGHT)",
    ),
    "LMPOP": Text(
        "Pop elements from a list",
        since="7.0.0",
        complexity="O(N+M) where N is the number of provided keys and M is the number of elements "
        "returned.",
        syntax="numkeys:integer key... where(LEFT | RIGHT) [COUNT count:integer]",
    ),
    "LPOP": Text(
        "Remove and get the first elements in a list",
        since="1.0.0",
        complexity="O(N) where N is the number of elements returned",
        syntax="key [count:integer@6.2.0]",
        history=(("6.2.0", "Added the `count` argument."),),
    ),
    "LPOS": Text(
        "Return the index of matching elements on a list",
        since="6.0.6",
        complexity="O(N) where N is the number of elements in the list, for the average case. "
        "When searching for elements near the head or the tail of the list, or when the MAXLEN "
        "option is provided, the command may run in constant time.",
        syntax="key element [RANK rank:integer] [COUNT num-matches:integer] [MAXLEN len:integer]",
    ),
    "LPUSH": Text(
        "Prepend one or multiple elements to a list",
        since="1.0.0",
        complexity="O(1) for each element added, so O(N) to add N elements when the command is "
        "called with multiple arguments.",
        syntax="key element...",
        history=(("2.4.0", "Accepts multiple `element` arguments."),),
    ),
    "LPUSHX": Text(
        "Prepend an element to a list, only if the list exists",
        since="2.2.0",
        complexity="O(1) for each element added, so O(N) to add N elements when the command is "
        "called with multiple arguments.",
        syntax="key element...",
        history=(("4.0.0", "Accepts multiple `element` arguments."),),
    ),
    "LRANGE": Text(
        "Get a range of elements from a list",
        since="1.0.0",
        complexity="O(S+N) where S is the distance of start offset from HEAD for small lists, "
        "from nearest end (HEAD or TAIL) for large lists; and N is the number of elements in the "
        "specified range.",
        syntax="key start:integer stop:integer",
    ),
    "LREM": Text(
        "Remove elements from a list",
        since="1.0.0",
        complexity="O(N+M) where N is the length of the list and M is the number of elements "
        "removed.",
        syntax="key count:integer element",
    ),
    "LSET": Text(
        "Set the value of an element in a list by its index",
        since="1.0.0",
        complexity="O(N) where N is the length of the list. Setting either the first or the last "
        "element of the list is O(1).",
        syntax="key index:integer element",
    ),
    "LTRIM": Text(
        "Trim a list to the specified range",
        since="1.0.0",
        complexity="O(N) where N is the number of elements to be removed by the operation.",
        syntax="key start:integer stop:integer",
    ),
    "RPOP": Text(
        "Remove and get the last elements in a list",
        since="1.0.0",
        complexity="O(N) where N is the number of elements returned",
        syntax="key [count:integer@6.2.0]",
        history=(("6.2.0", "Added the `count` argument."),),
    ),
    "RPOPLPUSH": Text(
        "Remove the last element in a list, prepend it to another list and return it",
        since="1.2.0",
        syntax="source:key destination:key#1",
        deprecated=("6.2.0", "`LMOVE` with the `RIGHT` and `LEFT` arguments"),
    ),
    "RPUSH": Text(
        "Append one or multiple elements to a list",
        since="1.0.0",
        complexity="O(1) for each element added, so O(N) to add N elements when the command is "
        "called with multiple arguments.",
        syntax="key element...",
        history=(("2.4.0", "Accepts multiple `element` arguments."),),
    ),
    "RPUSHX": Text(
        "Append an element to a list, only if the list exists",
        since="2.2.0",
        complexity="O(1) for each element added, so O(N) to add N elements when the command is "
        "called with multiple arguments.",
        syntax="key element...",
        history=(("4.0.0", "Accepts multiple `element` arguments."),),
    ),
}
