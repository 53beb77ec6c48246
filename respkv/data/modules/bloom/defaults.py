"""Writes the `bf-*` options into a call, so that every replica creates the same filter."""

from respkv.data.keyspace.types.filter_defaults import STANDARD_FILTER, FilterDefaults


def with_defaults(argv: list[bytes], defaults: FilterDefaults) -> list[bytes]:
    """Return a call that needs no configuration. That of BF.ADD replies with an array."""
    if defaults == STANDARD_FILTER:
        return argv
    name, expansion = argv[0].upper(), [b"EXPANSION", b"%d" % defaults.expansion]
    if name == b"BF.RESERVE":
        is_given = {b"EXPANSION", b"NONSCALING"} & set(map(bytes.upper, argv[4:])) or len(argv) > 7
        return argv if is_given else [*argv[:4], *expansion]
    given = [b"ERROR", b"%r" % defaults.error, b"CAPACITY", b"%d" % defaults.capacity, *expansion]
    items = [] if name == b"BF.INSERT" else [b"ITEMS"]
    return [b"BF.INSERT", argv[1], *given, *items, *argv[2:]]  # a later option overrides
