"""Random commands that change the model's documents, in every way that a key can change."""

import json
from collections.abc import Sequence
from random import Random
from typing import Any

from respkv.data.keyspace.type_table.table import payload_of
from tests.data.search.model.documents import KEYS, TYPES, hash_value, json_value

KINDS = ("HASH", "JSON")
_TEMPLATES = {
    "HASH": """HSET KEY FIELD VALUE; HSET KEY FIELD VALUE; HSETNX KEY FIELD VALUE; HDEL KEY FIELD;
        HINCRBY KEY n 1; HINCRBYFLOAT KEY n -0.5; HGETDEL KEY FIELDS 1 FIELD; HSET KEY other 1;
        HPEXPIRE KEY MS FIELDS 2 FIELD title; HPEXPIRE KEY MS FIELDS 6 title body color n place v;
        HSETEX KEY PX MS FIELDS 1 FIELD VALUE; HGETEX KEY PX MS FIELDS 1 FIELD;
        HPERSIST KEY FIELDS 2 FIELD title""",
    "JSON": """JSON.SET KEY PATH VALUE; JSON.MSET KEY PATH VALUE OTHER PATH VALUE; JSON.DEL KEY PATH;
        JSON.MERGE KEY PATH VALUE; JSON.CLEAR KEY PATH; JSON.CLEAR KEY; JSON.DEL KEY;
        JSON.NUMINCRBY KEY $..n 1; JSON.NUMMULTBY KEY $.v[*] -1; JSON.DEL KEY $.n[?(@>1)];
        JSON.SET KEY $.color[?(@=="red")] "rose"; JSON.STRAPPEND KEY $.title ",shoes";
        JSON.ARRAPPEND KEY $.color "red"; JSON.ARRINSERT KEY $.n 0 2; JSON.ARRPOP KEY PATH;
        JSON.ARRTRIM KEY PATH 1 1""",
    "any": """DEL KEY; UNLINK KEY OTHER; SET KEY text PX MS; SORT absent STORE KEY; RENAME KEY OTHER;
        RENAMENX KEY OTHER; COPY KEY OTHER REPLACE; COPY KEY OTHER DB 0 REPLACE; MOVE KEY 0;
        MOVE KEY 1; PEXPIRE KEY MS; PEXPIRE KEY MS; EXPIRE KEY 99; EXPIRE KEY 999; PERSIST KEY;
        RESTORE KEY MS PAYLOAD REPLACE; RESTORE KEY 0 PAYLOAD REPLACE""",
}
_PAYLOADS = {
    "HASH": payload_of(("hash", [b"title", b"red shoes", b"n", b"2"])),
    "JSON": payload_of(("ReJSON-RL", b'{"title":"red shoes","n":2}')),
}


def encoded(argv: Sequence[Any]) -> list[bytes]:
    return [word if isinstance(word, bytes) else str(word).encode() for word in argv]


def random_document(rng: Random, kind: str, key: str) -> list[Any]:
    """Return a command that writes most fields of a document."""
    fields = [field for field in TYPES if rng.random() < 0.85] or ["n"]
    if kind == "JSON":
        return ["JSON.SET", key, "$", json.dumps({name: json_value(rng, name) for name in fields})]
    return ["HSET", key, *[word for name in fields for word in (name, hash_value(rng, name))]]


def random_change(rng: Random, keys: Sequence[str] = KEYS, ttl_ms_max: int = 400) -> list[Any]:
    """Return one command. It may fail, as when the key has another type."""
    at, field = rng.randrange(len(keys)), rng.choice(list(TYPES))
    kind = KINDS[(at + (rng.random() < 0.15)) % 2]
    if rng.random() < 0.35:
        return random_document(rng, kind, keys[at])
    words = {
        "KEY": keys[at],
        "OTHER": rng.choice(keys),
        "FIELD": field,
        "PATH": f"$.{field}",
        "VALUE": json.dumps(json_value(rng, field)) if kind == "JSON" else hash_value(rng, field),
        "MS": rng.randint(1, ttl_ms_max),
        "PAYLOAD": _PAYLOADS[kind],
    }
    template = rng.choice(_TEMPLATES[rng.choice((kind, kind, "any"))].split(";"))
    return [words.get(word, word) for word in template.split()]
