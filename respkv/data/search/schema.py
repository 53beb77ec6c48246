"""The definition of an index, parsed from the arguments of FT.CREATE.

Definitions are stored as those arguments, so whatever a release accepts must stay valid.
"""

from dataclasses import dataclass, field, replace
from typing import Final

from respkv.base.semantics import SVS_SEMANTICS
from respkv.data.modules.json.paths import compile_paths
from respkv.data.search.arguments import (
    Arguments,
    invalid,
    parse_amount,
    parse_count,
    quoted,
    unsupported,
)

DEFINITION_BYTES_MAX: Final = 1 << 18
FIELDS_MAX: Final = 256
PREFIXES_MAX: Final = 256
STOPWORDS_MAX: Final = 4096
DIMENSIONS_MAX: Final = 32_768
WEIGHT_MAX: Final = 1e6

LANGUAGES: Final = frozenset(
    "arabic armenian basque catalan danish dutch english finnish french german greek hindi "
    "hungarian indonesian irish italian lithuanian nepali norwegian portuguese romanian russian "
    "serbian spanish swedish tamil turkish yiddish".split()
)
_VECTOR_CHOICES: Final = {
    "TYPE": ("FLOAT32", "FLOAT64", "FLOAT16", "BFLOAT16", "INT8", "UINT8"),
    "DISTANCE_METRIC": ("L2", "IP", "COSINE"),
}
# They trade accuracy or memory for speed, and mean nothing to an exact search.
_VECTOR_TUNING: Final = ("M", "EF_CONSTRUCTION", "EF_RUNTIME", "INITIAL_CAP", "BLOCK_SIZE")
SVS: Final = "SVS-VAMANA"
_SVS_TUNING: Final = (
    "GRAPH_MAX_DEGREE",
    "CONSTRUCTION_WINDOW_SIZE",
    "SEARCH_WINDOW_SIZE",
    "TRAINING_THRESHOLD",
    "REDUCE",
)
# By their upper case. Redis reports the last two in FT.INFO, from which an import takes them.
_COMPRESSIONS: Final = {
    name.upper(): name
    for name in "LVQ8 LVQ4 LVQ4x4 LVQ4x8 LeanVec4x8 LeanVec8x8 GlobalSQ8 NO_COMPRESSION".split()
}
_COMMON_FLAGS: Final = ("SORTABLE", "UNF", "NOINDEX", "INDEXMISSING")
_FLAGS: Final = {
    "TEXT": (*_COMMON_FLAGS, "NOSTEM", "WITHSUFFIXTRIE", "INDEXEMPTY"),
    "TAG": (*_COMMON_FLAGS, "CASESENSITIVE", "WITHSUFFIXTRIE", "INDEXEMPTY"),
    "NUMERIC": _COMMON_FLAGS,
    "GEO": _COMMON_FLAGS,
    "VECTOR": ("INDEXMISSING",),
}
_UNSUPPORTED: Final = frozenset(
    "FILTER LANGUAGE_FIELD SCORE_FIELD PAYLOAD_FIELD TEMPORARY NOOFFSETS NOFIELDS NOFREQS "
    "SKIPINITIALSCAN INDEXALL".split()
)


@dataclass
class Field:
    """An indexed field: `identifier` is its hash field or JSON path, and queries use `name`."""

    identifier: bytes
    name: bytes
    kind: str
    flags: list[str] = field(default_factory=list)
    weight: float = 1.0  # TEXT
    separator: bytes = b""  # TAG
    algorithm: str = ""  # VECTOR, like the rest
    data_type: str = ""
    dimensions: int = 0
    metric: str = ""
    tuning: dict[str, int | str] = field(default_factory=dict)


@dataclass
class Schema:
    is_json: bool = False
    prefixes: tuple[bytes, ...] = (b"",)
    language: str = "english"
    score: float = 1.0
    stopwords: list[bytes] | None = None  # None selects the default list
    flags: list[str] = field(default_factory=list)
    fields: dict[bytes, Field] = field(default_factory=dict)  # by name
    hash_fields: tuple[bytes, ...] = ()  # all that indexing reads of a hash

    def needed_semantics(self) -> int:
        """Return the semantics from which every node can parse this definition."""
        has_svs = any([each.algorithm == SVS for each in self.fields.values()])
        return SVS_SEMANTICS if has_svs else 0

    def extends(self, other: Schema) -> bool:
        """Return whether this is the other schema with more fields, as after FT.ALTER."""
        own, count = list(self.fields.values()), len(other.fields)
        return (
            len(own) > count
            and own[:count] == list(other.fields.values())
            and replace(self, fields=other.fields, hash_fields=other.hash_fields) == other
        )


def parse_schema(items: list[bytes]) -> Schema:
    """Parse the arguments of FT.CREATE after the index's name, or raise CommandError."""
    if len(items) * 16 + sum(map(len, items)) > DEFINITION_BYTES_MAX:
        raise invalid(f"the definition of an index may have at most {DEFINITION_BYTES_MAX} bytes")
    arguments, schema = Arguments(items), Schema()
    while arguments.remaining and not arguments.accept(b"SCHEMA"):
        _parse_option(arguments, schema)
    while arguments.remaining:
        parsed = _parse_field(arguments, schema.is_json)
        if schema.fields.setdefault(parsed.name, parsed) is not parsed:
            raise invalid(f"Duplicate field in schema: {quoted(parsed.name)}; rename one with AS")
        if len(schema.fields) > FIELDS_MAX:
            raise invalid(f"an index may have at most {FIELDS_MAX} fields")
    if not schema.fields:
        raise invalid("FT.CREATE needs SCHEMA and at least one field")
    identifiers = list({each.identifier: None for each in schema.fields.values()})
    if schema.is_json:
        compile_paths(identifiers)
    else:
        schema.hash_fields = tuple(identifiers)
    return schema


def parse_language(arguments: Arguments) -> str:
    language = arguments.keyword("LANGUAGE").lower()
    if language not in LANGUAGES:
        raise invalid(
            f"LANGUAGE {quoted(language)} is not supported; use {', '.join(sorted(LANGUAGES))}"
        )
    return language


def _parse_option(arguments: Arguments, schema: Schema) -> None:
    option = arguments.keyword("FT.CREATE")
    if option == "ON":
        schema.is_json = _choice(arguments, option, ("HASH", "JSON")) == "JSON"
    elif option == "PREFIX":
        earlier = () if schema.prefixes is Schema.prefixes else schema.prefixes
        added = arguments.counted(option, PREFIXES_MAX - len(earlier))
        schema.prefixes = (*earlier, *added) or Schema.prefixes
    elif option == "LANGUAGE":
        schema.language = parse_language(arguments)
    elif option == "SCORE":
        schema.score = parse_amount(arguments.take(option), option, 1)
    elif option == "STOPWORDS":
        schema.stopwords = arguments.counted(option, STOPWORDS_MAX)
    elif option in ("MAXTEXTFIELDS", "NOHL"):  # they concern Redis' limits and HIGHLIGHT only
        schema.flags.append(option)
    elif option in _UNSUPPORTED:
        raise unsupported(f"the option {option} of FT.CREATE")
    else:
        raise invalid(f"Unknown argument {quoted(option)} of FT.CREATE; fields follow SCHEMA")


def _choice(arguments: Arguments, option: str, choices: tuple[str, ...]) -> str:
    chosen = arguments.keyword(option)
    if chosen not in choices:
        raise invalid(f"{quoted(chosen)} is not supported for {option}; use {', '.join(choices)}")
    return chosen


def _parse_field(arguments: Arguments, is_json: bool) -> Field:
    identifier = arguments.take("SCHEMA")
    name = arguments.take("AS") if arguments.accept(b"AS") else identifier
    kind = _choice(arguments, f"the type of field {quoted(name)}", tuple(_FLAGS))
    parsed = Field(identifier, name, kind, separator=b"" if is_json else b",")
    if kind == "VECTOR":
        _parse_vector(arguments, parsed)
    while True:
        if kind == "TEXT" and arguments.accept(b"WEIGHT"):
            parsed.weight = parse_amount(arguments.take("WEIGHT"), "WEIGHT", WEIGHT_MAX)
        elif kind == "TEXT" and arguments.accept(b"PHONETIC"):
            raise unsupported("PHONETIC")
        elif kind == "TAG" and arguments.accept(b"SEPARATOR"):
            parsed.separator = arguments.take("SEPARATOR")
            if len(parsed.separator) != 1 or not parsed.separator.isascii():
                raise invalid("SEPARATOR needs a single ASCII character")
        elif flag := next((each for each in _FLAGS[kind] if arguments.accept(each.encode())), ""):
            if flag not in parsed.flags:
                parsed.flags.append(flag)
        else:
            return parsed


def _parse_vector(arguments: Arguments, parsed: Field) -> None:
    parsed.algorithm = _choice(arguments, "VECTOR", ("FLAT", "HNSW", SVS))
    attributes = Arguments(arguments.counted(parsed.algorithm, 64))
    while attributes.remaining:
        name = attributes.keyword("VECTOR")
        if name == "TYPE":
            parsed.data_type = _choice(attributes, name, _VECTOR_CHOICES[name])
        elif name == "DISTANCE_METRIC":
            parsed.metric = _choice(attributes, name, _VECTOR_CHOICES[name])
        elif name == "DIM":
            parsed.dimensions = parse_count(attributes.take(name), name, 1, DIMENSIONS_MAX)
        elif name == "COMPRESSION" and parsed.algorithm == SVS:
            parsed.tuning[name] = _COMPRESSIONS[_choice(attributes, name, tuple(_COMPRESSIONS))]
        elif name in _VECTOR_TUNING or (name in _SVS_TUNING and parsed.algorithm == SVS):
            parsed.tuning[name] = parse_count(attributes.take(name), name, 0, 2**32)
        elif name == "EPSILON":
            parse_amount(attributes.take(name), name)
        else:
            raise unsupported(f"the vector attribute {quoted(name)}")
    if not (parsed.data_type and parsed.dimensions and parsed.metric):
        raise invalid(f"vector field {quoted(parsed.name)} needs TYPE, DIM and DISTANCE_METRIC")
