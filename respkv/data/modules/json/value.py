"""A JSON document, stored as canonical text: compact, with members in their order of insertion.

The text is replicated state, so nothing here may depend on the machine. That includes the errors,
which RESPKV.ONCE stores.
"""

import sys
from array import array
from collections import OrderedDict
from itertools import accumulate
from typing import Any, ClassVar, Final

from respkv.base.errors import CommandError, InvariantViolation
from respkv.base.steps import Steps
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.data.keyspace.types.encoding_limits import Limits
from respkv.data.keyspace.types.values import Container

DEPTH_MAX: Final = 128
BYTES_MAX: Final = 32 << 20
DOCUMENT_BYTES: Final = 120  # of memory, besides the text
TREE_FACTOR: Final = 5  # a tree takes about this many times the memory of its text
VALUE_BYTES: Final = 64  # of memory; many short values exceed that factor
# However small its cache is, a process keeps this many documents parsed, with this much text.
PARSED_MIN: Final = 256
PARSED_BYTES_MIN: Final = 16 << 20
SURCHARGE_BYTES: Final = 4 << 10  # for each tree, since that of a small document saves little
DROPPED_BYTES: Final = 1 << 20  # of text in one step, which takes a few milliseconds

INVALID: Final = (
    b"ERR invalid JSON: expected value in UTF-8, with strings in double quotes and finite numbers"
)
TOO_DEEP: Final = b"ERR a JSON document may be nested at most 128 levels deep"
TOO_LARGE: Final = b"ERR a JSON document may have at most 32 MiB; divide it among several keys"

# Where JSON libraries differ. The second is the canonical text of the first.
_EXAMPLE: Final = (
    rb'[1E16,1e15,0.00001,1e-6,-0.0,-0,1.10,5e-324,19933688932870350000,"\u00e9\/\u001F\u007f\b"]',
    b"[1e16,1000000000000000.0,0.00001,1e-6,-0.0,0,1.1,5e-324,19933688932870350000,"
    b'"\xc3\xa9/\\u001f\x7f\\b"]',
)
_DIGITS_MAX: Final = 4300  # of an integer that msgspec accepts
_NESTING: Final = bytes.maketrans(b"[{]}", b"\1\1\xff\xff")
_NOT_STRUCTURE: Final = bytes(range(256)).translate(None, b'[{]}"')
_NUMBER_SHAPES: Final = bytes.maketrans(b"123456789.eE-", b"000000000....")
_NUMBER_BYTES_MAX: Final = 64  # without a run of 20 digits
_codec: Final[list[Any]] = []  # decode and encode


def load_codec() -> None:
    """Import and check msgspec. A server does so at its start, and a tool on first use."""
    from msgspec.json import Decoder, Encoder

    if 0 < sys.get_int_max_str_digits() < _DIGITS_MAX:  # the environment can lower it
        sys.set_int_max_str_digits(_DIGITS_MAX)
    decode, encode = Decoder().decode, Encoder().encode
    if encode(decode(_EXAMPLE[0])) != _EXAMPLE[1]:
        raise InvariantViolation("this msgspec prints JSON differently: install version 0.23")
    _codec[:] = decode, encode


def parse_json(text: bytes) -> Any:
    """Return the tree of a text whose depth is known to be within the limit."""
    if not _codec:
        load_codec()
    try:
        return _codec[0](text)
    except ValueError:
        raise CommandError(INVALID) from None


def print_json(tree: Any) -> bytes:
    """Return the canonical text of a tree."""
    if not _codec:
        load_codec()
    text: bytes = _codec[1](tree)
    return text


def depth_of(text: bytes) -> int:
    """Return the deepest nesting of brackets outside strings, without recursion."""
    structure = text.replace(b"\\\\", b"").replace(b'\\"', b"").translate(_NESTING, _NOT_STRUCTURE)
    outside_strings = b"".join(structure.replace(b'""', b"").split(b'"')[::2])
    return max(accumulate(array("b", outside_strings)), default=0)


def check_depth(text: bytes, depth: int) -> None:
    """Raise CommandError unless the value fits inside this many arrays and objects."""
    room = DEPTH_MAX - depth
    # `replace` skips long strings far faster than `count`.
    if len(text) - len(text.replace(b"[", b"").replace(b"{", b"")) > room and depth_of(text) > room:
        raise CommandError(TOO_DEEP)


def canonical(text: bytes) -> bytes:
    """Return the canonical form of any text, or raise CommandError."""
    if len(text) <= 2 * BYTES_MAX:  # whitespace and escapes do not count
        check_depth(text, 0)
        printed = print_json(parse_json(text))
        if len(printed) <= BYTES_MAX:
            return printed
    raise CommandError(TOO_LARGE)


def check_size(text: bytes) -> None:
    """Raise CommandError if a text is too large. It builds a tree only in a case of doubt."""
    if len(text) <= BYTES_MAX:
        return
    if len(text) > 2 * BYTES_MAX or _least_bytes(text) > BYTES_MAX:
        raise CommandError(TOO_LARGE)
    canonical(text)


def _least_bytes(text: bytes) -> int:
    """Return a lower bound of the canonical size, if no object repeats a name.

    Only whitespace, escapes and numbers other than natural ones can shrink.
    """
    from msgspec.json import format as reformat

    try:
        size = len(reformat(text, indent=-1))
    except ValueError, RecursionError:
        return 0
    if b"\\" in text:
        size -= 5 * text.count(b"\\u") + text.count(b"\\/")
    shapes = text.translate(_NUMBER_SHAPES)
    numbers = shapes.count(b"0.") + text.count(b"-0") if b"." in shapes else 0
    return 0 if numbers and b"0" * 20 in shapes else size - _NUMBER_BYTES_MAX * numbers


class _Version:
    """The text, the tree, or both. It does not change while several documents use it."""

    __slots__ = ("excess", "holder", "private", "text", "users")

    def __init__(self, text: bytes, holder: list[Any] | None) -> None:
        self.text = text  # empty after a change to the tree
        self.holder = holder
        self.users = 0
        self.excess = 0  # the tree counts as if its text were this much longer
        # The id() of arrays and objects that are in no other version's tree. None: all are.
        self.private: set[int] | None = None

    def dump(self) -> bytes:
        if not self.text and self.holder is not None:
            self.text = print_json(self.holder[0])
        return self.text


class _Use:
    """A document's reference to its version. `TREES` has none to the document, which can be freed."""

    __slots__ = ("_unused", "version")

    def __init__(self, version: _Version) -> None:
        self.version = version
        self._unused = TREES.unused  # at exit, the module may be cleared first
        version.users += 1

    def __del__(self) -> None:
        self.version.users -= 1
        if not self.version.users and self.version.holder is not None:
            self._unused.append(self.version)


class Document(Container):
    """Whether it is parsed is node-local, and no reply depends on it."""

    __slots__ = ("_text", "_use", "size")

    type_code: ClassVar[int] = 8
    type_name: ClassVar[str] = "ReJSON-RL"

    def __init__(self, text: bytes) -> None:
        super().__init__()
        self.size: int = len(text)  # always that of the current text
        self._text: bytes = text  # until it has a version
        self._use: _Use | None = None

    def _current(self) -> _Version:
        return self._adopt(_Version(self._text, None)) if self._use is None else self._use.version

    def _adopt(self, version: _Version) -> _Version:
        self._text, self._use = b"", _Use(version)
        return version

    def holder(self) -> list[Any]:
        """Return a list whose only item is the tree. Only `writable` parts may be changed."""
        version = self._current()
        holder = version.holder
        if holder is None:
            values = self.unparsed_values() if TREES.is_tight else 0
            version.excess = max((self.size + VALUE_BYTES * values) // TREE_FACTOR - self.size, 0)
            holder = version.holder = [parse_json(version.text)]
        TREES.use(version, self.size)
        return holder

    def fork(self) -> Document:
        """Return a copy in constant time. The two share all parts that neither has changed."""
        other = Document(b"")
        other.size = self.size
        other._adopt(self._current())
        return other

    def writable(self, steps: tuple[Any, ...]) -> Any:
        """Return the array or object to which these steps lead from the holder, for a change."""
        version = self._current()
        part: Any = version.holder or self.holder()
        if version.users > 1:
            part, excess, version.private = part.copy(), version.excess, set()
            version = self._adopt(_Version(version.text, part))
            version.excess, version.private = excess, set()
            TREES.use(version, self.size)
        private = version.private
        if private is not None and len(private) > self.size // 16:  # some may have been deleted
            private.clear()
        for step in steps:
            if private is not None and id(part[step]) not in private:
                part[step] = part[step].copy()
                private.add(id(part[step]))
            part = part[step]
        return part

    def unparsed_values(self) -> int:
        """Return about how many values `holder` would have to create."""
        if self._use is not None and self._use.version.holder is not None:
            return 0
        return sum([self.dump().count(mark) for mark in (b",", b"[", b"{")])

    def changed(self, growth: int) -> None:
        """Record a change to the tree that makes its text this much longer."""
        version = self._current()
        self.size += growth
        version.text = b""
        TREES.use(version, self.size)

    def __len__(self) -> int:
        return 1

    def encoding(self, limits: Limits) -> bytes:
        return b"raw"

    def memory_bytes(self) -> int:
        return DOCUMENT_BYTES + self.size

    def copy(self) -> Document:
        return Document(self.dump())

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        return self._text if self._use is None else self._use.version.dump()


class Trees:
    """Bounds the parsed documents of a process. Sizes are those of their texts."""

    def __init__(self) -> None:
        self.unused: list[_Version] = []  # of documents that were deleted, replaced or evicted
        self._sizes: OrderedDict[_Version, int] = OrderedDict()  # the least recently used first
        self._bytes = 0
        self._bytes_max = 0
        self.bytes_min: int = PARSED_BYTES_MIN  # a memory limit may lower it
        self.is_tight = False  # there is such a limit, so the values of a tree are counted

    def memory_bytes(self) -> int:
        """Return the estimated memory of the trees."""
        return TREE_FACTOR * self._bytes

    def fit(self, memory_bytes: int) -> None:
        """Set the memory that the trees may take, and approach it by one step."""
        self._bytes_max = memory_bytes // TREE_FACTOR
        self._drop(DROPPED_BYTES)

    def use(self, version: _Version, size: int) -> None:
        """Note that a tree is used now, and make room if it is new or has grown."""
        size += version.excess
        earlier = self._sizes.pop(version, 0)
        self._sizes[version] = size
        self._bytes += size - earlier
        if size > earlier:
            self._drop(size - earlier + DROPPED_BYTES)

    def _drop(self, bytes_max: int) -> None:
        while bytes_max > 0:
            version = self.unused.pop() if self.unused else self._victim()
            if version is None:
                return
            if version.users:
                version.dump()
            version.holder = version.private = None
            size = self._sizes.pop(version, 0)
            self._bytes -= size
            bytes_max -= size + SURCHARGE_BYTES

    def _victim(self) -> _Version | None:
        """Return the oldest tree if the others fill the limit, so a small one evicts no large one."""
        others = len(self._sizes) - 1
        if others <= 0:
            return None
        oldest = next(iter(self._sizes))
        size = self._bytes - self._sizes[oldest]
        is_little = others < PARSED_MIN and size <= self.bytes_min
        return None if is_little or size + SURCHARGE_BYTES * others <= self._bytes_max else oldest


TREES: Final = Trees()


def loading(dump: DumpReader) -> Steps[Document]:
    """Undo `Document.dump`."""
    document = Document(dump.read_rest())
    if size := dump.step():
        yield size
    return document
