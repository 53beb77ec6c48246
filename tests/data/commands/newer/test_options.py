"""Newer options of the bitmap, sorted set and geo commands, and the features that are left out."""

from random import Random

import pytest

from tests.data.commands.comparison import EXAMPLES, check, replies_test
from tests.data.commands.reference import REDIS_8, VALKEY, Ours, Reference, Served, split

OF_VALKEY = {
    "WITHSCORE and NOSCORES": """
        ZADD z 1.5 a 2 b inf c
        ZRANK z a WITHSCORE
        ZREVRANK z c withscore
        ZRANK z x WITHSCORE
        ZREVRANK none a WITHSCORE
        ZRANK z a WITHSCORES
        ZRANK z a WITHSCORE x
        ZSCAN z 0 NOSCORES
        ZSCAN z 0 noscores MATCH [ab]
        """,
    "BITCOUNT without an end": """
        SET b foobar
        BITCOUNT b 0
        BITCOUNT b -2
        BITCOUNT b -100
        BITCOUNT b 6
        BITCOUNT b BIT
        BITCOUNT none 1
        """,
    "BYPOLYGON": """
        GEOADD g 13.36 38.11 a 15.08 37.5 b 16.5 39.5 c
        GEOSEARCH g BYPOLYGON 3 12 37 17 37 13 40 WITHDIST WITHCOORD DESC
        GEOSEARCHSTORE d g COUNT 1 BYPOLYGON 3 12 37 17 37 13 40
        ZRANGE d 0 -1
        GEOSEARCH none BYPOLYGON 3 12 37 17 37 13 40
        GEOSEARCH g BYPOLYGON 3 1 1 1 1 1 1
        GEOSEARCH g BYPOLYGON 2 1 1 2 2
        GEOSEARCH g BYPOLYGON 3 1 1 2 2
        GEOSEARCH g BYPOLYGON x 1 1 2 2
        GEOSEARCH g BYPOLYGON 3 1 1 2 2 3 90
        GEOSEARCH g FROMMEMBER a BYPOLYGON 3 12 37 17 37 13 40
        GEOSEARCH g BYPOLYGON 3 12 37 17 37 13 40 BYRADIUS 1 m
        """,
}
OF_REDIS = {
    "newer BITOP operators": """
        MSET a foobar b ab c zebra-crossing
        SETRANGE long 3000000 x
        BITOP DIFF d a
        BITOP ONE d a
        """
    + "".join(
        f"BITOP {operation} d {sources}\nDIGEST d\n"
        for operation in ("DIFF", "DIFF1", "ANDOR", "ONE")
        for sources in ("a b c", "none a", "c none", "none none", "a long c", "long a long")
    ),
    "AGGREGATE COUNT": """
        ZADD z 5 a inf b
        SADD s b c
        ZUNION 3 z s z AGGREGATE COUNT WITHSCORES
        ZINTER 2 z s AGGREGATE count WEIGHTS 2 0.5 WITHSCORES
        ZUNION 2 z s AGGREGATE COUNT AGGREGATE MAX WITHSCORES
        ZINTERSTORE d 2 z z AGGREGATE COUNT
        ZRANGE d 0 -1 WITHSCORES
        """,
}

test_as_valkey = replies_test(OF_VALKEY, VALKEY)
test_as_redis = replies_test(OF_REDIS, REDIS_8)


def test_random_polygons(valkey: Reference, handlers: Ours) -> None:
    rng = Random(1)
    for key in range(EXAMPLES):
        x, y, size = rng.uniform(-150, 150), rng.uniform(-55, 55), rng.choice((0.001, 0.1, 3, 25))
        points = [
            f"{x + rng.uniform(-size, size)} {y + rng.uniform(-size, size)}" for _ in range(48)
        ]
        members = " ".join([f"{point} m{at}" for at, point in enumerate(points[8:])])
        count = rng.randint(3, 8)
        search = f"GEOSEARCH {key} BYPOLYGON {count} {' '.join(points[:count])} WITHDIST"
        check([split(f"GEOADD {key} {members}"), split(search)], 2 + key % 2, valkey, handlers)


@pytest.mark.parametrize(
    ("line", "feature"),
    [
        ("arset a 0 x", b"arrays"),
        ("VCARD v", b"vector sets"),
        ("CF.ADD k a", b"cuckoo filters"),
        ("TS.GET k", b"time series"),
        ("FT.SYNDUMP i", b"synonyms"),
        ("ft.sugget k a", b"suggestions"),
        ("CLUSTER migrateslots", b"slot migration"),
    ],
)
def test_a_feature_that_is_left_out_is_named(line: str, feature: bytes, served: Served) -> None:
    reply = served.call(split(line))
    assert reply.startswith(b"-ERR unknown ")
    assert b"respkv does not support " + feature in reply
