"""Commands on sets."""

from typing import Final

from respkv.commands.docs.text import Text

TEXTS: Final = {
    "SADD": Text(
        "Add one or more members to a set",
        since="1.0.0",
        complexity="O(1) for each element added, so O(N) to add N elements when the command is "
        "called with multiple arguments.",
        syntax="key member...",
        history=(("2.4.0", "Accepts multiple `member` arguments."),),
    ),
    "SCARD": Text(
        "Get the number of members in a set",
        since="1.0.0",
        syntax="key",
    ),
    "SDIFF": Text(
        "Subtract multiple sets",
        since="1.0.0",
        complexity="O(N) where N is the total number of elements in all given sets.",
        syntax="key...",
    ),
    "SDIFFSTORE": Text(
        "Subtract multiple sets and store the resulting set in a key",
        since="1.0.0",
        complexity="O(N) where N is the total number of elements in all given sets.",
        syntax="destination:key key#1...",
    ),
    "SINTER": Text(
        "Intersect multiple sets",
        since="1.0.0",
        complexity="O(N*M) worst case where N is the cardinality of the smallest set and M is the "
        "number of sets.",
        syntax="key...",
    ),
    "SINTERCARD": Text(
        "Intersect multiple sets and return the cardinality of the result",
        since="7.0.0",
        complexity="O(N*M) worst case where N is the cardinality of the smallest set and M is the "
        "number of sets.",
        syntax="numkeys:integer key... [LIMIT limit:integer]",
    ),
    "SINTERSTORE": Text(
        "Intersect multiple sets and store the resulting set in a key",
        since="1.0.0",
        complexity="O(N*M) worst case where N is the cardinality of the smallest set and M is the "
        "number of sets.",
        syntax="destination:key key#1...",
    ),
    "SISMEMBER": Text(
        "Determine if a given value is a member of a set",
        since="1.0.0",
        syntax="key member",
    ),
    "SMEMBERS": Text(
        "Get all the members in a set",
        since="1.0.0",
        complexity="O(N) where N is the set cardinality.",
        syntax="key",
    ),
    "SMISMEMBER": Text(
        "Returns the membership associated with the given elements for a set",
        since="6.2.0",
        complexity="O(N) where N is the number of elements being checked for membership",
        syntax="key member...",
    ),
    "SMOVE": Text(
        "Move a member from one set to another",
        since="1.0.0",
        syntax="source:key destination:key#1 member",
    ),
    "SPOP": Text(
        "Remove and return one or multiple random members from a set",
        since="1.0.0",
        complexity="Without the count argument O(1), otherwise O(N) where N is the value of the "
        "passed count.",
        syntax="key [count:integer@3.2.0]",
        history=(("3.2.0", "Added the `count` argument."),),
    ),
    "SRANDMEMBER": Text(
        "Get one or multiple random members from a set",
        since="1.0.0",
        complexity="Without the count argument O(1), otherwise O(N) where N is the absolute value "
        "of the passed count.",
        syntax="key [count:integer@2.6.0]",
        history=(("2.6.0", "Added the optional `count` argument."),),
    ),
    "SREM": Text(
        "Remove one or more members from a set",
        since="1.0.0",
        complexity="O(N) where N is the number of members to be removed.",
        syntax="key member...",
        history=(("2.4.0", "Accepts multiple `member` arguments."),),
    ),
    "SSCAN": Text(
        "Incrementally iterate Set elements",
        since="2.8.0",
        complexity="O(1) for every call. O(N) for a complete iteration, including enough command "
        "calls for the cursor to return back to 0. N is the number of elements inside the "
        "collection..",
        syntax="key cursor:integer [MATCH pattern] [COUNT count:integer]",
    ),
    "SUNION": Text(
        "Add multiple sets",
        since="1.0.0",
        complexity="O(N) where N is the total number of elements in all given sets.",
        syntax="key...",
    ),
    "SUNIONSTORE": Text(
        "Add multiple sets and store the resulting set in a key",
        since="1.0.0",
        complexity="O(N) where N is the total number of elements in all given sets.",
        syntax="destination:key key#1...",
    ),
}
