"""Documentation of the geospatial commands."""

from typing import Final

from respkv.data.commands.docs.text import Text

_SEARCH: Final = (
    "O(log N + M) for N members, M of them in the up to nine geohash cells that cover the area; "
    "O(R log R) more to sort or store R results"
)
_ANY: Final = "`COUNT ... ANY` stops at the first matches instead of finding the nearest."
_POLYGON: Final = (
    "polygon(BYPOLYGON num-vertices:integer vertices(longitude:double latitude:double)...)@9.0.0"
)
_UNITS: Final = "Units are case-insensitive."

TEXTS: Final = {
    "GEOADD": Text(
        "Store named positions in a sorted set, with their geohashes as scores",
        since="3.2.0",
        complexity="O(M log N) to add M members to N",
        syntax="key [condition(NX | XX)@6.2.0] [CH=change@6.2.0] "
        "longitude_latitude_member(longitude:double latitude:double member)...",
        history=(
            ("6.2.0", "`NX` only adds, `XX` only updates, and `CH` also counts updated members."),
        ),
    ),
    "GEODIST": Text(
        "Compute the great-circle distance from one member to another",
        since="3.2.0",
        syntax="key member1 member2 [unit(M | KM | FT | MI)]",
    ),
    "GEOHASH": Text(
        "Encode the positions of members as 11-character geohashes",
        since="3.2.0",
        complexity="O(M) for M members",
        syntax="key member...",
    ),
    "GEOPOS": Text(
        "Look up the coordinates of members",
        since="3.2.0",
        complexity="O(M) for M members",
        syntax="key member...",
    ),
    "GEORADIUS": Text(
        "Find the members within a radius of a coordinate, and return or store them",
        since="3.2.0",
        complexity=_SEARCH,
        syntax="key longitude:double latitude:double radius:double unit(M | KM | FT | MI) "
        "[WITHCOORD] [WITHDIST] [WITHHASH] [count(COUNT count:integer [ANY@6.2.0])] "
        "[order(ASC | DESC)] [STORE key#1] [STOREDIST key#2]",
        history=(("6.2.0", _ANY), ("7.0.0", _UNITS)),
        deprecated=("6.2.0", "`GEOSEARCH ... BYRADIUS` or `GEOSEARCHSTORE ... BYRADIUS`"),
    ),
    "GEORADIUSBYMEMBER": Text(
        "Find the members within a radius of another member, and return or store them",
        since="3.2.0",
        complexity=_SEARCH,
        syntax="key member radius:double unit(M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] "
        "[count(COUNT count:integer [ANY])] [order(ASC | DESC)] [STORE key#1] [STOREDIST key#2]",
        history=(("7.0.0", _UNITS),),
        deprecated=(
            "6.2.0",
            "`GEOSEARCH ... FROMMEMBER ... BYRADIUS` or its `GEOSEARCHSTORE` form",
        ),
    ),
    "GEORADIUSBYMEMBER_RO": Text(
        "Return the members within a radius of another member",
        since="3.2.10",
        complexity=_SEARCH,
        syntax="key member radius:double unit(M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] "
        "[count(COUNT count:integer [ANY])] [order(ASC | DESC)]",
        deprecated=("6.2.0", "`GEOSEARCH ... FROMMEMBER ... BYRADIUS`"),
    ),
    "GEORADIUS_RO": Text(
        "Return the members within a radius of a coordinate",
        since="3.2.10",
        complexity=_SEARCH,
        syntax="key longitude:double latitude:double radius:double unit(M | KM | FT | MI) "
        "[WITHCOORD] [WITHDIST] [WITHHASH] [count(COUNT count:integer [ANY@6.2.0])] "
        "[order(ASC | DESC)]",
        history=(("6.2.0", _ANY),),
        deprecated=("6.2.0", "`GEOSEARCH ... BYRADIUS`"),
    ),
    "GEOSEARCH": Text(
        "Return the members in a polygon, or in a circle or rectangle around a point",
        since="6.2.0",
        complexity=_SEARCH,
        syntax="key from(FROMMEMBER member | "
        "FROMLONLAT longitude_latitude(longitude:double latitude:double)) "
        "by(circle(BYRADIUS radius:double unit(M | KM | FT | MI)) | "
        "box(BYBOX width:double height:double unit(M | KM | FT | MI)) | "
        f"{_POLYGON}) [order(ASC | DESC)] "
        "[count(COUNT count:integer [ANY])] [WITHCOORD] [WITHDIST] [WITHHASH]",
        history=(("7.0.0", _UNITS),),
    ),
    "GEOSEARCHSTORE": Text(
        "Write the result of a GEOSEARCH to a sorted set",
        since="6.2.0",
        complexity=_SEARCH,
        syntax="destination:key source:key#1 from(FROMMEMBER member | "
        "FROMLONLAT longitude_latitude(longitude:double latitude:double)) "
        "by(circle(BYRADIUS radius:double unit(M | KM | FT | MI)) | "
        "box(BYBOX width:double height:double unit(M | KM | FT | MI)) | "
        f"{_POLYGON}) [order(ASC | DESC)] "
        "[count(COUNT count:integer [ANY])] [STOREDIST]",
        history=(("7.0.0", _UNITS),),
    ),
}
