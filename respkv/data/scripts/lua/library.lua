-- Loads function libraries. While loading, a library sees only a small subset of `redis`. Its functions
-- later see the same globals as scripts, except that keys and arguments are passed as parameters.

local host, guard, globals, redis, put_environment, refuse_unknown, numbered = ...

local error, find, gsub, lower, next, rawget, select, setmetatable, tostring, type
  = error, string.find, string.gsub, string.lower, next, rawget, select, setmetatable, tostring, type

local FLAGS = { -- as in shebang.py
  ["no-writes"] = 1, ["allow-oom"] = 2, ["allow-stale"] = 4, ["no-cluster"] = 8, ["allow-cross-slot-keys"] = 16,
}
local BAD_NAME = "Library names can only contain letters, numbers, or underscores(_) and must be at least "
  .. "one character long"

local known -- the functions registered so far; nil unless a library is loading

local called_as -- "redis", or Valkey's "server": errors name `register_function` as the library has called it

local function complain(text)
  error({err = "ERR " .. gsub(text, "redis%.", called_as .. ".")}, 0)
end

-- --- register_function --------------------------------------------------------------------------------

-- Returns a value as a string if Lua's C functions would accept it as one.
local function text_of(value)
  return (type(value) == "string" or type(value) == "number") and tostring(value) or nil
end

local function flags_of(names)
  local flags, position = 0, 1
  while names[position] ~= nil do
    local name = text_of(names[position])
    local flag = name and FLAGS[lower(name)]
    if not flag then
      complain("unknown flag given")
    elseif flags % (2 * flag) < flag then
      flags = flags + flag
    end
    position = position + 1
  end
  return flags
end

local READERS = {
  function_name = function(found, value)
    found.name = text_of(value)
    if not found.name then
      complain("function_name argument given to redis.register_function must be a string")
    end
  end,
  description = function(found, value)
    found.description = text_of(value)
    if not found.description then
      complain("description argument given to redis.register_function must be a string")
    end
  end,
  callback = function(found, value)
    if type(value) ~= "function" then
      complain("callback argument given to redis.register_function must be a function")
    end
    found.callback = value
  end,
  flags = function(found, value)
    if type(value) ~= "table" then
      complain("flags argument to redis.register_function must be a table representing function flags")
    end
    found.flags = flags_of(value)
  end,
}

local function named(arguments)
  if type(arguments) ~= "table" then
    complain("calling redis.register_function with a single argument is only applicable to Lua table "
      .. "(representing named arguments).")
  end
  local found = {flags = 0}
  for key, value in next, arguments do
    local name = text_of(key)
    if not name then
      complain("named argument key given to redis.register_function is not a string")
    end
    local read = READERS[lower(name)]
    if not read then
      complain("unknown argument given to redis.register_function")
    end
    read(found, value)
  end
  if not found.name then
    complain("redis.register_function must get a function name argument")
  elseif not found.callback then
    complain("redis.register_function must get a callback argument")
  end
  return found
end

local function positional(name, callback)
  if not text_of(name) then
    complain("first argument to redis.register_function must be a string")
  elseif type(callback) ~= "function" then
    complain("second argument to redis.register_function must be a function")
  end
  return {name = text_of(name), callback = callback, flags = 0}
end

local environment

local function register(table_name, ...)
  called_as = table_name
  local count = select("#", ...)
  if not known then
    complain("redis.register_function can only be called on FUNCTION LOAD command")
  elseif count < 1 or count > 2 then
    complain("wrong number of arguments to redis.register_function")
  end
  local found = count == 1 and named(...) or positional(...)
  local name = found.name
  if not find(name, "^[%w_]+$") then
    complain(BAD_NAME)
  elseif known[name] then
    complain("Function already exists in the library")
  end
  known[name] = true
  local callback = found.callback
  host.registered(name, found.flags, found.description, numbered(function()
    guard.is_function = true -- until it returns, code that it compiles gets its globals
    put_environment(environment)
    return (callback(globals.KEYS, globals.ARGV))
  end))
end

-- --- the environment of libraries ---------------------------------------------------------------------

local unknown = {__index = refuse_unknown}
local for_functions = {}
for name, value in next, redis do
  for_functions[name] = value
end
for_functions.breakpoint, for_functions.debug, for_functions.replicate_commands = nil, nil, nil

local seen = {}
for name, value in next, globals do
  seen[name] = value
end
seen.redis = guard.protect(for_functions)
seen.server = seen.redis
setmetatable(seen, unknown)

local function while_loading(table_name)
  local members = {register_function = function(...)
    register(table_name, ...)
  end}
  for name, value in next, redis do
    if name == "log" or name == "SERVER_NAME" or find(name, "^LOG_") or find(name, "^REDIS_") then
      members[name] = value
    end
  end
  return guard.protect(setmetatable(members, unknown))
end
local seen_while_loading = setmetatable({redis = while_loading("redis"), server = while_loading("server")}, unknown)

local meta = {__index = seen, __newindex = guard.refuse_change, __metatable = false}
environment = setmetatable({}, meta)
guard.contents_of[environment] = seen
seen._G = environment

-- Runs a library's compiled code, which registers functions; returns an error message, if any.
local function load(code, run)
  known, meta.__index = {}, seen_while_loading
  local ok, problem = run(code)
  known, meta.__index = nil, seen
  if guard.is_stopped() then
    guard.begin()
    return "ERR FUNCTION LOAD timeout"
  elseif ok then
    return nil
  end
  local text = type(problem) == "table" and rawget(problem, "err") or "ERR " .. tostring(problem)
  return text
end

return environment, load
