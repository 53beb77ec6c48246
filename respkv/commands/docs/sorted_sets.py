"""Commands on sorted sets."""

from typing import Final

from respkv.commands.docs.text import Text

TEXTS: Final = {
    "BZMPOP": Text(
        "Remove and return members with scores in a sorted set or block until one is available",
        since="7.0.0",
        complexity="O(K) + O(M*log(N)) where K is the number of provided keys, N being the number "
        "of elements in the sorted set, and M being the number of elements popped.",
        syntax="timeout:double numkeys:integer key... where(MIN | MAX) [COUNT count:integer]",
    ),
    "BZPOPMAX": Text(
        "Remove and return the member with the highest score from one or more sorted sets, or "
        "block until one is available",
        since="5.0.0",
        complexity="O(log(N)) with N being the number of elements in the sorted set.",
        syntax="key... timeout:double",
        history=(("6.0.0", "`timeout` is interpreted as a double instead of an integer."),),
    ),
    "BZPOPMIN": Text(
        "Remove and return the member with the lowest score from one or more sorted sets, or "
        "block until one is available",
        since="5.0.0",
        complexity="O(log(N)) with N being the number of elements in the sorted set.",
        syntax="key... timeout:double",
        history=(("6.0.0", "`timeout` is interpreted as a double instead of an integer."),),
    ),
    "ZADD": Text(
        "Add one or more members to a sorted set, or update its score if it already exists",
        since="1.2.0",
        complexity="O(log(N)) for each item added, where N is the number of elements in the "
        "sorted set.",
        syntax="key [condition(NX | XX)@3.0.2] [comparison(GT | LT)@6.2.0] [CH=change@3.0.2] "
        "[INCR=increment@3.0.2] score_member(score:double member)...",
        history=(
            ("2.4.0", "Accepts multiple elements."),
            ("3.0.2", "Added the `XX`, `NX`, `CH` and `INCR` options."),
            ("6.2.0", "Added the `GT` and `LT` options."),
        ),
    ),
    "ZCARD": Text(
        "Get the number of members in a sorted set",
        since="1.2.0",
        syntax="key",
    ),
    "ZCOUNT": Text(
        "Count the members in a sorted set with scores within the given values",
        since="2.0.0",
        complexity="O(log(N)) with N being the number of elements in the sorted set.",
        syntax="key min:double max:double",
    ),
    "ZDIFF": Text(
        "Subtract multiple sorted sets",
        since="6.2.0",
        complexity="O(L + (N-K)log(N)) worst case where L is the total number of elements in all "
        "the sets, N is the size of the first set, and K is the size of the result set.",
        syntax="numkeys:integer key... [WITHSCORES]",
    ),
    "ZDIFFSTORE": Text(
        "Subtract multiple sorted sets and store the resulting sorted set in a new key",
        since="6.2.0",
        complexity="O(L + (N-K)log(N)) worst case where L is the total number of elements in all "
        "the sets, N is the size of the first set, and K is the size of the result set.",
        syntax="destination:key numkeys:integer key#1...",
    ),
    "ZINCRBY": Text(
        "Increment the score of a member in a sorted set",
        since="1.2.0",
        complexity="O(log(N)) where N is the number of elements in the sorted set.",
        syntax="key increment:integer member",
    ),
    "ZINTER": Text(
        "Intersect multiple sorted sets",
        since="6.2.0",
        complexity="O(N*K)+O(M*log(M)) worst case with N being the smallest input sorted set, K "
        "being the number of input sorted sets and M being the number of elements in the "
        "resulting sorted set.",
        syntax="numkeys:integer key... [WEIGHTS weight:integer...] "
        "[AGGREGATE aggregate(SUM | MIN | MAX)] [WITHSCORES]",
    ),
    "ZINTERCARD": Text(
        "Intersect multiple sorted sets and return the cardinality of the result",
        since="7.0.0",
        complexity="O(N*K) worst case with N being the smallest input sorted set, K being the "
        "number of input sorted sets.",
        syntax="numkeys:integer key... [LIMIT limit:integer]",
    ),
    "ZINTERSTORE": Text(
        "Intersect multiple sorted sets and store the resulting sorted set in a new key",
        since="2.0.0",
        complexity="O(N*K)+O(M*log(M)) worst case with N being the smallest input sorted set, K "
        "being the number of input sorted sets and M being the number of elements in the "
        "resulting sorted set.",
        syntax="destination:key numkeys:integer key#1... [WEIGHTS weight:integer...] "
        "[AGGREGATE aggregate(SUM | MIN | MAX)]",
    ),
    "ZLEXCOUNT": Text(
        "Count the number of members in a sorted set between a given lexicographical range",
        since="2.8.9",
        complexity="O(log(N)) with N being the number of elements in the sorted set.",
        syntax="key min max",
    ),
    "ZMPOP": Text(
        "Remove and return members with scores in a sorted set",
        since="7.0.0",
        complexity="O(K) + O(M*log(N)) where K is the number of provided keys, N being the number "
        "of elements in the sorted set, and M being the number of elements popped.",
        syntax="numkeys:integer key... where(MIN | MAX) [COUNT count:integer]",
    ),
    "ZMSCORE": Text(
        "Get the score associated with the given members in a sorted set",
        since="6.2.0",
        complexity="O(N) where N is the number of members being requested.",
        syntax="key member...",
    ),
    "ZPOPMAX": Text(
        "Remove and return members with the highest scores in a sorted set",
        since="5.0.0",
        complexity="O(log(N)*M) with N being the number of elements in the sorted set, and M "
        "being the number of elements popped.",
        syntax="key [count:integer]",
    ),
    "ZPOPMIN": Text(
        "Remove and return members with the lowest scores in a sorted set",
        since="5.0.0",
        complexity="O(log(N)*M) with N being the number of elements in the sorted set, and M "
        "being the number of elements popped.",
        syntax="key [count:integer]",
    ),
    "ZRANDMEMBER": Text(
        "Get one or multiple random elements from a sorted set",
        since="6.2.0",
        complexity="O(N) where N is the number of elements returned",
        syntax="key [options(count:integer [WITHSCORES])]",
    ),
    "ZRANGE": Text(
        "Return a range of members in a sorted set",
        since="1.2.0",
        complexity="O(log(N)+M) with N being the number of elements in the sorted set and M the "
        "number of elements returned.",
        syntax="key start stop [sortby(BYSCORE | BYLEX)@6.2.0] [REV@6.2.0] "
        "[LIMIT offset_count(offset:integer count:integer)@6.2.0] [WITHSCORES]",
        history=(("6.2.0", "Added the `REV`, `BYSCORE`, `BYLEX` and `LIMIT` options."),),
    ),
    "ZRANGEBYLEX": Text(
        "Return a range of members in a sorted set, by lexicographical range",
        since="2.8.9",
        complexity="O(log(N)+M) with N being the number of elements in the sorted set and M the "
        "number of elements being returned. If M is constant (e.g. always asking for the first 10 "
        "elements with LIMIT), you can consider it O(log(N)).",
        syntax="key min max [LIMIT offset_count(offset:integer count:integer)]",
        deprecated=("6.2.0", "`ZRANGE` with the `BYLEX` argument"),
    ),
    "ZRANGEBYSCORE": Text(
        "Return a range of members in a sorted set, by score",
        since="1.0.5",
        complexity="O(log(N)+M) with N being the number of elements in the sorted set and M the "
        "number of elements being returned. If M is constant (e.g. always asking for the first 10 "
        "elements with LIMIT), you can consider it O(log(N)).",
        syntax="key min:double max:double [WITHSCORES@2.0.0] "
        "[LIMIT offset_count(offset:integer count:integer)]",
        history=(("2.0.0", "Added the `WITHSCORES` modifier."),),
        deprecated=("6.2.0", "`ZRANGE` with the `BYSCORE` argument"),
    ),
    "ZRANGESTORE": Text(
        "Store a range of members from sorted set into another key",
        since="6.2.0",
        complexity="O(log(N)+M) with N being the number of elements in the sorted set and M the "
        "number of elements stored into the destination key.",
        syntax="dst:key src:key#1 min max [sortby(BYSCORE | BYLEX)] [REV] "
        "[LIMIT offset_count(offset:integer count:integer)]",
    ),
    "ZRANK": Text(
        "Determine the index of a member in a sorted set",
        since="2.0.0",
        complexity="O(log(N))",
        syntax="key member",
    ),
    "ZREM": Text(
        "Remove one or more members from a sorted set",
        since="1.2.0",
        complexity="O(M*log(N)) with N being the number of elements in the sorted set and M the "
        "number of elements to be removed.",
        syntax="key member...",
        history=(("2.4.0", "Accepts multiple elements."),),
    ),
    "ZREMRANGEBYLEX": Text(
        "Remove all members in a sorted set between the given lexicographical range",
        since="2.8.9",
        complexity="O(log(N)+M) with N being the number of elements in the sorted set and M the "
        "number of elements removed by the operation.",
        syntax="key min max",
    ),
    "ZREMRANGEBYRANK": Text(
        "Remove all members in a sorted set within the given indexes",
        since="2.0.0",
        complexity="O(log(N)+M) with N being the number of elements in the sorted set and M the "
        "number of elements removed by the operation.",
        syntax="key start:integer stop:integer",
    ),
    "ZREMRANGEBYSCORE": Text(
        "Remove all members in a sorted set within the given scores",
        since="1.2.0",
        complexity="O(log(N)+M) with N being the number of elements in the sorted set and M the "
        "number of elements removed by the operation.",
        syntax="key min:double max:double",
    ),
    "ZREVRANGE": Text(
        "Return a range of members in a sorted set, by index, with scores ordered from high to low",
        since="1.2.0",
        complexity="O(log(N)+M) with N being the number of elements in the sorted set and M the "
        "number of elements returned.",
        syntax="key start:integer stop:integer [WITHSCORES]",
        deprecated=("6.2.0", "`ZRANGE` with the `REV` argument"),
    ),
    "ZREVRANGEBYLEX": Text(
        "Return a range of members in a sorted set, by lexicographical range, ordered from higher "
        "to lower strings.",
        since="2.8.9",
        complexity="O(log(N)+M) with N being the number of elements in the sorted set and M the "
        "number of elements being returned. If M is constant (e.g. always asking for the first 10 "
        "elements with LIMIT), you can consider it O(log(N)).",
        syntax="key max min [LIMIT offset_count(offset:integer count:integer)]",
        deprecated=("6.2.0", "`ZRANGE` with the `REV` and `BYLEX` arguments"),
    ),
    "ZREVRANGEBYSCORE": Text(
        "Return a range of members in a sorted set, by score, with scores ordered from high to low",
        since="2.2.0",
        complexity="O(log(N)+M) with N being the number of elements in the sorted set and M the "
        "number of elements being returned. If M is constant (e.g. always asking for the first 10 "
        "elements with LIMIT), you can consider it O(log(N)).",
        syntax="key max:double min:double [WITHSCORES] "
        "[LIMIT offset_count(offset:integer count:integer)]",
        history=(("2.1.6", "`min` and `max` can be exclusive."),),
        deprecated=("6.2.0", "`ZRANGE` with the `REV` and `BYSCORE` arguments"),
    ),
    "ZREVRANK": Text(
        "Determine the index of a member in a sorted set, with scores ordered from high to low",
        since="2.0.0",
        complexity="O(log(N))",
        syntax="key member",
    ),
    "ZSCAN": Text(
        "Incrementally iterate sorted sets elements and associated scores",
        since="2.8.0",
        complexity="O(1) for every call. O(N) for a complete iteration, including enough command "
        "calls for the cursor to return back to 0. N is the number of elements inside the "
        "collection..",
        syntax="key cursor:integer [MATCH pattern] [COUNT count:integer]",
    ),
    "ZSCORE": Text(
        "Get the score associated with the given member in a sorted set",
        since="1.2.0",
        syntax="key member",
    ),
    "ZUNION": Text(
        "Add multiple sorted sets",
        since="6.2.0",
        complexity="O(N)+O(M*log(M)) with N being the sum of the sizes of the input sorted sets, "
        "and M being the number of elements in the resulting sorted set.",
        syntax="numkeys:integer key... [WEIGHTS weight:integer...] "
        "[AGGREGATE aggregate(SUM | MIN | MAX)] [WITHSCORES]",
    ),
    "ZUNIONSTORE": Text(
        "Add multiple sorted sets and store the resulting sorted set in a new key",
        since="2.0.0",
        complexity="O(N)+O(M log(M)) with N being the sum of the sizes of the input sorted sets, "
        "and M being the number of elements in the resulting sorted set.",
        syntax="destination:key numkeys:integer key#1... [WEIGHTS weight:integer...] "
        "[AGGREGATE aggregate(SUM | MIN | MAX)]",
    ),
}
