"""RDB encodings of the hashes of Redis 8.10 that share a list of field names, their template.

    29  the fields; a listpack of a template's ID and the values
    30  a listpack of a template's ID and the values
    31  the fields; each value
    32  a template's ID; each value

The fields are 0 and a listpack, or 1, a count and each field. Only files have the types 30 and 32,
after a record that defines the template. respkv reads all four as ordinary hashes.
"""  # fmt: skip

from typing import Final

from respkv.base.errors import BadDataFormat
from respkv.data.keyspace.rdb.listpack import listpack_items
from respkv.data.keyspace.rdb.primitives import Reader, alternating

OWN_LISTPACK: Final = 29
SHARED_LISTPACK: Final = 30
OWN_ARRAY: Final = 31
SHARED_ARRAY: Final = 32
OWN_TEMPLATE_TYPES: Final = (OWN_LISTPACK, OWN_ARRAY)
SHARED_TEMPLATE_TYPES: Final = (SHARED_LISTPACK, SHARED_ARRAY)

PACKED_FIELDS: Final = 0
_PLAIN_FIELDS: Final = 1


def load_with_own_template(reader: Reader, kind: int) -> list[bytes]:
    """Read the alternating fields and values of one of `OWN_TEMPLATE_TYPES`.

    Raises:
        BadDataFormat: the value is malformed or empty.
    """
    form = reader.length()
    if form == PACKED_FIELDS:
        fields = listpack_items(reader.listpack())
    elif form == _PLAIN_FIELDS:
        fields = reader.strings(reader.count())
    else:
        raise BadDataFormat
    if kind == OWN_LISTPACK:
        return _paired(fields, listpack_items(reader.listpack())[1:])
    return _paired(fields, reader.strings(len(fields)))


class Templates:
    """The templates that a file has defined so far. Methods raise BadDataFormat."""

    def __init__(self) -> None:
        self._fields: dict[bytes, list[bytes]] = {}  # by the ID, as a listpack's item has it

    def define(self, reader: Reader) -> None:
        """Read a template's record: its ID, a count, and each field."""
        number = b"%d" % reader.length()
        fields = reader.strings(reader.count())
        if number in self._fields or len(set(fields)) < len(fields):
            raise BadDataFormat
        self._fields[number] = fields

    def load(self, reader: Reader, kind: int) -> list[bytes]:
        """Read the alternating fields and values of one of `SHARED_TEMPLATE_TYPES`."""
        if kind == SHARED_LISTPACK:
            number, *values = listpack_items(reader.listpack()) or [b""]
            return _paired(self._fields.get(number, []), values)
        fields = self._fields.get(b"%d" % reader.length(), [])
        return _paired(fields, reader.strings(len(fields)))


def _paired(fields: list[bytes], values: list[bytes]) -> list[bytes]:
    if not fields or len(fields) != len(values):
        raise BadDataFormat
    return alternating(fields, values)
