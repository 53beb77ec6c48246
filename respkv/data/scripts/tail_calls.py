"""Replaces tail calls in compiled Lua 5.1, except those to the script's own functions.

A tail call removes its caller from the stack, so an error in `return redis.call(...)` would name no
line. Redis does not have this problem: its functions are written in C, and cannot be tail-called.
The script's own functions keep their tail calls, as such a function may call itself without end.
"""

from collections.abc import Iterator
from struct import unpack_from
from typing import Final

_HEADER_BYTES: Final = 12
_MOVE, _GETUPVAL, _CALL, _TAILCALL, _CLOSURE = 0, 4, 28, 29, 36
# Opcodes that do not write to register A.
_NO_TARGET: Final = frozenset((7, 8, 9, 22, 23, 24, 25, 26, 27, 30, 34, 35))
_CONSTANT_BYTES: Final = {0: 0, 1: 1, 3: 8}  # nil, boolean, number
_STRING: Final = 4
_OPCODES: Final = bytes([byte & 0x3F for byte in range(256)])  # of an instruction's first byte


def without_tail_calls(chunk: bytes) -> bytes:
    """Return a dumped chunk with calls in place of tail calls; a return follows each anyway."""
    code = bytearray(chunk)
    _Walk(code).function(_HEADER_BYTES, None)
    return bytes(code)


def _positions(opcodes: bytes, wanted: int) -> Iterator[int]:
    position = opcodes.find(wanted)
    while position >= 0:
        yield position
        position = opcodes.find(wanted, position + 1)


class _Function:
    """A function's code, and which of its registers and upvalues hold functions of the script."""

    def __init__(self, code: bytes, upvalues: list[bool]) -> None:
        self.opcodes = code[::4].translate(_OPCODES)
        self._code = code
        self._upvalues = upvalues
        # The instructions that make inner functions, by the function's number.
        self._closures = {self._at(one) >> 14: one for one in _positions(self.opcodes, _CLOSURE)}
        self._registers = {self._at(one) >> 6 & 0xFF for one in self._closures.values()}

    def _at(self, position: int) -> int:
        return int.from_bytes(self._code[4 * position : 4 * position + 4], "little")

    def _reads_own(self, position: int) -> bool:
        """Return whether a MOVE or GETUPVAL reads a function of the script."""
        source = self._at(position) >> 23
        if self.opcodes[position] == _MOVE:
            return source in self._registers
        return self.opcodes[position] == _GETUPVAL and self._upvalues[source]

    def calls_own(self, position: int) -> bool:
        """Return whether the call at a position is of a function of the script."""
        register = self._at(position) >> 6 & 0xFF
        for before in range(position - 1, -1, -1):
            if self._at(before) >> 6 & 0xFF == register and self.opcodes[before] not in _NO_TARGET:
                return self._reads_own(before)
        return False

    def upvalues_of(self, number: int, count: int) -> list[bool]:
        """Return which upvalues of its inner function `number` hold functions of the script."""
        first = self._closures[number] + 1
        return [self._reads_own(one) for one in range(first, first + count)]


class _Walk:
    def __init__(self, code: bytearray) -> None:
        self._code = code

    def function(self, at: int, outer: _Function | None, number: int = 0) -> int:
        """Patch one function prototype and its nested ones; return its end offset."""
        code = self._code
        at = self._string(at) + 4 + 4  # skip the source name and line numbers
        upvalues = outer.upvalues_of(number, code[at]) if outer is not None else []
        count, at = self._count(at + 4)  # upvalues, parameters, varargs, stack
        function = _Function(bytes(code[at : at + 4 * count]), upvalues)
        for position in _positions(function.opcodes, _TAILCALL):
            if not function.calls_own(position):
                code[at + 4 * position] = code[at + 4 * position] & ~0x3F | _CALL
        at += 4 * count
        count, at = self._count(at)
        for _ in range(count):
            kind = code[at]
            at = self._string(at + 1) if kind == _STRING else at + 1 + _CONSTANT_BYTES[kind]
        count, at = self._count(at)
        for inner in range(count):
            at = self.function(at, function, inner)
        count, at = self._count(at)
        at += 4 * count
        count, at = self._count(at)
        for _ in range(count):
            at = self._string(at) + 8
        count, at = self._count(at)
        for _ in range(count):
            at = self._string(at)
        return at

    def _count(self, at: int) -> tuple[int, int]:
        return unpack_from("<i", self._code, at)[0], at + 4

    def _string(self, at: int) -> int:
        return int(at + 8 + unpack_from("<Q", self._code, at)[0])
