"""Commands on places."""

from typing import Final

from respkv.commands.docs.text import Text

TEXTS: Final = {
    "GEOADD": Text(
        "Add one or more geospatial items in the geospatial index represented using a sorted set",
        since="3.2.0",
        complexity="O(log(N)) for each item added, where N is the number of elements in the "
        "sorted set.",
        syntax="key [condition(NX | XX)@6.2.0] [CH=change@6.2.0] "
        "longitude_latitude_member(longitude:double latitude:double member)...",
        history=(("6.2.0", "Added the `CH`, `NX` and `XX` options."),),
    ),
    "GEODIST": Text(
        "Returns the distance between two members of a geospatial index",
        since="3.2.0",
        complexity="O(log(N))",
        syntax="key member1 member2 [unit(M | KM | FT | MI)]",
    ),
    "GEOHASH": Text(
        "Returns members of a geospatial index as standard geohash strings",
        since="3.2.0",
        complexity="O(log(N)) for each member requested, where N is the number of elements in the "
        "sorted set.",
        syntax="key member...",
    ),
    "GEOPOS": Text(
        "Returns longitude and latitude of members of a geospatial index",
        since="3.2.0",
        complexity="O(N) where N is the number of members requested.",
        syntax="key member...",
    ),
    "GEORADIUS": Text(
        "Query a sorted set representing a geospatial index to fetch members matching a given "
        "maximum distance from a point",
        since="3.2.0",
        complexity="O(N+log(M)) where N is the number of elements inside the bounding box of the "
        "circular area delimited by center and radius and M is the number of items inside the "
        "index.",
        syntax="key longitude:double latitude:double radius:double unit(M | KM | FT | MI) "
        "[WITHCOORD] [WITHDIST] [WITHHASH] [count(COUNT count:integer [ANY@6.2.0])] "
        "[order(ASC | DESC)] [STORE key#1] [STOREDIST key#2]",
        history=(
            ("6.2.0", "Added the `ANY` option for `COUNT`."),
            ("7.0.0", "Added support for uppercase unit names."),
        ),
        deprecated=("6.2.0", "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` argument"),
    ),
    "GEORADIUSBYMEMBER": Text(
        "Query a sorted set representing a geospatial index to fetch members matching a given "
        "maximum distance from a member",
        since="3.2.0",
        complexity="O(N+log(M)) where N is the number of elements inside the bounding box of the "
        "circular area delimited by center and radius and M is the number of items inside the "
        "index.",
        syntax="key member radius:double unit(M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] "
        "[count(COUNT count:integer [ANY])] [order(ASC | DESC)] [STORE key#1] [STOREDIST key#2]",
        history=(("7.0.0", "Added support for uppercase unit names."),),
        deprecated=(
            "6.2.0",
            "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` and `FROMMEMBER` arguments",
        ),
    ),
    "GEORADIUSBYMEMBER_RO": Text(
        "A read-only variant for GEORADIUSBYMEMBER",
        since="3.2.10",
        complexity="O(N+log(M)) where N is the number of elements inside the bounding box of the "
        "circular area delimited by center and radius and M is the number of items inside the "
        "index.",
        syntax="key member radius:double unit(M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] "
        "[count(COUNT count:integer [ANY])] [order(ASC | DESC)]",
        deprecated=("6.2.0", "`GEOSEARCH` with the `BYRADIUS` and `FROMMEMBER` arguments"),
    ),
    "GEORADIUS_RO": Text(
        "A read-only variant for GEORADIUS",
        since="3.2.10",
        complexity="O(N+log(M)) where N is the number of elements inside the bounding box of the "
        "circular area delimited by center and radius and M is the number of items inside the "
        "index.",
        syntax="key longitude:double latitude:double radius:double unit(M | KM | FT | MI) "
        "[WITHCOORD] [WITHDIST] [WITHHASH] [count(COUNT count:integer [ANY@6.2.0])] "
        "[order(ASC | DESC)]",
        history=(("6.2.0", "Added the `ANY` option for `COUNT`."),),
        deprecated=("6.2.0", "`GEOSEARCH` with the `BYRADIUS` argument"),
    ),
    "GEOSEARCH": Text(
        "Query a sorted set representing a geospatial index to fetch members inside an area of a "
        "box or a circle.",
        since="6.2.0",
        complexity="O(N+log(M)) where N is the number of elements in the grid-aligned bounding "
        "box area around the shape provided as the filter and M is the number of items inside the "
        "shape",
        syntax="key from(FROMMEMBER member | "
        "FROMLONLAT longitude_latitude(longitude:double latitude:double)) "
        "by(circle(BYRADIUS radius:double unit(M | KM | FT | MI)) | "
        "box(BYBOX width:double height:double unit(M | KM | FT | MI))) [order(ASC | DESC)] "
        "[count(COUNT count:integer [ANY])] [WITHCOORD] [WITHDIST] [WITHHASH]",
        history=(("7.0.0", "Added support for uppercase unit names."),),
    ),
    "GEOSEARCHSTORE": Text(
        "Query a sorted set representing a geospatial index to fetch members inside an area of a "
        "box or a circle, and store the result in another key.",
        since="6.2.0",
        complexity="O(N+log(M)) where N is the number of elements in the grid-aligned bounding "
        "box area around the shape provided as the filter and M is the number of items inside the "
        "shape",
        syntax="destination:key source:key#1 from(FROMMEMBER member | "
        "FROMLONLAT longitude_latitude(longitude:double latitude:double)) "
        "by(circle(BYRADIUS radius:double unit(M | KM | FT | MI)) | "
        "box(BYBOX width:double height:double unit(M | KM | FT | MI))) [order(ASC | DESC)] "
        "[count(COUNT count:integer [ANY])] [STOREDIST]",
        history=(("7.0.0", "Added support for uppercase unit names."),),
    ),
}
