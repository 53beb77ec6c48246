/* The optional accelerator: moves values between Python and the Lua 5.1 that lupa has loaded.
 * It also computes `bit` and `cjson.encode` for their usual arguments. It parses no input.
 *
 * Long jumps. Lua leaves any of its functions that allocates by a longjmp, if it has no memory.
 *   1. Such a function is called only under lua_pcall or lua_cpcall.
 *   2. No local variable owns a Python object across it. The Bridge does, until `run` ends.
 *   3. No Python frame lies between it and that protected call.
 *
 * Failures. No Python exception is pending while Lua runs. The Bridge keeps the first one, no
 * further command is called, and `run` returns it.
 *
 * Declining. Scripts never see these functions: the sandbox's Lua functions call them. For any
 * unusual or large argument they return nothing, and Lua does the work and words the errors.
 *
 * Preemption. A script can be suspended only inside `call`, and nothing here calls a script's code.
 * All other work is bounded by the limits below. The GIL is held from the start of `run` to its end.
 */
#include <Python.h>
#include <dlfcn.h>
#include <math.h>

/* --- Lua's interface. lupa has no headers, but its library exports the functions. ------------- */

typedef struct lua_State Lua;
typedef int (*LuaFunction)(Lua *);
enum { BOOLEAN = 1, NUMBER = 3, STRING = 4, TABLE = 5 };
enum { REGISTRY = -10000, GLOBALS = -10002, UPVALUE = -10003 };
enum { ALL_RESULTS = -1, GC_COUNT = 3, MEMORY_ERROR = 4 };

#define LUA_FUNCTIONS(X) \
    X(int, lua_checkstack, Lua *, int) \
    X(int, lua_cpcall, Lua *, LuaFunction, void *) \
    X(void, lua_createtable, Lua *, int, int) \
    X(int, lua_gc, Lua *, int, int) \
    X(int, lua_getmetatable, Lua *, int) \
    X(int, lua_gettop, Lua *) \
    X(int, lua_next, Lua *, int) \
    X(size_t, lua_objlen, Lua *, int) \
    X(int, lua_pcall, Lua *, int, int, int) \
    X(void, lua_pushboolean, Lua *, int) \
    X(void, lua_pushcclosure, Lua *, LuaFunction, int) \
    X(void, lua_pushlstring, Lua *, const char *, size_t) \
    X(void, lua_pushnil, Lua *) \
    X(void, lua_pushnumber, Lua *, double) \
    X(void, lua_pushvalue, Lua *, int) \
    X(int, lua_rawequal, Lua *, int, int) \
    X(void, lua_rawgeti, Lua *, int, int) \
    X(void, lua_rawset, Lua *, int) \
    X(void, lua_rawseti, Lua *, int, int) \
    X(void, lua_setfield, Lua *, int, const char *) \
    X(void, lua_settop, Lua *, int) \
    X(int, lua_toboolean, Lua *, int) \
    X(const char *, lua_tolstring, Lua *, int, size_t *) \
    X(double, lua_tonumber, Lua *, int) \
    X(void *, lua_touserdata, Lua *, int) \
    X(int, lua_type, Lua *, int) \
    X(int, luaL_ref, Lua *, int)
#define DECLARE(result, name, ...) static result (*name)(__VA_ARGS__);
LUA_FUNCTIONS(DECLARE)

enum {
    DEPTH_MAX = 32,             /* of nested tables */
    STACK_SLOTS = 4 * DEPTH_MAX,
    TABLES_MAX = 250,           /* that one call traverses: an emptied table can be slow */
    LARGE_KIB = 32 << 10,       /* with more memory in use, even one table can be too slow */
    RESULT_BYTES_MAX = 32 << 10,
    ITEM_BYTES = 32,            /* that an item of a result counts beside its text */
    JSON_BYTES_MAX = 256 << 10,
    TOKEN_BYTES_MAX = 32,       /* of a number or an escape, with the punctuation around it */
};

typedef struct {
    PyObject_HEAD
    PyObject *runtime;    /* keeps Lua alive */
    PyObject *call;       /* runs a command */
    PyObject *parse_json;
    PyObject *held;       /* the value that is being copied into Lua */
    PyObject *result;     /* the running script's, if `keep_result` has taken it */
    PyObject *failure;
    Lua *main;
    int prepare;          /* the index of `prepare_run` in Lua's registry */
    PyObject *argv;       /* borrowed from the caller of `run`; NULL while no script runs */
    long program;
    Py_ssize_t key_count;
} Bridge;

/* --- Values ---------------------------------------------------------------------------------- */

static int is_exact(double number) {
    return fabs(number) <= 0x1p53 && number == (int64_t)number;
}

static int is_integer_at(Lua *L, int at) {
    return lua_type(L, at) == NUMBER && is_exact(lua_tonumber(L, at));
}

/* Returns the end of the digits, which snprintf would take longer to write. */
static char *put_integer(char *out, int64_t number) {
    if (number < 0)
        *out++ = '-';
    uint64_t magnitude = llabs(number);
    if (magnitude >= 10)
        out = put_integer(out, magnitude / 10);
    *out++ = '0' + magnitude % 10;
    return out;
}

/* Returns a new reference, which is None for a table or a function. Lua allocates nothing. */
static PyObject *scalar_at(Lua *L, int at) {
    int type = lua_type(L, at);
    if (type == STRING) {
        size_t size;
        const char *text = lua_tolstring(L, at, &size);
        return PyBytes_FromStringAndSize(text, size);
    }
    if (type == NUMBER) {
        double number = lua_tonumber(L, at);
        return is_exact(number) ? PyLong_FromLongLong(number) : PyFloat_FromDouble(number);
    }
    return type == BOOLEAN ? PyBool_FromLong(lua_toboolean(L, at)) : Py_NewRef(Py_None);
}

/* Pushes nil for an object of any other type. Python passes only integers that Lua can hold. */
static void push_scalar(Lua *L, PyObject *value) {
    int overflow;
    if (PyBytes_Check(value))
        lua_pushlstring(L, PyBytes_AS_STRING(value), PyBytes_GET_SIZE(value));
    else if (PyBool_Check(value))
        lua_pushboolean(L, value == Py_True);
    else if (PyLong_Check(value))
        lua_pushnumber(L, PyLong_AsLongLongAndOverflow(value, &overflow));
    else if (PyFloat_Check(value))
        lua_pushnumber(L, PyFloat_AS_DOUBLE(value));
    else
        lua_pushnil(L);
}

/* The table is sized like `{...}`: a table's size decides its later order of iteration. */
static void push_list(Lua *L, PyObject *sequence, Py_ssize_t first, Py_ssize_t end) {
    lua_createtable(L, end - first, 0);
    for (Py_ssize_t at = first; at < end; at++) {
        push_scalar(L, PySequence_Fast_GET_ITEM(sequence, at));
        lua_rawseti(L, -2, at - first + 1);
    }
}

/* What is left for one traversal of nested tables. After a refusal, Lua's stack is unbalanced. */
typedef struct {
    int tables;
    Py_ssize_t bytes;
} Budget;

static int may_traverse(Lua *L) {
    return lua_gc(L, GC_COUNT, 0) <= LARGE_KIB && lua_checkstack(L, STACK_SLOTS);
}

/* Returns whether the top value is a table to traverse. Read-only tables have a metatable. */
static int enter_table(Lua *L, Budget *budget, int depth) {
    budget->tables--;
    if (budget->tables < 0 || depth > DEPTH_MAX)
        return 0;
    return lua_type(L, -1) == TABLE && !lua_getmetatable(L, -1);
}

/* --- Calls from Lua to Python ---------------------------------------------------------------- */

static void keep_failure(Bridge *bridge) {
    PyObject *type, *value, *traceback;
    PyErr_Fetch(&type, &value, &traceback);
    PyErr_NormalizeException(&type, &value, &traceback);
    if (traceback)
        PyException_SetTraceback(value, traceback);
    if (!bridge->failure)
        bridge->failure = Py_NewRef(value);
    Py_XDECREF(type);
    Py_XDECREF(value);
    Py_XDECREF(traceback);
}

/* A command gets an integer as its digits. Python converts other numbers. */
static PyObject *word_at(Lua *L, int at) {
    char digits[TOKEN_BYTES_MAX];
    if (!is_integer_at(L, at))
        return scalar_at(L, at);
    return PyBytes_FromStringAndSize(digits, put_integer(digits, lua_tonumber(L, at)) - digits);
}

/* Passes the first `count` arguments as a list. Returns `held`, or NULL if the script must end. */
static PyObject *call_python(Bridge *bridge, Lua *L, PyObject *function, int count) {
    if (!bridge->argv || bridge->failure)
        return NULL;
    PyObject *arguments = PyList_New(count);
    for (int at = 0; arguments && at < count; at++) {
        PyObject *argument = function == bridge->call ? word_at(L, at + 1) : scalar_at(L, at + 1);
        PyList_SET_ITEM(arguments, at, argument);
        if (!argument)
            Py_CLEAR(arguments);
    }
    PyObject *answer = arguments ? PyObject_CallOneArg(function, arguments) : NULL;
    if (!answer)
        keep_failure(bridge);
    Py_XDECREF(arguments);
    Py_XSETREF(bridge->held, answer);
    return answer;
}

/* call(...) returns what `host.call` does, except that a short list is a table already. */
static int call(Lua *L) {
    Bridge *bridge = lua_touserdata(L, UPVALUE);
    PyObject *reply = call_python(bridge, L, bridge->call, lua_gettop(L));
    lua_settop(L, 0);
    Py_ssize_t count = reply && PyTuple_Check(reply) ? PyTuple_GET_SIZE(reply) : 0;
    if (reply && count == 0) {
        push_scalar(L, reply);
    } else if (count >= 2 && PyTuple_GET_ITEM(reply, 1) == Py_True) {
        push_list(L, reply, 2, count);
    } else if (reply && lua_checkstack(L, count)) {
        for (Py_ssize_t at = 0; at < count; at++)
            push_scalar(L, PyTuple_GET_ITEM(reply, at));
    } else {
        lua_pushboolean(L, 0);
        lua_pushlstring(L, "ended", strlen("ended"));
    }
    if (reply)
        Py_CLEAR(bridge->held);
    return lua_gettop(L);
}

enum { DECODE_NULL = 3 }; /* the argument that is cjson.null */

/* Tables grow item by item, as in the Lua decoder. Returns 0 to decline. */
static int push_parsed(Lua *L, PyObject *value, int depth) {
    PyObject *key, *item;
    Py_ssize_t at = 0, size;
    int overflow = 0;
    if (depth > DEPTH_MAX)
        return 0;
    if (PyUnicode_Check(value)) {
        const char *text = PyUnicode_AsUTF8AndSize(value, &size);
        if (!text) {
            PyErr_Clear();
            return 0;
        }
        lua_pushlstring(L, text, size);
    } else if (PyDict_Check(value)) {
        lua_createtable(L, 0, 0);
        while (PyDict_Next(value, &at, &key, &item)) {
            if (!push_parsed(L, key, depth) || !push_parsed(L, item, depth + 1))
                return 0;
            lua_rawset(L, -3);
        }
    } else if (PyList_Check(value)) {
        lua_createtable(L, 0, 0);
        for (; at < PyList_GET_SIZE(value); at++) {
            if (!push_parsed(L, PyList_GET_ITEM(value, at), depth + 1))
                return 0;
            lua_rawseti(L, -2, at + 1);
        }
    } else if (value == Py_None) {
        lua_pushvalue(L, DECODE_NULL);
    } else {
        long long whole = PyLong_Check(value) ? PyLong_AsLongLongAndOverflow(value, &overflow) : 0;
        if (overflow || whole > 1LL << 53 || whole < -(1LL << 53))
            return 0;
        push_scalar(L, value);
    }
    return 1;
}

/* decode_json(document, depth limit, cjson.null) returns the table that msgspec has parsed. */
static int decode_json(Lua *L) {
    Bridge *bridge = lua_touserdata(L, UPVALUE);
    PyObject *value = call_python(bridge, L, bridge->parse_json, 2);
    if (!value)
        return 0;
    int is_pushed = value != Py_None && lua_checkstack(L, STACK_SLOTS) && push_parsed(L, value, 0);
    Py_CLEAR(bridge->held);
    return is_pushed;
}

/* --- Running a script ------------------------------------------------------------------------ */

/* Returns the top table as a list, if it has only strings, integers and such tables; or NULL. */
static PyObject *list_on_top(Lua *L, Budget *budget, int depth) {
    PyObject *list = enter_table(L, budget, depth) ? PyList_New(0) : NULL;
    lua_pushnil(L);
    while (list && lua_next(L, -2)) {
        int is_string = lua_type(L, -1) == STRING;
        int is_next = lua_type(L, -2) == NUMBER && lua_tonumber(L, -2) == PyList_GET_SIZE(list) + 1;
        budget->bytes -= ITEM_BYTES + (is_string ? lua_objlen(L, -1) : 0);
        PyObject *item = NULL;
        if (is_next && budget->bytes >= 0) {
            int is_scalar = is_string || is_integer_at(L, -1);
            item = is_scalar ? scalar_at(L, -1) : list_on_top(L, budget, depth + 1);
        }
        if (!item || PyList_Append(list, item) < 0)
            Py_CLEAR(list);
        Py_XDECREF(item);
        lua_settop(L, -2);
    }
    return list;
}

/* keep_result(table) returns true if `run` will return that table's items. */
static int keep_result(Lua *L) {
    Bridge *bridge = lua_touserdata(L, UPVALUE);
    Budget budget = {TABLES_MAX, RESULT_BYTES_MAX};
    if (!bridge->argv || !may_traverse(L))
        return 0;
    Py_XSETREF(bridge->result, list_on_top(L, &budget, 0));
    if (PyErr_Occurred())
        keep_failure(bridge);
    lua_pushboolean(L, bridge->result != NULL);
    return 1;
}

enum { FIRST_KEY = 3 }; /* in the command EVAL or FCALL */

/* Returns the sandbox's function and its arguments. Calling it here would lower Lua's limit on
 * nested C calls by one. */
static int prepare_run(Lua *L) {
    Bridge *bridge = lua_touserdata(L, UPVALUE);
    lua_pushvalue(L, UPVALUE - 1);
    lua_pushnumber(L, bridge->program);
    push_list(L, bridge->argv, FIRST_KEY, FIRST_KEY + bridge->key_count);
    push_list(L, bridge->argv, FIRST_KEY + bridge->key_count, PyList_GET_SIZE(bridge->argv));
    return 4;
}

/* Returns the values above `base` as lupa does: None, one value, or a tuple. */
static PyObject *results_above(Lua *L, int base) {
    int count = lua_gettop(L) - base;
    if (count <= 1)
        return count ? scalar_at(L, -1) : Py_NewRef(Py_None);
    PyObject *results = PyTuple_New(count);
    for (int at = 0; results && at < count; at++) {
        PyObject *item = scalar_at(L, base + at + 1);
        PyTuple_SET_ITEM(results, at, item);
        if (!item)
            Py_CLEAR(results);
    }
    return results;
}

/* Bridge.run(program number, key count, argv) returns the sandbox's result, a list, or the
 * exception that has ended the script. Like lupa, it raises an exception if Lua itself fails. */
static PyObject *run(PyObject *self, PyObject *arguments) {
    Bridge *bridge = (Bridge *)self;
    PyObject *argv, *result = NULL;
    long program;
    Py_ssize_t key_count;
    if (!PyArg_ParseTuple(arguments, "lnO!", &program, &key_count, &PyList_Type, &argv))
        return NULL;
    if (!bridge->main || bridge->argv || key_count < 0 || key_count > Py_SIZE(argv) - FIRST_KEY)
        return PyErr_Format(PyExc_ValueError, "the Lua state cannot run this script");
    bridge->argv = argv;
    bridge->program = program;
    bridge->key_count = key_count;
    Lua *L = bridge->main;
    int base = lua_gettop(L);
    lua_rawgeti(L, REGISTRY, bridge->prepare);
    int status = lua_pcall(L, 0, 4, 0);
    if (!status)
        status = lua_pcall(L, 3, ALL_RESULTS, 0);
    if (bridge->failure)
        result = Py_NewRef(bridge->failure);
    else if (status)
        PyErr_SetString(status == MEMORY_ERROR ? PyExc_MemoryError : PyExc_RuntimeError, "in Lua");
    else
        result = bridge->result ? Py_NewRef(bridge->result) : results_above(L, base);
    lua_settop(L, base);
    bridge->argv = NULL;
    Py_CLEAR(bridge->held);
    Py_CLEAR(bridge->result);
    Py_CLEAR(bridge->failure);
    return result;
}

/* --- cjson.encode, with its default settings ------------------------------------------------- */

/* Each `put` function returns the new end of the text, or NULL to decline. It begins a token only
 * up to `JSON_END`. All states share the buffer, because no script is suspended while it is used. */
static char json[JSON_BYTES_MAX + 2 * TOKEN_BYTES_MAX];
#define JSON_END (json + JSON_BYTES_MAX)
enum { ENCODE_NULL = 1 }; /* the argument that is cjson.null */

/* By byte: the letter of its escape, or 0. */
static const char ESCAPES[256] = {
    'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'b', 't', 'n', 'u', 'f', 'r', 'u', 'u',
    'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u',
    ['"'] = '"', ['/'] = '/', ['\\'] = '\\', [127] = 'u',
};

static char *put_string(Lua *L, int at, char *out) {
    size_t size;
    const unsigned char *text = (const unsigned char *)lua_tolstring(L, at, &size);
    *out++ = '"';
    for (const unsigned char *end = text + size; text < end; text++) {
        char escape = ESCAPES[*text];
        if (out > JSON_END)
            return NULL;
        if (!escape) {
            *out++ = *text;
            continue;
        }
        *out++ = '\\';
        *out++ = escape;
        if (escape == 'u') {
            out = stpcpy(out, "00");
            *out++ = "0123456789abcdef"[*text >> 4];
            *out++ = "0123456789abcdef"[*text & 15];
        }
    }
    *out++ = '"';
    return out;
}

static char *put_value(Lua *L, char *out, Budget *budget, int depth) {
    int type = lua_type(L, -1);
    if (out > JSON_END)
        return NULL;
    if (type == STRING)
        return put_string(L, -1, out);
    if (type == BOOLEAN)
        return stpcpy(out, lua_toboolean(L, -1) ? "true" : "false");
    if (type == NUMBER) {
        double number = lua_tonumber(L, -1);
        if (number > 0 && number < 1e14 && is_exact(number)) /* the same digits, but faster */
            return put_integer(out, number);
        return isfinite(number) ? out + snprintf(out, TOKEN_BYTES_MAX, "%.14g", number) : NULL;
    }
    if (lua_rawequal(L, -1, ENCODE_NULL))
        return stpcpy(out, "null");
    if (!enter_table(L, budget, depth))
        return NULL;
    int count = 0, is_array = 0;
    lua_pushnil(L);
    while (lua_next(L, -2)) {
        int key_type = lua_type(L, -2);
        count++;
        if (count == 1)
            is_array = key_type == NUMBER;
        *out++ = count > 1 ? ',' : is_array ? '[' : '{';
        if (is_array ? key_type != NUMBER || lua_tonumber(L, -2) != count : key_type != STRING)
            return NULL;
        if (!is_array) {
            out = put_string(L, -2, out);
            if (!out)
                return NULL;
            *out++ = ':';
        }
        out = put_value(L, out, budget, depth + 1);
        if (!out || out > JSON_END)
            return NULL;
        lua_settop(L, -2);
    }
    return stpcpy(out, is_array ? "]" : count ? "}" : "{}");
}

/* encode_json(cjson.null, value) */
static int encode_json(Lua *L) {
    Budget budget = {TABLES_MAX, 0};
    char *end = may_traverse(L) ? put_value(L, json, &budget, 0) : NULL;
    if (end)
        lua_pushlstring(L, json, end - json);
    return end != NULL;
}

/* --- bit ------------------------------------------------------------------------------------- */

/* As `bits_of` in bit.lua, which is left with NaN. */
static int read_bits(Lua *L, int at, uint32_t *bits) {
    if (lua_type(L, at) != NUMBER)
        return 0;
    double number = lua_tonumber(L, at), sum = number + 0x1.8p52;
    if (isnan(number))
        return 0;
    uint64_t words;
    memcpy(&words, &sum, sizeof words);
    *bits = (uint32_t)words;
    return 1;
}

/* An operation on exactly `count` numbers, `a` and `b`. */
#define BIT_FUNCTION(name, count, expression) \
    static int name(Lua *L) { \
        uint32_t a, b = 0; \
        if (lua_gettop(L) != count || !read_bits(L, 1, &a) || (count > 1 && !read_bits(L, 2, &b))) \
            return 0; \
        lua_pushnumber(L, (int32_t)(expression)); \
        return 1; \
    }
BIT_FUNCTION(tobit, 1, a)
BIT_FUNCTION(bnot, 1, ~a)
BIT_FUNCTION(band, 2, a & b)
BIT_FUNCTION(bor, 2, a | b)
BIT_FUNCTION(bxor, 2, a ^ b)
BIT_FUNCTION(lshift, 2, a << (b & 31))
BIT_FUNCTION(rshift, 2, a >> (b & 31))
BIT_FUNCTION(arshift, 2, (int32_t)a >> (b & 31))
BIT_FUNCTION(rol, 2, a << (b & 31) | a >> (-b & 31))
BIT_FUNCTION(ror, 2, a >> (b & 31) | a << (-b & 31))

/* --- Setting up ------------------------------------------------------------------------------ */

/* connect(function) names the function that `run` calls. It is called on Lua's main thread. */
static int connect_sandbox(Lua *L) {
    Bridge *bridge = lua_touserdata(L, UPVALUE);
    lua_pushvalue(L, UPVALUE);
    lua_pushvalue(L, 1);
    lua_pushcclosure(L, prepare_run, 2);
    bridge->prepare = luaL_ref(L, REGISTRY);
    bridge->main = L;
    return 0;
}

/* Sets the global `accelerator` to a table of the functions. The argument is the Bridge. */
static int install(Lua *L) {
    static const struct {
        const char *name;
        LuaFunction function;
    } functions[] = {
        {"connect", connect_sandbox}, {"call", call}, {"keep_result", keep_result},
        {"decode_json", decode_json}, {"encode_json", encode_json}, {"tobit", tobit},
        {"bnot", bnot}, {"band", band}, {"bor", bor}, {"bxor", bxor}, {"lshift", lshift},
        {"rshift", rshift}, {"arshift", arshift}, {"rol", rol}, {"ror", ror},
    };
    lua_createtable(L, 0, 0);
    for (size_t at = 0; at < Py_ARRAY_LENGTH(functions); at++) {
        lua_pushvalue(L, 1);
        lua_pushcclosure(L, functions[at].function, 1);
        lua_setfield(L, -2, functions[at].name);
    }
    lua_setfield(L, GLOBALS, "accelerator");
    return 0;
}

/* Bridge(runtime, address of one of its coroutines, call, parse_json) must outlive its scripts. */
static PyObject *new_bridge(PyTypeObject *type, PyObject *arguments, PyObject *keywords) {
    PyObject *runtime, *call, *parse_json;
    unsigned long long thread;
    if (!PyArg_ParseTuple(arguments, "OKOO", &runtime, &thread, &call, &parse_json))
        return NULL;
    Bridge *bridge = (Bridge *)type->tp_alloc(type, 0);
    if (!bridge)
        return NULL;
    bridge->runtime = Py_NewRef(runtime);
    bridge->call = Py_NewRef(call);
    bridge->parse_json = Py_NewRef(parse_json);
    if (lua_cpcall((Lua *)(uintptr_t)thread, install, bridge) == 0)
        return (PyObject *)bridge;
    Py_DECREF(bridge);
    return PyErr_NoMemory();
}

static int traverse_bridge(PyObject *self, visitproc visit, void *arg) {
    Py_VISIT(((Bridge *)self)->runtime);
    Py_VISIT(((Bridge *)self)->call);
    Py_VISIT(((Bridge *)self)->parse_json);
    return 0;
}

static void free_bridge(PyObject *self) {
    PyObject_GC_UnTrack(self);
    Py_DECREF(((Bridge *)self)->runtime);
    Py_DECREF(((Bridge *)self)->call);
    Py_DECREF(((Bridge *)self)->parse_json);
    PyObject_GC_Del(self);
}

static PyTypeObject bridge_type = {
    PyVarObject_HEAD_INIT(NULL, 0)
    .tp_name = "respkv.data.scripts._accelerator.Bridge",
    .tp_basicsize = sizeof(Bridge),
    .tp_flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_HAVE_GC,
    .tp_new = new_bridge,
    .tp_traverse = traverse_bridge,
    .tp_dealloc = free_bridge,
    .tp_methods = (PyMethodDef[]){{"run", run, METH_VARARGS, NULL}, {NULL}},
};

/* bind(path of lupa's loaded library) returns the class Bridge, or raises ImportError. */
static PyObject *bind_library(PyObject *module, PyObject *path) {
    const char *file = PyBytes_AsString(path);
    if (!file)
        return NULL;
    void *library = dlopen(file, RTLD_NOW | RTLD_NOLOAD);
    const char *version = library ? dlsym(library, "lua_ident") : NULL;
    if (!version || !strstr(version, "Lua 5.1."))
        return PyErr_Format(PyExc_ImportError, "%s does not export Lua 5.1", file);
#define FIND(result, name, ...) \
    name = dlsym(library, #name); \
    if (!name) \
        return PyErr_Format(PyExc_ImportError, "%s does not export %s", file, #name);
    LUA_FUNCTIONS(FIND)
    return PyType_Ready(&bridge_type) < 0 ? NULL : Py_NewRef(&bridge_type);
}

static PyModuleDef definition = {
    PyModuleDef_HEAD_INIT,
    .m_name = "respkv.data.scripts._accelerator",
    .m_methods = (PyMethodDef[]){{"bind", bind_library, METH_O, NULL}, {NULL}},
};

PyMODINIT_FUNC PyInit__accelerator(void) {
    return PyModuleDef_Init(&definition);
}
