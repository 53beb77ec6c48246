"""Checks the fields, ranges and circles that queries and options name."""

from math import inf, isnan, nextafter
from typing import Final

from respkv.data.search.arguments import invalid, number_or_nan, parse_amount, quoted
from respkv.data.search.query.tree import Circle, Node, Or, Range
from respkv.data.search.schema import Field, Schema

_METERS: Final = {b"m": 1.0, b"km": 1000.0, b"ft": 0.3048, b"mi": 1609.34}
_SYNTAX: Final = {
    "TEXT": "@field:word",
    "TAG": "@field:{tag}",
    "NUMERIC": "@field:[low high]",
    "GEO": "@field:[longitude latitude radius unit]",
    "VECTOR": "*=>[KNN count @field $vector]",
}


def find_field(schema: Schema, name: bytes, *kinds: str) -> Field:
    """Return a field, which must have one of `kinds` if any are given."""
    field = schema.fields.get(name)
    if field is None:
        raise invalid(f"Unknown field {quoted(name)}; FT.INFO lists the fields of the index")
    if kinds and field.kind not in kinds:
        raise invalid(
            f"Syntax error: {quoted(name)} is a {field.kind} field; use {_SYNTAX[field.kind]}"
        )
    return field


def require_flag(field: Field, flag: str) -> None:
    if flag not in field.flags:
        raise invalid(f"Use `{flag}` in field creation to run this query on {quoted(field.name)}")


def parse_number(raw: bytes) -> float:
    number = number_or_nan(raw)
    if isnan(number):
        raise invalid(f"Syntax error: expected a number, not {quoted(raw)}")
    return number


def make_range(name: bytes, low: float, low_is_open: bool, high: float, high_is_open: bool) -> Node:
    if (low_is_open and low == inf) or (high_is_open and high == -inf):
        return Or([])
    return Range(
        name,
        nextafter(low, inf) if low_is_open else low,
        nextafter(high, -inf) if high_is_open else high,
    )


def is_point(longitude: float, latitude: float) -> bool:
    return abs(longitude) <= 180 and abs(latitude) <= 90


def make_circle(name: bytes, items: list[bytes]) -> Circle:
    if len(items) != 4 or items[3].lower() not in _METERS:
        raise invalid("Syntax error: expected longitude, latitude, radius, and m, km, mi or ft")
    longitude, latitude = parse_number(items[0]), parse_number(items[1])
    if not is_point(longitude, latitude):
        raise invalid("the longitude must be from -180 to 180, and the latitude from -90 to 90")
    radius_m = parse_amount(items[2], "the radius") * _METERS[items[3].lower()]
    return Circle(name, longitude, latitude, radius_m)
