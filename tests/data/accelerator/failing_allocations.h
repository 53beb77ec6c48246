/* Included before _accelerator.c: one chosen call that may allocate fails, as it would without memory. */
#include <Python.h>
#include <dlfcn.h>

long calls_until_failure = -1; /* the test sets this; it is negative afterwards */
static void *lua_library;

static int fails(void) {
    return calls_until_failure-- == 0;
}

/* Lua's allocator refuses this size, and Lua then makes its long jump. */
static void may_jump(void *L) {
    void *(*new_userdata)(void *, size_t) = dlsym(lua_library, "lua_newuserdata");
    if (fails())
        new_userdata(L, (size_t)1 << 60);
}

#define dlopen(...) (lua_library = dlopen(__VA_ARGS__))

#define IN_LUA(name, L, ...) (may_jump(L), (name)(L, __VA_ARGS__))
#define lua_checkstack(...) IN_LUA(lua_checkstack, __VA_ARGS__)
#define lua_createtable(...) IN_LUA(lua_createtable, __VA_ARGS__)
#define lua_pushcclosure(...) IN_LUA(lua_pushcclosure, __VA_ARGS__)
#define lua_pushlstring(...) IN_LUA(lua_pushlstring, __VA_ARGS__)
#define lua_rawset(...) IN_LUA(lua_rawset, __VA_ARGS__)
#define lua_rawseti(...) IN_LUA(lua_rawseti, __VA_ARGS__)
#define lua_setfield(...) IN_LUA(lua_setfield, __VA_ARGS__)
#define luaL_ref(...) IN_LUA(luaL_ref, __VA_ARGS__)

#define IN_PYTHON(name, error, ...) (fails() ? (PyErr_NoMemory(), error) : (name)(__VA_ARGS__))
#define PyBytes_FromStringAndSize(...) IN_PYTHON(PyBytes_FromStringAndSize, NULL, __VA_ARGS__)
#define PyFloat_FromDouble(...) IN_PYTHON(PyFloat_FromDouble, NULL, __VA_ARGS__)
#define PyList_Append(...) IN_PYTHON(PyList_Append, -1, __VA_ARGS__)
#define PyList_New(...) IN_PYTHON(PyList_New, NULL, __VA_ARGS__)
#define PyLong_FromLongLong(...) IN_PYTHON(PyLong_FromLongLong, NULL, __VA_ARGS__)
#define PyObject_CallOneArg(...) IN_PYTHON(PyObject_CallOneArg, NULL, __VA_ARGS__)
#define PyTuple_New(...) IN_PYTHON(PyTuple_New, NULL, __VA_ARGS__)
#define PyUnicode_AsUTF8AndSize(...) IN_PYTHON(PyUnicode_AsUTF8AndSize, NULL, __VA_ARGS__)
