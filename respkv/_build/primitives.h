/* Inline fast paths for the primitives that mypyc's generated code calls most often.

   Each function handles the common case, and leaves all others to the function that
   it replaces. The macros at the end redirect the generated code, so this file is included after
   mypyc's runtime. Without the GIL, lists would need locks. */

#ifndef Py_GIL_DISABLED

/* --- integers: a tagged one is twice its value, or else a pointer with the lowest bit set ------ */

static inline CPyTagged fast_add(CPyTagged left, CPyTagged right) {
    Py_ssize_t sum;
    if (unlikely((left | right) & CPY_INT_TAG)
        || unlikely(__builtin_add_overflow((Py_ssize_t)left, (Py_ssize_t)right, &sum)))
        return CPyTagged_Add_(left, right);
    return sum;
}

static inline CPyTagged fast_subtract(CPyTagged left, CPyTagged right) {
    Py_ssize_t difference;
    if (unlikely((left | right) & CPY_INT_TAG)
        || unlikely(__builtin_sub_overflow((Py_ssize_t)left, (Py_ssize_t)right, &difference)))
        return CPyTagged_Subtract_(left, right);
    return difference;
}

/* mypyc allocates three objects if a factor is negative or has over 30 bits, as a time does. */
static inline CPyTagged fast_multiply(CPyTagged left, CPyTagged right) {
    Py_ssize_t product;
    if (unlikely((left | right) & CPY_INT_TAG)
        || unlikely(__builtin_mul_overflow((Py_ssize_t)left, (Py_ssize_t)right >> 1, &product)))
        return CPyTagged_Multiply_(left, right);
    return product;
}

static inline CPyTagged fast_and(CPyTagged left, CPyTagged right) {
    if (unlikely((left | right) & CPY_INT_TAG))
        return CPyTagged_BitwiseLongOp_(left, right, '&');
    return left & right;
}

/* --- lists ------------------------------------------------------------------------------------ */

/* A list with at most this capacity keeps it as it shrinks. Many are filled and emptied each turn. */
#define KEPT_CAPACITY_MAX 16
#define FIRST_CAPACITY 4 /* as in CPython */
#define CAPACITY(list) (((PyListObject *)(list))->allocated)
#define ITEMS(list) (((PyListObject *)(list))->ob_item)
/* As an unsigned number, a negative index is above every size. */
#define IS_OUTSIDE(list, index) \
    (unlikely((index) & CPY_INT_TAG) || unlikely((index) >> 1 >= (size_t)Py_SIZE(list)))

static inline PyObject *fast_list_get(PyObject *list, CPyTagged index) {
    if (IS_OUTSIDE(list, index))
        return CPyList_GetItem(list, index);
    return Py_NewRef(ITEMS(list)[index >> 1]);
}

static inline PyObject *fast_list_borrow(PyObject *list, CPyTagged index) {
    if (IS_OUTSIDE(list, index))
        return CPyList_GetItemBorrow(list, index);
    return ITEMS(list)[index >> 1];
}

static inline PyObject *fast_list_get_i64(PyObject *list, int64_t index) {
    if (unlikely((uint64_t)index >= (uint64_t)Py_SIZE(list)))
        return CPyList_GetItemInt64(list, index);
    return Py_NewRef(ITEMS(list)[index]);
}

static __attribute__((noinline)) int append_to_full_list(PyObject *list, PyObject *item) {
    PyObject **items;
    if (CAPACITY(list) || ITEMS(list) || !(items = PyMem_New(PyObject *, FIRST_CAPACITY)))
        return PyList_Append(list, item);
    items[0] = Py_NewRef(item);
    ITEMS(list) = items;
    CAPACITY(list) = FIRST_CAPACITY;
    Py_SET_SIZE(list, 1);
    return 0;
}

static inline int fast_list_append(PyObject *list, PyObject *item) {
    Py_ssize_t size = Py_SIZE(list);
    if (size >= CAPACITY(list))
        return append_to_full_list(list, item);
    ITEMS(list)[size] = Py_NewRef(item);
    Py_SET_SIZE(list, size + 1);
    return 0;
}

static inline PyObject *fast_list_pop_last(PyObject *list) {
    Py_ssize_t size = Py_SIZE(list);
    if (size == 0 || CAPACITY(list) > KEPT_CAPACITY_MAX)
        return CPyList_PopLast(list);
    Py_SET_SIZE(list, size - 1);
    return ITEMS(list)[size - 1];
}

static inline PyObject *fast_list_pop(PyObject *list, CPyTagged index) {
    return index == 0 && Py_SIZE(list) == 1 ? fast_list_pop_last(list) : CPyList_Pop(list, index);
}

static __attribute__((noinline)) char fast_list_clear(PyObject *list) {
    if (!PyList_CheckExact(list) || CAPACITY(list) > KEPT_CAPACITY_MAX)
        return CPyList_Clear(list);
    PyObject *removed[KEPT_CAPACITY_MAX]; /* a finalizer may use the list, and must find it empty */
    Py_ssize_t size = Py_SIZE(list);
    for (Py_ssize_t at = 0; at < size; at++)
        removed[at] = ITEMS(list)[at];
    Py_SET_SIZE(list, 0);
    while (size--)
        Py_DECREF(removed[size]);
    return 1;
}

/* --- bytes and other objects ------------------------------------------------------------------ */

static inline PyObject *fast_bytes_slice(PyObject *bytes, CPyTagged start, CPyTagged end) {
    if (unlikely((start | end) & CPY_INT_TAG) || unlikely(!PyBytes_CheckExact(bytes))
        || unlikely(start > end) || unlikely(end >> 1 > (size_t)Py_SIZE(bytes)))
        return CPyBytes_GetSlice(bytes, start, end);
    return PyBytes_FromStringAndSize(PyBytes_AS_STRING(bytes) + (start >> 1), (end - start) >> 1);
}

static inline bool fast_bytes_has_index(PyObject *bytes, int64_t index) {
    return likely((uint64_t)index < (uint64_t)Py_SIZE(bytes));
}

static inline double fast_float_value(PyObject *object) {
    return likely(PyFloat_CheckExact(object)) ? PyFloat_AS_DOUBLE(object) : PyFloat_AsDouble(object);
}

static inline PyObject *fast_dict_get(PyObject *dict, PyObject *key) {
    PyObject *value = PyDict_GetItemWithError(dict, key);
    if (value != NULL)
        return Py_NewRef(value);
    return unlikely(PyErr_Occurred() != NULL) ? NULL : Py_NewRef(Py_None);
}

static inline int fast_is_true(PyObject *object) {
    return PyBytes_CheckExact(object) ? Py_SIZE(object) != 0 : PyObject_IsTrue(object);
}

static inline Py_ssize_t fast_dict_size(PyObject *dict) {
    return likely(PyDict_Check(dict)) ? PyDict_GET_SIZE(dict) : PyDict_Size(dict);
}

#define CPyTagged_Add fast_add
#define CPyTagged_Subtract fast_subtract
#define CPyTagged_Multiply fast_multiply
#define CPyTagged_And fast_and
#define CPyList_GetItem fast_list_get
#define CPyList_GetItemShort fast_list_get
#define CPyList_GetItemInt64 fast_list_get_i64
#define CPyList_GetItemBorrow fast_list_borrow
#define CPyList_GetItemShortBorrow fast_list_borrow
#define PyList_Append fast_list_append
#define CPyList_PopLast fast_list_pop_last
#define CPyList_Pop fast_list_pop
#define CPyList_Clear fast_list_clear
#define CPyBytes_GetSlice fast_bytes_slice
#define CPyBytes_RangeCheck fast_bytes_has_index
#define PyObject_IsTrue fast_is_true
#define PyFloat_AsDouble fast_float_value
#define CPyDict_GetWithNone fast_dict_get
#define PyDict_Size fast_dict_size

#endif
