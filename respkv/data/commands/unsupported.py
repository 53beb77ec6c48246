"""Features of Redis and Valkey that respkv leaves out.

Their commands stay unknown, because clients detect features by that error and by COMMAND INFO. The
error only gains an explanation.
"""

from typing import Final

_COMMANDS: Final = {
    b"arrays": b"""ARCOUNT ARDEL ARDELRANGE ARGET ARGETRANGE ARGREP ARINFO ARINSERT ARLASTITEMS
        ARLEN ARMGET ARMSET ARNEXT AROP ARRING ARSCAN ARSEEK ARSET""",
    b"vector sets": b"""VADD VCARD VDIM VEMB VGETATTR VINFO VISMEMBER VLINKS VRANDMEMBER VRANGE VREM
        VSETATTR VSIM""",
    b"slot migration: it rebalances when a node joins or leaves": b"""TRIMSLOTS CLUSTER|FLUSHSLOT
        CLUSTER|CANCELSLOTMIGRATIONS CLUSTER|GETSLOTMIGRATIONS CLUSTER|MIGRATESLOTS
        CLUSTER|MIGRATION CLUSTER|SYNCSLOTS""",
    b"synonyms: list them in the query, as in `car|auto`": b"FT.SYNDUMP FT.SYNUPDATE",
    b"suggestions: use FT.SEARCH with a prefix": b"FT.SUGADD FT.SUGDEL FT.SUGGET FT.SUGLEN",
    b"Valkey's import mode": b"CLIENT|IMPORT-SOURCE",
}
_FEATURES: Final = {name: feature for feature, names in _COMMANDS.items() for name in names.split()}
_FEATURES_BY_PREFIX: Final = {
    b"CF.": b"cuckoo filters",
    b"CMS.": b"count-min sketches",
    b"FT.": b"search commands other than those in docs/search.md",
    b"TDIGEST.": b"t-digests",
    b"TOPK.": b"top-k lists",
    b"TS.": b"time series",
}


def explained(error: bytes, name: bytes) -> bytes:
    """Return the error for an unknown command, with the reason if it is left out on purpose."""
    name = name.upper()
    feature = _FEATURES.get(name) or _FEATURES_BY_PREFIX.get(name[: name.find(b".") + 1])
    if feature is None:
        return error
    return b"%b (respkv does not support %b)" % (error.rstrip(), feature)
