"""Commands on strings."""

from typing import Final

from respkv.commands.docs.text import Text

TEXTS: Final = {
    "APPEND": Text(
        "Append a value to a key",
        since="2.0.0",
        complexity="O(1). The amortized time complexity is O(1) assuming the appended value is "
        "small and the already present value is of any size, since the dynamic string library "
        "used by Redis will double the free space available on every reallocation.",
        syntax="key value",
    ),
    "DECR": Text(
        "Decrement the integer value of a key by one",
        since="1.0.0",
        syntax="key",
    ),
    "DECRBY": Text(
        "Decrement the integer value of a key by the given number",
        since="1.0.0",
        syntax="key decrement:integer",
    ),
    "GET": Text(
        "Get the value of a key",
        since="1.0.0",
        syntax="key",
    ),
    "GETDEL": Text(
        "Get the value of a key and delete the key",
        since="6.2.0",
        syntax="key",
    ),
    "GETEX": Text(
        "Get the value of a key and optionally set its expiration",
        since="6.2.0",
        syntax="key [expiration(EX seconds:integer | PX milliseconds:integer | "
        "EXAT unix-time-seconds:unix-time | PXAT unix-time-milliseconds:unix-time | PERSIST)]",
        notes=("RW and UPDATE because it changes the TTL",),
    ),
    "GETRANGE": Text(
        "Get a substring of the string stored at a key",
        since="2.4.0",
        complexity="O(N) where N is the length of the returned string. The complexity is "
        "ultimately determined by the returned length, but because creating a substring from an "
        "existing string is very cheap, it can be considered O(1) for small strings.",
        syntax="key start:integer end:integer",
    ),
    "GETSET": Text(
        "Set the string value of a key and return its old value",
        since="1.0.0",
        syntax="key value",
        deprecated=("6.2.0", "`SET` with the `!GET` argument"),
    ),
    "INCR": Text(
        "Increment the integer value of a key by one",
        since="1.0.0",
        syntax="key",
    ),
    "INCRBY": Text(
        "Increment the integer value of a key by the given amount",
        since="1.0.0",
        syntax="key increment:integer",
    ),
    "INCRBYFLOAT": Text(
        "Increment the float value of a key by the given amount",
        since="2.6.0",
        syntax="key increment:double",
    ),
    "LCS": Text(
        "Find longest common substring",
        since="7.0.0",
        complexity="O(N*M) where N and M are the lengths of s1 and s2, respectively",
        syntax="key1:key key2:key [LEN] [IDX] [MINMATCHLEN len:integer] [WITHMATCHLEN]",
    ),
    "MGET": Text(
        "Get the values of all the given keys",
        since="1.0.0",
        complexity="O(N) where N is the number of keys to retrieve.",
        syntax="key...",
    ),
    "MSET": Text(
        "Set multiple keys to multiple values",
        since="1.0.1",
        complexity="O(N) where N is the number of keys to set.",
        syntax="key_value(key value)...",
    ),
    "MSETNX": Text(
        "Set multiple keys to multiple values, only if none of the keys exist",
        since="1.0.1",
        complexity="O(N) where N is the number of keys to set.",
        syntax="key_value(key value)...",
    ),
    "PSETEX": Text(
        "Set the value and expiration in milliseconds of a key",
        since="2.6.0",
        syntax="key milliseconds:integer value",
    ),
    "SET": Text(
        "Set the string value of a key",
        since="1.0.0",
        syntax="key value [condition(NX | XX)@2.6.12] [GET@6.2.0] "
        "[expiration(EX seconds:integer@2.6.12 | PX milliseconds:integer@2.6.12 | "
        "EXAT unix-time-seconds:unix-time@6.2.0 | PXAT unix-time-milliseconds:unix-time@6.2.0 | "
        "KEEPTTL@6.0.0)]",
        history=(
            ("2.6.12", "Added the `EX`, `PX`, `NX` and `XX` options."),
            ("6.0.0", "Added the `KEEPTTL` option."),
            ("6.2.0", "Added the `GET`, `EXAT` and `PXAT` option."),
            ("7.0.0", "Allowed the `NX` and `GET` options to be used together."),
        ),
        notes=("RW and ACCESS due to the optional `GET` argument",),
    ),
    "SETEX": Text(
        "Set the value and expiration of a key",
        since="2.0.0",
        syntax="key seconds:integer value",
    ),
    "SETNX": Text(
        "Set the value of a key, only if the key does not exist",
        since="1.0.0",
        syntax="key value",
    ),
    "SETRANGE": Text(
        "Overwrite part of a string at key starting at the specified offset",
        since="2.2.0",
        complexity="O(1), not counting the time taken to copy the new string in place. Usually, "
        "this string is very small so the amortized complexity is O(1). Otherwise, complexity is "
        "O(M) with M being the length of the value argument.",
        syntax="key offset:integer value",
    ),
    "STRLEN": Text(
        "Get the length of the value stored in a key",
        since="2.2.0",
        syntax="key",
    ),
    "SUBSTR": Text(
        "Get a substring of the string stored at a key",
        since="1.0.0",
        complexity="O(N) where N is the length of the returned string. The complexity is "
        "ultimately determined by the returned length, but because creating a substring from an "
        "existing string is very cheap, it can be considered O(1) for small strings.",
        syntax="key start:integer end:integer",
        deprecated=("2.0.0", "`GETRANGE`"),
    ),
}
