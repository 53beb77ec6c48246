"""Documentation of the string commands."""

from typing import Final

from respkv.data.commands.docs.text import Text

_IN_PLACE: Final = (
    "Amortized O(M) for M bytes written; the first in-place write copies a string of up to 1 MiB"
)
_EXPIRATIONS: Final = (
    "EX seconds:integer | PX milliseconds:integer | EXAT unix-time-seconds:unix-time | "
    "PXAT unix-time-milliseconds:unix-time"
)

TEXTS: Final = {
    "APPEND": Text(
        "Extend a string at its end, creating it if needed, and return the new length",
        since="2.0.0",
        complexity=_IN_PLACE,
        syntax="key value",
    ),
    "DECR": Text(
        "Subtract 1 from an integer string, which counts as 0 if missing",
        since="1.0.0",
        syntax="key",
    ),
    "DECRBY": Text(
        "Subtract an integer from an integer string, which counts as 0 if missing",
        since="1.0.0",
        syntax="key decrement:integer",
    ),
    "DELEX": Text(
        "Delete a key, optionally depending on its string's value or digest",
        since="8.4.0",
        complexity="O(N) for N bytes compared",
        syntax="key [condition(IFEQ comparison | IFNE comparison | IFDEQ digest | IFDNE digest)]",
    ),
    "DELIFEQ": Text(
        "Delete a string only if it still has the given value, as when releasing a lock",
        since="9.0.0",
        complexity="O(N) for N bytes compared",
        syntax="key comparison",
    ),
    "DIGEST": Text(
        "Hash a string with XXH3, for the conditions IFDEQ and IFDNE",
        since="8.4.0",
        complexity="O(N) for N bytes",
        syntax="key",
    ),
    "GET": Text(
        "Read a string, or return null if the key is missing",
        since="1.0.0",
        syntax="key",
    ),
    "GETDEL": Text(
        "Read a string and remove its key in one step",
        since="6.2.0",
        syntax="key",
    ),
    "GETEX": Text(
        "Read a string, and optionally change or cancel its expiry",
        since="6.2.0",
        syntax="key [expiration(EX seconds:integer | PX milliseconds:integer | "
        "EXAT unix-time-seconds:unix-time | PXAT unix-time-milliseconds:unix-time | PERSIST)]",
        notes=("The options change the key's expiry time, so the access counts as an update",),
    ),
    "GETRANGE": Text(
        "Read the bytes of a string between two offsets, inclusive",
        since="2.4.0",
        complexity="O(M) for M bytes returned",
        syntax="key start:integer end:integer",
    ),
    "GETSET": Text(
        "Replace a string and return the previous one",
        since="1.0.0",
        syntax="key value",
        deprecated=("6.2.0", "`SET ... GET`"),
    ),
    "INCR": Text(
        "Add 1 to an integer string, which counts as 0 if missing",
        since="1.0.0",
        syntax="key",
    ),
    "INCRBY": Text(
        "Add an integer to an integer string, which counts as 0 if missing",
        since="1.0.0",
        syntax="key increment:integer",
    ),
    "INCRBYFLOAT": Text(
        "Add a floating-point number to a numeric string, which counts as 0 if missing",
        since="2.6.0",
        syntax="key increment:double",
    ),
    "INCREX": Text(
        "Add to a counter within bounds, set its expiry time, and return the value and the change",
        since="8.8.0",
        syntax="key [increment(BYFLOAT float:double | BYINT integer:integer)] [SATURATE] "
        f"[LBOUND lowerbound] [UBOUND upperbound] [expiration({_EXPIRATIONS} | PERSIST)] [ENX]",
    ),
    "LCS": Text(
        "Compute the longest common subsequence of two strings, its length or its positions",
        since="7.0.0",
        complexity="O(N*M) bit operations for strings of N and M bytes",
        syntax="key1:key key2:key [LEN] [IDX] [MINMATCHLEN len:integer] [WITHMATCHLEN]",
    ),
    "MGET": Text(
        "Read several strings, with null for each key that is missing or of another type",
        since="1.0.0",
        complexity="O(N) for N keys",
        syntax="key...",
    ),
    "MSET": Text(
        "Write several strings atomically",
        since="1.0.1",
        complexity="O(N) for N keys",
        syntax="key_value(key value)...",
    ),
    "MSETEX": Text(
        "Write several strings with one expiry time, optionally only if all or none of them exist",
        since="9.1.0",
        complexity="O(N) for N keys",
        syntax="numkeys:integer data(key value)... [condition(NX | XX)] "
        f"[expiration({_EXPIRATIONS} | KEEPTTL)]",
    ),
    "MSETNX": Text(
        "Write several strings atomically, or nothing if any of the keys exists",
        since="1.0.1",
        complexity="O(N) for N keys",
        syntax="key_value(key value)...",
    ),
    "PSETEX": Text(
        "Write a string that expires after a number of milliseconds",
        since="2.6.0",
        syntax="key milliseconds:integer value",
    ),
    "SET": Text(
        "Write a string over any previous value, optionally with a condition or an expiry time",
        since="1.0.0",
        syntax="key value [condition(NX | XX | IFEQ comparison@8.1.0 | IFNE comparison@8.4.0 | "
        "IFDEQ digest@8.4.0 | IFDNE digest@8.4.0)@2.6.12] [GET@6.2.0] "
        "[expiration(EX seconds:integer@2.6.12 | PX milliseconds:integer@2.6.12 | "
        "EXAT unix-time-seconds:unix-time@6.2.0 | PXAT unix-time-milliseconds:unix-time@6.2.0 | "
        "KEEPTTL@6.0.0)]",
        history=(
            (
                "2.6.12",
                "`EX` and `PX` set a time to live; `NX` and `XX` require the key to be missing or "
                "present.",
            ),
            ("6.0.0", "`KEEPTTL` preserves the key's expiry time."),
            (
                "6.2.0",
                "`GET` returns the previous value; `EXAT` and `PXAT` set an absolute expiry time.",
            ),
            ("7.0.0", "`GET` can be combined with `NX`."),
        ),
        notes=("With `GET`, the previous value is read as well",),
    ),
    "SETEX": Text(
        "Write a string that expires after a number of seconds",
        since="2.0.0",
        syntax="key seconds:integer value",
    ),
    "SETNX": Text(
        "Write a string unless the key already exists",
        since="1.0.0",
        syntax="key value",
    ),
    "SETRANGE": Text(
        "Write bytes into a string at an offset, padding any gap with zero bytes",
        since="2.2.0",
        complexity=_IN_PLACE,
        syntax="key offset:integer value",
    ),
    "STRLEN": Text(
        "Return a string's size in bytes",
        since="2.2.0",
        syntax="key",
    ),
    "SUBSTR": Text(
        "Read part of a string exactly as GETRANGE does",
        since="1.0.0",
        complexity="O(M) for M bytes returned",
        syntax="key start:integer end:integer",
        deprecated=("2.0.0", "`GETRANGE`"),
    ),
}
