"""A type that has nothing but its declaration works with the generic commands."""

import pytest

from respkv.commands.table import resolve
from respkv.errors import BadDataFormat
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.type_table.module import ModuleType
from respkv.keyspace.type_table.table import declare, payload_of
from respkv.migration.unsupported import unsupported_kind
from respkv.semantics import SEMANTICS
from tests.keyspace.boxes import Box, BoxType, loading_box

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


@pytest.mark.parametrize(
    ("mistake", "cause"),
    [
        ({"loaders": ((250, loading_box),)}, "code 250, which is taken or not from 1 to 63"),
        ({"loaders": ((1, loading_box),)}, "code 1, which is taken"),
        ({"name": "hash"}, "is taken"),
        ({"rdb_kinds": BoxType.rdb_kinds}, "is taken"),
        ({"since": SEMANTICS + 1}, "raise SEMANTICS"),
    ],
)
def test_a_wrong_declaration_is_rejected(mistake, cause) -> None:
    right = {"name": "Crate", "rdb_kinds": (1 << 61,), "loaders": ((62, loading_box),)}
    with pytest.raises(ValueError, match=cause):
        declare(type("CrateType", (BoxType,), right | mistake)())


def test_a_module_type_must_be_complete_and_have_a_name_that_rdb_can_hold() -> None:
    methods = dict.fromkeys(ModuleType.__abstractmethods__)
    with pytest.raises(TypeError, match="must set value_class, encoding, read_command"):
        type("CrateType", (ModuleType,), methods)(SEMANTICS)
    complete = dict.fromkeys(ModuleType.REQUIRED, 1) | {"value_class": Box}
    with pytest.raises(ValueError, match="nine letters"):
        type("CrateType", (ModuleType,), methods | complete)(SEMANTICS)


def test_the_tools_refuse_only_other_module_types() -> None:
    assert unsupported_kind(PAYLOAD) is None
    assert unsupported_kind(PAYLOAD[:2] + b"\4" + PAYLOAD[3:]).endswith("type BAAAAAAAA")
