"""A JSON document, stored as canonical text: compact, with members in their order of insertion.

The text is replicated state, so nothing here may depend on the machine. That includes the errors,
which RESPKV.ONCE stores. The commands are in the package `respkv.json`.
"""

import sys
from array import array
from itertools import accumulate
from typing import Any, ClassVar, Final

from respkv.errors import CommandError, InvariantViolation
from respkv.keyspace.strings.dump_reader import DumpReader
from respkv.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.keyspace.types.encoding_limits import Limits
from respkv.keyspace.types.values import Container
from respkv.steps import Steps

DEPTH_MAX: Final = 128
BYTES_MAX: Final = 32 << 20
DOCUMENT_BYTES: Final = 120  # of memory, besides the text
# The documents of a process that are kept parsed, and their total size as text
PARSED_MAX: Final = 256
PARSED_BYTES_MAX: Final = 16 << 20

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
    except (ValueError, RecursionError):
        return 0
    if b"\\" in text:
        size -= 5 * text.count(b"\\u") + text.count(b"\\/")
    shapes = text.translate(_NUMBER_SHAPES)
    numbers = shapes.count(b"0.") + text.count(b"-0") if b"." in shapes else 0
    return 0 if numbers and b"0" * 20 in shapes else size - _NUMBER_BYTES_MAX * numbers


class Document(Container):
    """The text, the tree, or both. Which of them it has is node-local, and no reply depends on it."""

    __slots__ = ("_text", "_tree", "size")

    type_code: ClassVar[int] = 8
    type_name: ClassVar[str] = "ReJSON-RL"

    def __init__(self, text: bytes) -> None:
        super().__init__()
        self.size: int = len(text)  # always that of the current text
        self._text: bytes = text  # empty after a change to the tree
        self._tree: list[Any] | None = None

    def holder(self) -> list[Any]:
        """Return a list whose only item is the tree. It is valid until this is called for another."""
        tree = self._tree
        if tree is None:
            tree = self._tree = [parse_json(self._text)]
        _parsed.use(self)
        return tree

    def unparsed_values(self) -> int:
        """Return about how many values `holder` would have to create."""
        if self._tree is not None:
            return 0
        return sum([self._text.count(mark) for mark in (b",", b"[", b"{")])

    def changed(self, growth: int) -> None:
        """Record a change to the tree that makes its text this much longer."""
        self.size += growth
        self._text = b""
        _parsed.use(self)  # with its new size

    def drop_tree(self) -> None:
        """Keep only the text."""
        self.dump()
        self._tree = None

    def __len__(self) -> int:
        return 1

    def encoding(self, limits: Limits) -> bytes:
        return b"raw"

    def memory_bytes(self) -> int:
        return DOCUMENT_BYTES + self.size

    def copy(self) -> "Document":
        return Document(self.dump())

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        if not self._text and self._tree is not None:
            self._text = print_json(self._tree[0])
        return self._text


class _ParsedDocuments:
    """Bounds the trees in memory, which take about five times as much as their text."""

    def __init__(self) -> None:
        self._sizes: dict[Document, int] = {}  # the least recently used first
        self._bytes = 0
        self.bytes_max = PARSED_BYTES_MAX

    def use(self, document: Document) -> None:
        sizes = self._sizes
        self._bytes -= sizes.pop(document, 0)
        while len(sizes) >= PARSED_MAX or self._bytes > self.bytes_max:
            oldest = next(iter(sizes))
            self._bytes -= sizes.pop(oldest)
            oldest.drop_tree()
        sizes[document] = document.size
        self._bytes += document.size


_parsed: Final = _ParsedDocuments()


def limit_parsed(text_bytes: int) -> None:
    """Keep at most this much text parsed, besides the document that was used last."""
    _parsed.bytes_max = min(text_bytes, PARSED_BYTES_MAX)


def loading(dump: DumpReader) -> Steps[Document]:
    """Undo `Document.dump`."""
    document = Document(dump.read_rest())
    if size := dump.step():
        yield size
    return document
