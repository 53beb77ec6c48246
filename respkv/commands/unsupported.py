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
    b"hot key tracking: use `redis-cli --hotkeys` with an LFU policy": b"HOTKEYS",
    b"Valkey's import mode": b"CLIENT|IMPORT-SOURCE",
}
_FEATURES: Final = {name: feature for feature, names in _COMMANDS.items() for name in names.split()}
_MODULE_PREFIXES: Final = (b"BF.", b"CF.", b"CMS.", b"FT.", b"JSON.", b"TDIGEST.", b"TOPK.", b"TS.")


def explained(error: bytes, name: bytes) -> bytes:
    """Return the error for an unknown command, with the reason if it is left out on purpose."""
    name = name.upper()
    feature = b"modules" if name.startswith(_MODULE_PREFIXES) else _FEATURES.get(name)
    if feature is None:
        return error
    return b"%b (respkv does not support %b)" % (error.rstrip(), feature)
