"""Documentation of the set commands."""

from typing import Final

from respkv.data.commands.docs.text import Text

_DIFFERENCE: Final = "O(K*N) for K sets, the first of N members"
_INTERSECTION: Final = "O(K*N) for K sets, the smallest of N members"
_UNION: Final = "O(N) for N members in all sets together"

TEXTS: Final = {
    "SADD": Text(
        "Insert members into a set and return how many of them are new",
        since="1.0.0",
        complexity="O(M) for M members",
        syntax="key member...",
        history=(("2.4.0", "Several members can be inserted in one call."),),
    ),
    "SCARD": Text(
        "Count a set's members",
        since="1.0.0",
        syntax="key",
    ),
    "SDIFF": Text(
        "Return the members of the first set that are in none of the others",
        since="1.0.0",
        complexity=_DIFFERENCE,
        syntax="key...",
    ),
    "SDIFFSTORE": Text(
        "Write the result of SDIFF to a key and return its size",
        since="1.0.0",
        complexity=_DIFFERENCE,
        syntax="destination:key key#1...",
    ),
    "SINTER": Text(
        "Return the members that all of the sets have in common",
        since="1.0.0",
        complexity=_INTERSECTION,
        syntax="key...",
    ),
    "SINTERCARD": Text(
        "Count the members that all of the sets have in common, up to an optional limit",
        since="7.0.0",
        complexity=_INTERSECTION,
        syntax="numkeys:integer key... [LIMIT limit:integer]",
    ),
    "SINTERSTORE": Text(
        "Write the result of SINTER to a key and return its size",
        since="1.0.0",
        complexity=_INTERSECTION,
        syntax="destination:key key#1...",
    ),
    "SISMEMBER": Text(
        "Return 1 if a set contains the member, otherwise 0",
        since="1.0.0",
        syntax="key member [XX@9.2.0]",
        history=(("9.2.0", "With `XX`, a missing key gives -1."),),
    ),
    "SMEMBERS": Text(
        "Read a whole set",
        since="1.0.0",
        complexity="O(N) for a set of N members",
        syntax="key",
    ),
    "SMISMEMBER": Text(
        "Return 1 or 0 for each given member, according to whether a set contains it",
        since="6.2.0",
        complexity="O(M) for M members",
        syntax="key member...",
    ),
    "SMOVE": Text(
        "Transfer a member between two sets atomically",
        since="1.0.0",
        syntax="source:key destination:key#1 member",
    ),
    "SPOP": Text(
        "Take randomly chosen members out of a set",
        since="1.0.0",
        complexity="O(M) for M members taken",
        syntax="key [count:integer@3.2.0]",
        history=(("3.2.0", "`count` takes several members in one call."),),
    ),
    "SRANDMEMBER": Text(
        "Pick members of a set at random; a negative count allows repeats",
        since="1.0.0",
        complexity="O(M) for M members picked",
        syntax="key [count:integer@2.6.0]",
        history=(("2.6.0", "`count` picks several members in one call."),),
    ),
    "SREM": Text(
        "Delete members from a set and return how many of them existed",
        since="1.0.0",
        complexity="O(M) for M members",
        syntax="key member...",
        history=(("2.4.0", "Several members can be deleted in one call."),),
    ),
    "SSCAN": Text(
        "Return the next batch of a set's members, and the cursor to continue from",
        since="2.8.0",
        complexity="O(COUNT) per call; a small set of integers is returned in one call",
        syntax="key cursor:integer [MATCH pattern] [COUNT count:integer]",
    ),
    "SUNION": Text(
        "Return the members that are in at least one of the sets",
        since="1.0.0",
        complexity=_UNION,
        syntax="key...",
    ),
    "SUNIONSTORE": Text(
        "Write the result of SUNION to a key and return its size",
        since="1.0.0",
        complexity=_UNION,
        syntax="destination:key key#1...",
    ),
}
