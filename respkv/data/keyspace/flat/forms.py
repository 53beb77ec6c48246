"""The flat forms. Each keeps its counters, and forwards to the objects once it has thawed."""

from struct import pack
from typing import cast

from librt.strings import read_f64_le

from respkv.data.keyspace.flat.columns import HASH, SCANS_MAX, SET, Columns, spliced
from respkv.data.keyspace.flat.order import FlatOrder
from respkv.data.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.data.keyspace.types.collection import IndexedContainer, Rows
from respkv.data.keyspace.types.field_deadlines import FieldDeadlines
from respkv.data.keyspace.types.hash import Hash
from respkv.data.keyspace.types.set import DUMP_HEADER, Set
from respkv.data.keyspace.types.values import Container
from respkv.data.keyspace.types.zset import ZSet


class FlatHash(Hash):
    """Thaws when a field gets a deadline."""

    def __init__(self, columns: Columns) -> None:
        super().__init__(is_paged=False)
        self.columns = columns

    def __len__(self) -> int:
        return self.columns.count()

    def rows(self, start: int, end: int) -> Rows:
        return self.columns.rows(start, end)

    def remove(self, member: bytes) -> bool:
        return self.columns.remove(member, self)

    def memory_bytes(self) -> int:
        return self.columns.objects_bytes()

    def unpacked(self) -> Container:
        return _with_marks(self.columns.build(), self)

    def copy(self) -> Container:
        return flattened(self) if self.columns.objects is None else self.unpacked().copy()

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        return _dump(self, self.columns, packer)

    def get(self, field: bytes, now_ms: int = 0) -> bytes | None:
        if isinstance(objects := self.columns.charge(1), Hash):
            return objects.get(field, now_ms)
        position = self.columns.names.find(field)
        return None if position < 0 else self.columns.values.between(position, position + 1)[0]

    def set(self, field: bytes, value: bytes) -> bool:
        columns, count = self.columns, len(self)
        if isinstance(objects := columns.charge(1), Hash):
            objects.set(field, value)
        else:
            position = columns.names.find(field)
            columns.values = columns.values.put(position, value)
            if position < 0:
                columns.names = columns.names.put(-1, field)
        return columns.recount(self, max(len(field), len(value))) > count

    def ensure_deadlines(self) -> FieldDeadlines:
        self.deadlines = cast(Hash, self.columns.charge(SCANS_MAX)).ensure_deadlines()
        return self.deadlines


class FlatSet(Set):
    """Has only the column of names."""

    def __init__(self, columns: Columns) -> None:
        super().__init__(is_paged=False)
        self.columns = columns

    def __len__(self) -> int:
        return self.columns.count()

    def rows(self, start: int, end: int) -> Rows:
        return self.columns.rows(start, end)

    def remove(self, member: bytes) -> bool:
        return self.columns.remove(member, self)

    def memory_bytes(self) -> int:
        return self.columns.objects_bytes()

    def unpacked(self) -> Container:
        return _with_marks(self.columns.build(), self)

    def copy(self) -> Container:
        return flattened(self) if self.columns.objects is None else self.unpacked().copy()

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        return _dump(self, self.columns, packer)

    def contains(self, member: bytes) -> bool:
        objects = self.columns.charge(1)
        return self.columns.names.find(member) >= 0 if objects is None else objects.contains(member)

    def keeping(self, members: list[bytes], is_present: bool) -> list[bytes]:
        if (objects := self.columns.charge(4 * len(members))) is not None:
            return objects.keeping(members, is_present)
        return super().keeping(members, is_present)

    def _append(self, members: list[bytes]) -> None:
        if isinstance(objects := self.columns.charge(len(members)), Set):
            objects.add_all(members)
        else:
            for member in members:
                self.columns.names = self.columns.names.put(-1, member)


class FlatZSet(ZSet):
    """Has no index of its scores."""

    def __init__(self, columns: Columns) -> None:
        super().__init__(FlatOrder(columns), is_paged=False)
        self.columns = columns

    def __len__(self) -> int:
        return self.columns.count()

    def rows(self, start: int, end: int) -> Rows:
        return self.columns.rows(start, end)

    def remove(self, member: bytes) -> bool:
        return self.columns.remove(member, self)

    def memory_bytes(self) -> int:
        return self.columns.objects_bytes()

    def unpacked(self) -> Container:
        return _with_marks(self.columns.build(), self)

    def copy(self) -> Container:
        return flattened(self) if self.columns.objects is None else self.unpacked().copy()

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        return _dump(self, self.columns, packer)

    def score(self, member: bytes) -> float | None:
        if isinstance(objects := self.columns.charge(1), ZSet):
            return objects.score(member)
        position = self.columns.names.find(member)
        return None if position < 0 else read_f64_le(self.columns.scores, 8 * position)

    def set(self, member: bytes, score: float) -> bool:
        columns, count, packed = self.columns, len(self), pack("<d", score + 0.0)  # -0 becomes 0
        if isinstance(objects := columns.charge(1), ZSet):
            objects.set(member, score)
        elif (position := columns.names.find(member)) >= 0:
            columns.scores = spliced(columns.scores, 8 * position, 8 * position + 8, packed)
        else:
            columns.names, columns.scores = columns.names.put(-1, member), columns.scores + packed
        return columns.recount(self, len(member)) > count

    def without(self, start: int, stop: int) -> ZSet:
        return cast(ZSet, self.unpacked()).without(start, stop)


def load_flat(code: int, dump: bytes, at: int) -> IndexedContainer:
    """Return the value whose dump begins at an offset. The caller sets its high-water marks."""
    columns = Columns(code, dump, at)
    value: IndexedContainer = (
        FlatHash(columns)
        if code == HASH
        else FlatSet(columns)
        if code == SET
        else FlatZSet(columns)
    )
    if isinstance(value, Set):
        _, value.peak_entries, value.only_integers = DUMP_HEADER.unpack_from(dump, at)
    columns.recount(value, 0)
    return value


def flattened(value: IndexedContainer) -> IndexedContainer:
    """Return a flat copy of a value without field deadlines."""
    return _with_marks(load_flat(value.type_code, value.dump(), 0), value)


def columns_of(value: object) -> Columns | None:
    """Return the columns of a flat value, thawed or not; None for any other."""
    return value.columns if isinstance(value, (FlatHash, FlatSet, FlatZSet)) else None


def may_thaw(value: object) -> bool:
    """Return whether a value is flat and has no objects yet, so that even a read can enlarge it."""
    return (columns := columns_of(value)) is not None and columns.objects is None


def _dump(value: IndexedContainer, columns: Columns, packer: Packer) -> bytes:
    if columns.objects is not None:
        return value.unpacked().dump(packer)
    return columns.dump(value.peak_entries, isinstance(value, Set) and value.only_integers, packer)


def _with_marks(value: IndexedContainer, source: IndexedContainer) -> IndexedContainer:
    """Lower no mark: a reader may hold a thawed value whose objects have changed since."""
    value.peak_entries = max(value.peak_entries, source.peak_entries)
    value.peak_item_bytes = max(value.peak_item_bytes, source.peak_item_bytes)
    if isinstance(value, Set) and isinstance(source, Set):
        value.only_integers = value.only_integers and source.only_integers
    return value
