"""A type that has nothing but its declaration works with the generic commands."""

import pytest

from respkv.commands.table import resolve
from respkv.errors import BadDataFormat
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.type_table.table import payload_of
from respkv.migration.unsupported import unsupported_kind
from tests.keyspace.boxes import BoxType

PAYLOAD = payload_of((BoxType.name, b"a,b"))


def call(keyspace: Keyspace, *argv: bytes):
    return resolve(list(argv)).handler(keyspace, list(argv))


def test_a_declared_module_type_is_restored_from_its_semantics_on() -> None:
    keyspace = Keyspace()
    keyspace.context.semantics = BoxType.since - 1
    with pytest.raises(BadDataFormat):
        call(keyspace, b"RESTORE", b"key", b"0", PAYLOAD)
    keyspace.context.semantics = BoxType.since
    call(keyspace, b"RESTORE", b"key", b"0", PAYLOAD)
    assert call(keyspace, b"TYPE", b"key") == "Box"
    assert call(keyspace, b"SCAN", b"0", b"TYPE", b"BOX") == [b"0", [b"key"]]
    assert call(keyspace, b"DUMP", b"key") == PAYLOAD


def test_the_tools_refuse_only_other_module_types() -> None:
    assert unsupported_kind(PAYLOAD) is None
    assert unsupported_kind(PAYLOAD[:2] + b"\4" + PAYLOAD[3:]).endswith("type BAAAAAAAA")
