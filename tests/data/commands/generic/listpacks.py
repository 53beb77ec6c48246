"""Builds listpacks for the payloads of RESTORE."""

from respkv.data.keyspace.rdb.listpack import ListpackWriter


def pack_listpack(items: list[bytes]) -> bytes:
    """Return the listpack of these elements."""
    writer = ListpackWriter()
    for item in items:
        writer.add(item)
    return writer.finish()
