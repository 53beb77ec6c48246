"""Index definitions, random documents, and what an index must make of a stored document."""

import json
import re
import struct
from random import Random
from typing import Any

KEYS = [f"{prefix}:{number}" for prefix in ("a", "ab", "b") for number in range(4)]
PREFIXES = (["a"], ["a:", "b:"], ["a", "ab:", "b"], ["a", "b"])
WEIGHTS = {"title": 2, "body": 1}
TYPES = {
    "title": "TEXT WEIGHT 2",
    "body": "TEXT",
    "color": "TAG INDEXMISSING",
    "n": "NUMERIC INDEXMISSING SORTABLE",
    "place": "GEO",
    "v": "VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC",
}
_INFLECTIONS = ("run runs running", "shoe shoes", "red", "rust", "connect connection", "x_1")
STEMS = {word: line.split()[0] for line in _INFLECTIONS for word in line.split()}
STOPWORDS = ("the", "and")
COLORS = ("red", "Red", "rose", "sky-blue", "dark green")
NUMBERS = (-2, 0, 1, 1.5, 2, 3, 1e12)
PLACES = ((13.4, 52.5), (13.5, 52.5), (2.35, 48.85), (179.9, 0), (-179.9, 0.1), (100, 84))

Document = dict[str, list[Any]]  # the values of each field, and the names of the absent ones


def random_definition(rng: Random, kind: str) -> list[str]:
    """Return a call of FT.CREATE. The index is named after its kind, HASH or JSON."""
    prefixes = rng.choice(PREFIXES)
    argv = ["FT.CREATE", kind, "ON", kind, "PREFIX", str(len(prefixes)), *prefixes, "SCHEMA"]
    for name, options in TYPES.items():
        argv += [f"$.{name}", "AS"] * (kind == "JSON") + [name, *options.split()]
    return [*argv, rng.choice(("L2", "IP"))]


def random_vector(rng: Random) -> list[int]:
    """Return small integers, whose distances are exact and often equal."""
    return [rng.randint(-2, 2), rng.randint(-2, 2)]


def _random_value(rng: Random, field: str) -> Any:
    if field in WEIGHTS:
        words = rng.choices([*STEMS, *STOPWORDS, "Running", "RED"], k=rng.randint(1, 6))
        return rng.choice((" ", " ", ", ", "-", ".")).join(words)
    if field == "v":
        return random_vector(rng) + [0] * (rng.random() < 0.04)
    if field == "place":
        return "{},{}".format(*rng.choice(PLACES))
    return "many" if rng.random() < 0.04 else rng.choice(NUMBERS if field == "n" else COLORS)


def hash_value(rng: Random, field: str) -> bytes:
    """Return a value of a hash field. A few cannot be indexed."""
    if field == "color":
        return rng.choice((",", " , ")).join(rng.sample(COLORS, rng.randint(1, 2))).encode()
    value = _random_value(rng, field)
    return struct.pack(f"<{len(value)}f", *value) if field == "v" else str(value).encode()


def json_value(rng: Random, field: str) -> Any:
    """Return a value of a member: one, several or null."""
    if field != "v" and rng.random() < 0.3:
        return [_random_value(rng, field) for _ in range(rng.randint(0, 3))]
    return None if rng.random() < 0.05 else _random_value(rng, field)


def words_of(text: str) -> list[str]:
    return [word for word in re.findall(r"\w+", text.lower()) if word not in STOPWORDS]


def from_hash(fields: dict[bytes, bytes]) -> Document | None:
    """Return the indexed values, or None if the document is left out."""
    tree: dict[str, Any] = {}
    for name in TYPES:
        if (value := fields.get(name.encode())) is None:
            continue
        if name == "v":
            tree[name] = list(struct.unpack(f"<{len(value) // 4}f", value))
        elif name == "color":
            tree[name] = [tag.strip() for tag in value.decode().split(",")]
        else:
            tree[name] = float(value) if name == "n" and value != b"many" else value.decode()
    return _from_tree(tree)


def from_json(text: bytes) -> Document | None:
    """Like `from_hash`."""
    return _from_tree(json.loads(text))


def _from_tree(tree: dict[str, Any]) -> Document | None:
    document: Document = {"absent": [name for name in TYPES if name not in tree]}
    for name in TYPES:
        value = tree.get(name)
        is_several = isinstance(value, list) and name != "v"
        document[name] = [] if value in (None, []) else value if is_several else [value]
    if "many" in document["n"] or any(len(vector) != 2 for vector in document["v"]):
        return None
    return document
