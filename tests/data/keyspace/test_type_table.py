"""A type that has nothing but its declaration works with the generic commands."""

import pytest

from respkv.base.errors import BadDataFormat
from respkv.base.module_list import load
from respkv.base.semantics import SEMANTICS
from respkv.data.commands.sizes.rules import LITTLE
from respkv.data.commands.table import READONLY, command, lookup, resolve
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.type_table.module import ModuleType
from respkv.data.keyspace.type_table.table import MODULE_TYPES, declare, payload_of
from respkv.data.keyspace.types.values import Container
from respkv.data.modules.bloom.commands import reserve
from respkv.data.modules.bloom.declaration import BloomType
from respkv.data.modules.bloom.value import Bloom
from respkv.tools.migration.unsupported import unsupported_kind
from tests.data.keyspace.boxes import Box, BoxType, loading_box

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
    complete = dict.fromkeys(ModuleType.REQUIRED, 1) | {"value_class": Box, "read_command": ("A",)}
    with pytest.raises(ValueError, match="nine letters"):
        type("CrateType", (ModuleType,), methods | complete)(SEMANTICS)


def test_a_module_value_must_have_the_methods_that_the_keyspace_calls() -> None:
    crate = type("Crate", (Container,), {"dump": Bloom.dump, "memory_bytes": Bloom.memory_bytes})
    with pytest.raises(TypeError, match="Crate must define __len__, copy, encoding"):
        type("CrateType", (BloomType,), {"value_class": crate})(SEMANTICS)


def test_a_command_of_a_module_must_have_its_group() -> None:
    declaring = command(name="BF.NEW", arity=2, flags=READONLY, group="string", size=LITTLE)
    with pytest.raises(TypeError, match="must have the group 'bloom'"):
        declaring(reserve)


def test_rest_reads_each_module_type_with_a_command_of_its_own() -> None:
    load("commands")
    for group, declared in MODULE_TYPES.items():
        found = lookup(str(declared.read_command[0]).encode())
        assert found is not None, group
        assert (found.group, found.flags & READONLY) == (group, READONLY)
    with pytest.raises(TypeError, match="must be a tuple"):
        type("CrateType", (BloomType,), {"read_command": "BF.INFO"})(SEMANTICS)


def test_the_tools_refuse_only_other_module_types() -> None:
    assert unsupported_kind(PAYLOAD) is None
    assert unsupported_kind(PAYLOAD[:2] + b"\4" + PAYLOAD[3:]).endswith("type BAAAAAAAA")
