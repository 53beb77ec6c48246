"""Documentation of the sorted set commands."""

from typing import Final

from respkv.data.commands.docs.text import FRACTIONAL_TIMEOUT, Text

_MANY: Final = "O(K + M) for K keys and M members taken"
_SEARCH: Final = "O(log N) for a sorted set of N members"
_READ: Final = "O(log N + M) to return M members of N"
_DELETE: Final = "O(log N + M) to delete M members of N"
_DIFFERENCE: Final = (
    "O(K*N + M log M) for K inputs, the first of N members, and M members in the result"
)
_INTERSECTION: Final = (
    "O(K*N + M log M) for K inputs, the smallest of N members, and M members in the result"
)
_UNION: Final = "O(N + M log M) for N members in all inputs together, and M members in the result"
_XX: Final = ("9.2.0", "With `XX`, a missing key gives null instead of an empty array.")

TEXTS: Final = {
    "BZMPOP": Text(
        "Run ZMPOP, blocking while all of the sorted sets are empty",
        since="7.0.0",
        complexity=_MANY,
        syntax="timeout:double numkeys:integer key... where(MIN | MAX) [COUNT count:integer]",
    ),
    "BZPOPMAX": Text(
        "Take the highest-scoring member of the first non-empty sorted set, blocking while all "
        "are empty",
        since="5.0.0",
        complexity="O(K) for K keys",
        syntax="key... timeout:double",
        history=(("6.0.0", FRACTIONAL_TIMEOUT),),
    ),
    "BZPOPMIN": Text(
        "Take the lowest-scoring member of the first non-empty sorted set, blocking while all are "
        "empty",
        since="5.0.0",
        complexity="O(K) for K keys",
        syntax="key... timeout:double",
        history=(("6.0.0", FRACTIONAL_TIMEOUT),),
    ),
    "ZADD": Text(
        "Insert members into a sorted set, or change their scores",
        since="1.2.0",
        complexity="O(M log N) to write M members of N",
        syntax="key [condition(NX | XX)@3.0.2] [comparison(GT | LT)@6.2.0] [CH=change@3.0.2] "
        "[INCR=increment@3.0.2] score_member(score:double member)...",
        history=(
            ("2.4.0", "Several members can be written in one call."),
            (
                "3.0.2",
                "`NX` only adds, `XX` only updates, `CH` also counts updated members, and `INCR` "
                "adds to the score.",
            ),
            ("6.2.0", "`GT` and `LT` update a score only if it would rise or fall, respectively."),
        ),
    ),
    "ZCARD": Text(
        "Count a sorted set's members",
        since="1.2.0",
        syntax="key",
    ),
    "ZCOUNT": Text(
        "Count the members whose scores lie between two bounds",
        since="2.0.0",
        complexity=_SEARCH,
        syntax="key min:double max:double",
    ),
    "ZDIFF": Text(
        "Return the members of the first sorted set that are in none of the others",
        since="6.2.0",
        complexity=_DIFFERENCE,
        syntax="numkeys:integer key... [WITHSCORES]",
    ),
    "ZDIFFSTORE": Text(
        "Write the result of ZDIFF to a key and return its size",
        since="6.2.0",
        complexity=_DIFFERENCE,
        syntax="destination:key numkeys:integer key#1...",
    ),
    "ZINCRBY": Text(
        "Add a number to a member's score, which counts as 0 if the member is missing",
        since="1.2.0",
        complexity=_SEARCH,
        syntax="key increment:integer member",
    ),
    "ZINTER": Text(
        "Return the members that all of the sorted sets have in common, combining their scores",
        since="6.2.0",
        complexity=_INTERSECTION,
        syntax="numkeys:integer key... [WEIGHTS weight:integer...] "
        "[AGGREGATE aggregate(SUM | MIN | MAX | COUNT@8.8.0)] [WITHSCORES]",
    ),
    "ZINTERCARD": Text(
        "Count the members that all of the sorted sets have in common, up to an optional limit",
        since="7.0.0",
        complexity="O(K*N) for K inputs, the smallest of N members",
        syntax="numkeys:integer key... [LIMIT limit:integer]",
    ),
    "ZINTERSTORE": Text(
        "Write the result of ZINTER to a key and return its size",
        since="2.0.0",
        complexity=_INTERSECTION,
        syntax="destination:key numkeys:integer key#1... [WEIGHTS weight:integer...] "
        "[AGGREGATE aggregate(SUM | MIN | MAX | COUNT@8.8.0)]",
    ),
    "ZLEXCOUNT": Text(
        "Count the members between two bounds in byte order; all scores should be equal",
        since="2.8.9",
        complexity=_SEARCH,
        syntax="key min max",
    ),
    "ZMPOP": Text(
        "Take the lowest- or highest-scoring members of the first non-empty sorted set",
        since="7.0.0",
        complexity=_MANY,
        syntax="numkeys:integer key... where(MIN | MAX) [COUNT count:integer]",
    ),
    "ZMSCORE": Text(
        "Read the scores of several members, with null for each missing one",
        since="6.2.0",
        complexity="O(M) for M members",
        syntax="key member...",
    ),
    "ZPOPMAX": Text(
        "Take the highest-scoring members out of a sorted set",
        since="5.0.0",
        complexity="O(M) for M members taken",
        syntax="key [count:integer]",
    ),
    "ZPOPMIN": Text(
        "Take the lowest-scoring members out of a sorted set",
        since="5.0.0",
        complexity="O(M) for M members taken",
        syntax="key [count:integer]",
    ),
    "ZRANDMEMBER": Text(
        "Pick members of a sorted set at random; a negative count allows repeats",
        since="6.2.0",
        complexity="O(M) for M members picked",
        syntax="key [options(count:integer [WITHSCORES])]",
    ),
    "ZRANGE": Text(
        "Read the members between two ranks, scores or byte-order bounds, in either direction",
        since="1.2.0",
        complexity=_READ,
        syntax="key start stop [sortby(BYSCORE | BYLEX)@6.2.0] [REV@6.2.0] "
        "[LIMIT offset_count(offset:integer count:integer)@6.2.0] [WITHSCORES] [XX@9.2.0]",
        history=(
            (
                "6.2.0",
                "`BYSCORE` and `BYLEX` choose the kind of bounds, `REV` the direction, and "
                "`LIMIT` a part of the range.",
            ),
            _XX,
        ),
    ),
    "ZRANGEBYLEX": Text(
        "Read the members between two bounds in ascending byte order; all scores should be equal",
        since="2.8.9",
        complexity=_READ,
        syntax="key min max [LIMIT offset_count(offset:integer count:integer)] [XX@9.2.0]",
        history=(_XX,),
        deprecated=("6.2.0", "`ZRANGE ... BYLEX`"),
    ),
    "ZRANGEBYSCORE": Text(
        "Read the members between two scores, lowest first",
        since="1.0.5",
        complexity=_READ,
        syntax="key min:double max:double [WITHSCORES@2.0.0] "
        "[LIMIT offset_count(offset:integer count:integer)] [XX@9.2.0]",
        history=(("2.0.0", "`WITHSCORES` returns each member's score too."), _XX),
        deprecated=("6.2.0", "`ZRANGE ... BYSCORE`"),
    ),
    "ZRANGESTORE": Text(
        "Write the result of ZRANGE to a key and return its size",
        since="6.2.0",
        complexity="O(log N + M log M) to store M members of N",
        syntax="dst:key src:key#1 min max [sortby(BYSCORE | BYLEX)] [REV] "
        "[LIMIT offset_count(offset:integer count:integer)]",
    ),
    "ZRANK": Text(
        "Return a member's position, counting from 0 at the lowest score",
        since="2.0.0",
        complexity=_SEARCH,
        syntax="key member [WITHSCORE@7.2.0]",
    ),
    "ZREM": Text(
        "Delete members from a sorted set and return how many of them existed",
        since="1.2.0",
        complexity="O(M log N) to delete M members of N",
        syntax="key member...",
        history=(("2.4.0", "Several members can be deleted in one call."),),
    ),
    "ZREMRANGEBYLEX": Text(
        "Delete the members between two bounds in byte order; all scores should be equal",
        since="2.8.9",
        complexity=_DELETE,
        syntax="key min max",
    ),
    "ZREMRANGEBYRANK": Text(
        "Delete the members between two ranks, inclusive",
        since="2.0.0",
        complexity=_DELETE,
        syntax="key start:integer stop:integer",
    ),
    "ZREMRANGEBYSCORE": Text(
        "Delete the members whose scores lie between two bounds",
        since="1.2.0",
        complexity=_DELETE,
        syntax="key min:double max:double",
    ),
    "ZREVRANGE": Text(
        "Read the members between two ranks, counting from the highest score",
        since="1.2.0",
        complexity=_READ,
        syntax="key start:integer stop:integer [WITHSCORES] [XX@9.2.0]",
        history=(_XX,),
        deprecated=("6.2.0", "`ZRANGE ... REV`"),
    ),
    "ZREVRANGEBYLEX": Text(
        "Read the members between two bounds in descending byte order; all scores should be equal",
        since="2.8.9",
        complexity=_READ,
        syntax="key max min [LIMIT offset_count(offset:integer count:integer)] [XX@9.2.0]",
        history=(_XX,),
        deprecated=("6.2.0", "`ZRANGE ... BYLEX REV`"),
    ),
    "ZREVRANGEBYSCORE": Text(
        "Read the members between two scores, highest first",
        since="2.2.0",
        complexity=_READ,
        syntax="key max:double min:double [WITHSCORES] "
        "[LIMIT offset_count(offset:integer count:integer)] [XX@9.2.0]",
        history=(("2.1.6", "A bound that starts with `(` is excluded from the range."), _XX),
        deprecated=("6.2.0", "`ZRANGE ... BYSCORE REV`"),
    ),
    "ZREVRANK": Text(
        "Return a member's position, counting from 0 at the highest score",
        since="2.0.0",
        complexity=_SEARCH,
        syntax="key member [WITHSCORE@7.2.0]",
    ),
    "ZSCAN": Text(
        "Return the next batch of a sorted set's members and scores, and the cursor to continue "
        "from",
        since="2.8.0",
        complexity="O(COUNT) per call; a small sorted set is returned in one call",
        syntax="key cursor:integer [MATCH pattern] [COUNT count:integer] [NOSCORES@8.0.0]",
    ),
    "ZSCORE": Text(
        "Read one member's score",
        since="1.2.0",
        syntax="key member",
    ),
    "ZUNION": Text(
        "Return the members that are in at least one of the sorted sets, combining their scores",
        since="6.2.0",
        complexity=_UNION,
        syntax="numkeys:integer key... [WEIGHTS weight:integer...] "
        "[AGGREGATE aggregate(SUM | MIN | MAX | COUNT@8.8.0)] [WITHSCORES]",
    ),
    "ZUNIONSTORE": Text(
        "Write the result of ZUNION to a key and return its size",
        since="2.0.0",
        complexity=_UNION,
        syntax="destination:key numkeys:integer key#1... [WEIGHTS weight:integer...] "
        "[AGGREGATE aggregate(SUM | MIN | MAX | COUNT@8.8.0)]",
    ),
}
