"""GEOADD, GEODIST, GEOHASH and GEOPOS, and the parsers and replies of all geo commands."""

from typing import Final

from respkv.base.digits import fixed_point
from respkv.base.errors import BadSyntax, CommandError
from respkv.data.commands.common.scores import parse_score
from respkv.data.commands.geo import geohash as geo
from respkv.data.commands.sizes.rules import LITTLE
from respkv.data.commands.table import DENYOOM, READONLY, WRITE, Argv, command
from respkv.data.commands.zsets.basic import lookup_zset, zadd
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import NULL_ARRAY, DoubleText, Reply

_OPTIONS: Final = (b"NX", b"XX", b"CH")
_UNITS: Final = {b"M": 1.0, b"KM": 1000.0, b"FT": 0.3048, b"MI": 1609.34}


@command(arity=-5, flags=WRITE | DENYOOM, group="geo", keys=(1, 1, 1), access="RW update",
         size=LITTLE)  # fmt: skip
def geoadd(keyspace: Keyspace, argv: Argv) -> Reply:
    """Encode each point as a geohash score, and run ZADD."""
    first = 2
    while first < len(argv) and argv[first].upper() in _OPTIONS:
        first += 1
    options = [option.upper() for option in argv[2:first]]
    if (len(argv) - first) % 3 or (b"NX" in options and b"XX" in options):
        raise BadSyntax
    addition = [b"ZADD", argv[1], *options]
    for at in range(first, len(argv), 3):
        longitude, latitude = parse_point(argv[at], argv[at + 1])
        addition.append(b"%d" % geo.encode(longitude, latitude))
        addition.append(argv[at + 2])
    return zadd(keyspace, addition)


@command(arity=-4, flags=READONLY, group="geo", keys=(1, 1, 1), access="RO access", size=LITTLE)
def geodist(keyspace: Keyspace, argv: Argv) -> bytes | None:
    if len(argv) > 5:
        raise BadSyntax
    unit_m = parse_unit(argv[4]) if len(argv) == 5 else 1.0
    zset = lookup_zset(keyspace, argv[1])
    if zset is None:
        return None
    score, other_score = zset.score(argv[2]), zset.score(argv[3])
    if score is None or other_score is None:
        return None
    longitude, latitude = geo.decode(score)
    longitude2, latitude2 = geo.decode(other_score)
    meters = geo.distance(longitude, latitude, longitude2, latitude2)
    return distance_reply(meters / unit_m)


@command(arity=-2, flags=READONLY, group="geo", keys=(1, 1, 1), access="RO access", size=LITTLE)
def geohash(keyspace: Keyspace, argv: Argv) -> list[bytes | None]:
    zset = lookup_zset(keyspace, argv[1])
    hashes: list[bytes | None] = []
    for member in argv[2:]:
        score = None if zset is None else zset.score(member)
        hashes.append(None if score is None else geo.standard_geohash(score))
    return hashes


@command(arity=-2, flags=READONLY, group="geo", keys=(1, 1, 1), access="RO access", size=LITTLE)
def geopos(keyspace: Keyspace, argv: Argv) -> Reply:
    zset = lookup_zset(keyspace, argv[1])
    found: list[Reply] = []
    for member in argv[2:]:
        score = None if zset is None else zset.score(member)
        found.append(NULL_ARRAY if score is None else point_reply(geo.decode(score)))
    return found


def parse_point(raw_longitude: bytes, raw_latitude: bytes) -> geo.Point:
    """Parse a longitude and a latitude that a geohash score can represent.

    Raises:
        CommandError: a coordinate is not a number, is out of range, or is too close to a pole.
    """
    longitude, latitude = parse_score(raw_longitude), parse_score(raw_latitude)
    if abs(longitude) > geo.LONGITUDE_MAX or abs(latitude) > geo.LATITUDE_MAX:
        raise CommandError(b"ERR invalid longitude,latitude pair %f,%f" % (longitude, latitude))
    return longitude, latitude


def parse_unit(raw: bytes) -> float:
    """Parse a unit and return its length in meters.

    Raises:
        CommandError: the unit is unknown.
    """
    unit_m = _UNITS.get(raw.upper())
    if unit_m is None:
        raise CommandError(b"ERR unsupported unit provided. please use M, KM, FT, MI")
    return unit_m


def distance_reply(distance: float) -> bytes:
    """Format a distance, which is a bulk string in both RESP2 and RESP3."""
    return fixed_point(distance, 4)


def point_reply(point: geo.Point) -> Reply:
    """Format a point as [longitude, latitude]."""
    return [_coordinate(point[0]), _coordinate(point[1])]


def _coordinate(degrees: float) -> DoubleText:
    return DoubleText((b"%.17f" % degrees).rstrip(b"0").rstrip(b"."))
