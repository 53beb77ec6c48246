-- The sandbox: builds the environment of scripts, and compiles and runs them. As in Redis, a script can
-- change only its own temporary state; shared state is read-only.
--
-- `host` has the functions that Python provides; `chunks` has the other Lua files by name.
-- `host.accelerator` has the functions of _accelerator.c, if that is in use. Only the sandbox's own functions
-- call them, so the stack that an error describes is the same without them.

local host, chunks = ...

local private = {} -- the globals of the sandbox's own chunks; the state's globals are emptied below
for name, value in next, _G do
  private[name] = value
end
setfenv(1, private)
for _, chunk in next, chunks do
  setfenv(chunk, private)
end

local collectgarbage, error, gcinfo, pcall, rawget, rawset, select, setfenv, tostring, type, xpcall
  = collectgarbage, error, gcinfo, pcall, rawget, rawset, select, setfenv, tostring, type, xpcall
local dump, format, loadstring, unpack = string.dump, string.format, loadstring, unpack

local accelerator = host.accelerator
local keep_result = accelerator and accelerator.keep_result

local items = chunks.pattern_items()
local guard = chunks.guard(host, items)
guard.memory_max = host.memory_max
local searching = chunks.pattern_search(guard.charge, items, chunks.pattern_matcher(guard.charge, items))
local patterns = chunks.patterns(guard.charge, items, searching, host.memory_max, guard.exceed)
local base, coroutines, put_environment, tidy = chunks.base(guard, items.refuse)
local strings, tables, numbers, seed = chunks.bounded(guard, items.refuse, patterns)
local replies = chunks.replies(host, guard)
local redis = chunks.redis(host, guard, replies)

local binary, buffers = chunks.binary(), chunks.buffers(guard)

local IDLE_KIB, STEP_BYTES = host.idle_max / 1024, host.step_bytes
local GROWTH_KIB = 2048 -- less garbage takes only a few milliseconds to collect
local SHORT_CYCLE_STEPS = 8 -- as do so many steps of the collector
local IDLE_STEP_MULTIPLIER = 4000 -- a step between scripts takes about 2 ms, and a client may wait for two

-- --- the environment of scripts -----------------------------------------------------------------------

local globals = base
for name, library in next, {
  string = strings, table = tables, math = numbers, coroutine = coroutines, redis = redis,
  os = {clock = os.clock},
  cjson = chunks.json(guard, chunks.json_decode, buffers, host.json_decoder, accelerator),
  cmsgpack = chunks.message_pack(guard, binary, buffers),
  struct = chunks.struct(guard, binary), bit = chunks.bit(guard, accelerator),
} do
  globals[name] = guard.protect(library)
end
globals.server = globals.redis -- its name in Valkey
getmetatable("").__index = globals.string

local function refuse_unknown(_, name)
  error(format("Script attempted to access nonexistent global variable '%s'", tostring(name)), 2)
end

local programs, programs_count = setmetatable({}, {__mode = "v"}), 0 -- Python keeps them alive

-- Returns the number by which Python runs a script or function, and that function.
local function numbered(program)
  programs_count = programs_count + 1
  programs[programs_count] = program
  return programs_count, program
end

local library_environment, load_code = chunks.library(
  host, guard, globals, redis, put_environment, refuse_unknown, numbered
)
local environment = guard.protect(setmetatable(globals, {__index = refuse_unknown}))
globals._G = environment
put_environment(environment)

-- --- running ------------------------------------------------------------------------------------------

local function explain(problem)
  if guard.is_stopped() or guard.is_failed_allocation(problem) then
    return problem
  end
  local source, line = guard.line_of_script()
  local text = "ERR " .. (type(problem) == "table" and "unknown error" or tostring(problem))
  local own = type(problem) == "table" and rawget(problem, "err")
  if type(own) == "string" or type(own) == "number" then
    text = tostring(own)
  end
  return {err = text, source = source or "", line = format("%d", line or 0)}
end

local function compile_for(text, name, seen)
  local chunk, problem = loadstring(text, name)
  if not chunk then
    return nil, problem
  end
  return setfenv(loadstring(host.without_tail_calls(dump(chunk))), seen)
end

local function compile(text)
  local script, problem = compile_for(text, "@user_script", environment)
  if not script then
    return nil, problem
  end
  return numbered(script)
end

-- Runs a library so that it registers its functions; returns an error message, if any.
local function load_library(text)
  local code, problem = compile_for(text, "@user_function", library_environment)
  if not code then
    return "ERR Error compiling function: " .. problem
  end
  problem = load_code(code, function(body)
    return xpcall(body, explain)
  end)
  return problem and "ERR Error registering functions: " .. problem
end

local many, many_keys -- keys and arguments, if they arrive in batches; the number of keys

local function add(key_count, ...)
  many, many_keys = many or {}, key_count
  local count = #many
  for position = 1, select("#", ...) do
    many[count + position] = (select(position, ...))
  end
end

-- Returns the keys and the arguments in `many`.
local function split_many()
  local all, count = many, many_keys
  many = nil
  host.restrict()
  local keys, arguments = {}, {}
  for position = 1, count do
    keys[position] = all[position]
  end
  for position = count + 1, #all do
    arguments[position - count] = all[position]
  end
  return keys, arguments
end

-- Describes a result that is not a plain value to Python: its kind, then its data.
local function finish(ok, result)
  if ok and type(result) == "string" then
    guard.reserve(#result)
    return result
  elseif ok then
    return replies.result(result)
  elseif type(result) ~= "table" then
    guard.check(result)
    return "failed", "ERR " .. tostring(result), "", ""
  end
  guard.check()
  return "failed", result.err, result.source, result.line
end

local function end_finish(ok, ...)
  if guard.is_stopped() then
    guard.begin()
    return "failed", host.killed, guard.stopped_source or "", format("%d", guard.stopped_line or 0)
  elseif ok then
    return ...
  end
  pcall(guard.check, (...)) -- Python raises what this finds
  guard.begin()
  return "words", true, "err", "ERR " .. tostring((...))
end

-- Returns whether the collector's cycle has ended, and otherwise defers the rest. A step frees some 10,000 objects.
local function step_collector(steps_max)
  for _ = 1, steps_max do
    if collectgarbage("step", 0) then
      guard.end_deferral()
      return true
    end
  end
  guard.defer_collection()
  return false
end

local function run(number, keys, arguments)
  if many then
    keys, arguments = split_many()
  end
  globals.KEYS, globals.ARGV = keys, arguments
  local first_kib = gcinfo()
  local ok, result = xpcall(programs[number], explain)
  if guard.is_function then
    guard.is_function = false
    put_environment(environment)
  end
  if guard.is_tuned then
    tidy()
  end
  local used_kib = gcinfo()
  if used_kib > IDLE_KIB then
    host.grown()
  elseif used_kib > first_kib + GROWTH_KIB then
    step_collector(SHORT_CYCLE_STEPS)
  end
  if ok then
    local kind = type(result)
    if kind == "string" and #result < STEP_BYTES or kind == "number" or kind == "boolean" then
      return result
    elseif kind == "table" then
      local status = rawget(result, "ok")
      if type(status) == "string" and rawget(result, "err") == nil then
        return "status", status
      elseif keep_result and keep_result(result) then
        return
      end
    elseif kind ~= "string" then
      return nil
    end
  end
  return end_finish(pcall(finish, ok, result))
end

-- For lupa, which passes `count` keys and then the arguments. The accelerator builds their tables itself.
local function run_with_values(number, count, ...)
  if count > 1 then
    return run(number, {unpack({...}, 1, count)}, {select(count + 1, ...)})
  elseif count == 1 then
    return run(number, {(...)}, {select(2, ...)})
  end
  return run(number, {}, {...})
end

-- Runs one step of garbage collection between scripts; returns whether the cycle has ended.
local function collect()
  replies.forget()
  searching.forget()
  globals.KEYS, globals.ARGV = false, false -- after nil, they would return elsewhere in the order of `pairs`
  local multiplier = collectgarbage("setstepmul", IDLE_STEP_MULTIPLIER)
  local has_ended = step_collector(1)
  collectgarbage("setstepmul", multiplier)
  return has_ended
end

collectgarbage("setstepmul", 10000) -- collect a few large strings as promptly as many small ones
guard.watch()
if accelerator then
  accelerator.connect(run)
end

for name in next, private do
  host.globals[name] = nil
end

return compile, run_with_values, add, collect, replies.take, seed, load_library
