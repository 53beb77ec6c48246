"""The inline primitives of the compiled build have the results and reference counts of Python's."""

import ctypes
import operator
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Callable
from itertools import product
from pathlib import Path
from random import Random
from typing import Any

import mypyc
import pytest

from respkv._build.optimization import PRIMITIVES

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux" or not shutil.which("gcc"), reason="needs gcc"),
]

Operation = Callable[..., Any]
# Each primitive as a C expression of the objects a, b and c, and in Python.
OPERATIONS: dict[str, tuple[str, Operation]] = {
    "add": ("BOX(CPyTagged_Add(INT(a), INT(b)))", operator.add),
    "subtract": ("BOX(CPyTagged_Subtract(INT(a), INT(b)))", operator.sub),
    "multiply": ("BOX(CPyTagged_Multiply(INT(a), INT(b)))", operator.mul),
    "mask": ("BOX(CPyTagged_And(INT(a), INT(b)))", operator.and_),
    "get": ("CPyList_GetItem(a, INT(b))", operator.getitem),
    "get_i64": ("CPyList_GetItemInt64(a, PyLong_AsLongLong(b))", operator.getitem),
    "borrow": ("Py_XNewRef(CPyList_GetItemBorrow(a, INT(b)))", operator.getitem),
    "append": ("PyList_Append(a, b) ? NULL : Py_NewRef(Py_None)", list.append),
    "pop": ("CPyList_Pop(a, INT(b))", list.pop),
    "pop_last": ("CPyList_PopLast(a)", list.pop),
    "clear": ("CPyList_Clear(a) ? Py_NewRef(Py_None) : NULL", list.clear),
    "slice": ("CPyBytes_GetSlice(a, INT(b), INT(c))", lambda data, start, end: data[start:end]),
    "dict_get": ("CPyDict_GetWithNone(a, b)", dict.get),
    "is_true": ("PyBool_FromLong(PyObject_IsTrue(a))", bool),
}
NUMBERS = [
    sign * (2**bits + step)
    for sign, bits, step in product((1, -1), (0, 2, 31, 61, 62, 63), (-1, 0, 1))
]


@pytest.fixture(scope="module")
def compiled(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Operation]:
    """The operations, from a library that has only mypyc's runtime and the primitives."""
    from mypyc.common import RUNTIME_C_FILES

    library = tmp_path_factory.mktemp("primitives") / "library.so"
    lines = [f'#include "{name}"' for name in (*RUNTIME_C_FILES, "static_data.c", PRIMITIVES)]
    lines += ["#define INT CPyTagged_BorrowFromObject", "#define BOX CPyTagged_StealAsObject"]
    for name, (code, _) in OPERATIONS.items():
        lines.append(f"PyObject *{name}(PyObject *a, PyObject *b, PyObject *c) {{return {code};}}")
    includes = f"-I{Path(mypyc.__file__).with_name('lib-rt')}", f"-I{sysconfig.get_path('include')}"
    command = ["gcc", "-shared", "-fPIC", *includes, "-o", str(library), "-xc", "-"]
    subprocess.run(command, input="\n".join(lines), text=True, check=True)
    loaded = ctypes.PyDLL(str(library))
    return {name: ctypes.PYFUNCTYPE(*[ctypes.py_object] * 4)((name, loaded)) for name in OPERATIONS}


def outcome(operation: Operation, *arguments: object) -> object:
    try:
        return operation(*arguments)
    except IndexError:
        return IndexError


def test_arithmetic_is_exact_around_the_limits_of_a_word(compiled: dict[str, Operation]) -> None:
    for name, left, right in product(("add", "subtract", "multiply", "mask"), NUMBERS, NUMBERS):
        assert compiled[name](left, right, None) == OPERATIONS[name][1](left, right)


def test_bytes_are_sliced_at_any_bounds(compiled: dict[str, Operation]) -> None:
    for data, start, end in product((b"", b"abcd"), NUMBERS, NUMBERS):
        part = compiled["slice"](data, start, end)
        assert (part, compiled["is_true"](part, None, None)) == (data[start:end], bool(part))


def test_a_missing_key_differs_from_an_error(compiled: dict[str, Operation]) -> None:
    assert [compiled["dict_get"]({1: 2}, key, None) for key in (1, 2)] == [2, None]
    with pytest.raises(TypeError):
        compiled["dict_get"]({1: 2}, [], None)


def test_a_list_can_be_shared_with_interpreted_code(compiled: dict[str, Operation]) -> None:
    random, items = Random(0), [object() for _ in range(10)]
    references = [sys.getrefcount(item) for item in items]
    actual: list[object] = []
    expected: list[object] = []
    names = ["get", "get_i64", "borrow", "pop", "pop_last"] * 2 + ["append"] * 10 + ["clear"]
    for name in random.choices(names, k=20_000):
        argument = random.choice(items) if name == "append" else random.randint(-3, 3)
        rest = [] if name in ("pop_last", "clear") else [argument]
        wanted = outcome(OPERATIONS[name][1], expected, *rest)
        if random.random() < 0.3:
            outcome(OPERATIONS[name][1], actual, *rest)
        else:
            assert outcome(compiled[name], actual, argument, None) is wanted
        assert actual == expected
    del actual, expected, argument, rest, wanted
    assert [sys.getrefcount(item) for item in items] == references
