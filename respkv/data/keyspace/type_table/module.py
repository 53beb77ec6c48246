"""What the type of a folder in `respkv/data/modules` declares."""

from abc import abstractmethod
from collections.abc import Mapping
from typing import Any, Final

from respkv.base.steps import Steps
from respkv.data.keyspace.rdb.modules import module_id
from respkv.data.keyspace.rdb.primitives import Reader, pack_length
from respkv.data.keyspace.rdb.values import MODULE
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.type_table.base import DataType
from respkv.data.keyspace.types.values import Container

# Without one of these, a command or a checkpoint would fail halfway.
VALUE_METHODS: Final = ("__len__", "copy", "dump", "encoding", "memory_bytes")


class ModuleType(DataType):
    """A type that is a module's value in RDB. A subclass must set all of `REQUIRED`."""

    REQUIRED = ("value_class", "encoding", "read_command", "export_warning", "suits_valkey")

    value_class: type[Container]  # it has the type's name and its code
    encoding: int  # the version of the RDB form
    export_warning: str  # what a server needs to load a file with such a value
    suits_valkey: bool  # whether a module of Valkey reads the RDB form
    piece_command = b""  # what `building_commands` sends, unless that is RESTORE

    def __init__(self, since: int) -> None:
        if lacking := [name for name in self.REQUIRED if getattr(self, name, ()) == ()]:
            raise TypeError(f"{type(self).__name__} must set {', '.join(lacking)}")
        if not isinstance(self.read_command, tuple):
            raise TypeError(f"the read_command of {type(self).__name__} must be a tuple of words")
        value = self.value_class
        if lacking := [at for at in VALUE_METHODS if getattr(value, at) is getattr(Container, at)]:
            raise TypeError(f"{value.__name__} must define {', '.join(lacking)}")
        self.name, self.since = self.value_class.type_name, since
        self.loaders = ((self.value_class.type_code, self.loading),)
        self.rdb_kinds = (module_id(self.name, self.encoding),)
        self.rdb_head = bytes([MODULE]) + pack_length(self.rdb_kinds[0])  # before the items

    @abstractmethod
    def loading(self, dump: DumpReader, /) -> Steps[Container]:
        """Undo `Container.dump`."""

    @abstractmethod
    def rdb_memory(self, reader: Reader, kind: int) -> int:
        """Estimate the memory of the value that `read_rdb` would read."""

    def imported_call(self, argv: list[bytes], options: Mapping[str, Any], /) -> list[bytes]:
        """Return the call that has the effect of one that Redis has replicated, given its options."""
        return argv
