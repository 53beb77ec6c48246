-- Lua's base and coroutine libraries as scripts see them: error handlers cannot swallow an abort, and
-- shared tables are read-only. Returns both libraries, and `put_environment`.

local guard, refuse = ...

local getmetatable, loadstring, load, next, pairs, pcall, rawget, rawset, select, setfenv, setmetatable
  = getmetatable, loadstring, load, next, pairs, pcall, rawget, rawset, select, setfenv, setmetatable
local status, sub, type, unpack, xpcall = coroutine.status, string.sub, type, unpack, xpcall
local collectgarbage, create, resume, wrap = collectgarbage, coroutine.create, coroutine.resume, coroutine.wrap
local charge, check, contents_of, is_stopped, own, unwatch, watch
  = guard.charge, guard.check, guard.contents_of, guard.is_stopped, guard.own, guard.unwatch, guard.watch

local PIECE = 65536 -- bytes of a source that are read at once
local RESULTS_MAX = 7999 -- the capacity of Lua's stack

local base = {
  _VERSION = _VERSION, assert = assert, gcinfo = gcinfo, ipairs = ipairs,
  rawequal = rawequal, select = select, tonumber = tonumber, tostring = tostring, type = type,
}

-- --- catching errors --------------------------------------------------------------------------------

function base.error(problem, level)
  local caller = tonumber(level == nil and 1 or level)
  if not caller then
    refuse(error, problem, level)
  end
  error(own(problem), caller >= 1 and caller + 1 or 0)
end

local function end_pcall(ok, problem, ...)
  if ok then
    return ok, problem, ...
  end
  check(problem)
  if type(problem) == "table" then
    local text = rawget(problem, "err")
    if type(text) == "string" then
      return ok, text
    end
  end
  return ok, problem
end

function base.pcall(...)
  return end_pcall(pcall(...))
end

local function end_checked(ok, ...)
  if not ok then
    check((...))
  end
  return ok, ...
end

function base.xpcall(...)
  local body, handler = ...
  if select("#", ...) < 2 then
    refuse(xpcall, ...)
  end
  return end_checked(xpcall(body, function(problem)
    if is_stopped() then -- nothing would ever interrupt the handler
      return problem
    end
    check(problem)
    return own((handler(problem)))
  end))
end

local coroutines = {running = coroutine.running, status = status, yield = coroutine.yield}

local function end_watched(thread, ...)
  unwatch(thread)
  return ...
end

-- A coroutine has the count hook only while it runs: Lua would keep the hook's entry after collecting it.
local function resume_watched(thread, ...)
  if status(thread) ~= "suspended" then
    return resume(thread, ...)
  end
  charge(50) -- the hook's count begins anew
  watch(thread)
  return end_watched(thread, resume(thread, ...))
end

function coroutines.create(...)
  local body = ...
  if type(body) ~= "function" then
    refuse(create, ...)
  end
  charge(50)
  return create(body)
end

function coroutines.resume(...)
  if type((...)) ~= "thread" then
    refuse(resume, ...)
  end
  return end_checked(resume_watched(...))
end

-- Like Lua's own, it adds the position of the call to an error, unless an allocation has failed.
local function end_wrapped(ok, ...)
  if ok then
    return ...
  end
  check((...))
  error(own((...)), 3)
end

function coroutines.wrap(...)
  local body = ...
  if type(body) ~= "function" then
    refuse(wrap, ...)
  end
  charge(50)
  local thread = create(function(...)
    return body(...)
  end)
  return function(...)
    return end_wrapped(resume_watched(thread, ...))
  end
end

-- --- tables -----------------------------------------------------------------------------------------

function base.next(...)
  local contents, key = ...
  if type(contents) ~= "table" then
    refuse(next, ...)
  end
  return next(contents_of[contents] or contents, key)
end

function base.pairs(...)
  local contents = ...
  if type(contents) ~= "table" then
    refuse(pairs, ...)
  end
  if contents_of[contents] then
    return base.next, contents, nil -- returning the real table would let the script change it
  end
  return next, contents, nil
end

function base.unpack(...)
  local contents, first, last = ...
  if first == nil and last == nil and type(contents) == "table" then
    if #contents > RESULTS_MAX then
      guard.complain("too many results to unpack")
    end
    return unpack(contents)
  end
  local from, to = tonumber(first == nil and 1 or first), tonumber(last == nil and 0 or last)
  if type(contents) ~= "table" or not from or not to then
    refuse(unpack, ...)
  end
  if last == nil then
    to = #contents
  end
  from, to = guard.c_int(from), guard.c_int(to)
  if to - from >= RESULTS_MAX then
    guard.complain("too many results to unpack")
  end
  return unpack(contents, from, to)
end

function base.rawget(...)
  local contents, key = ...
  if type(contents) ~= "table" or select("#", ...) < 2 then
    refuse(rawget, ...)
  end
  return rawget(contents_of[contents] or contents, key)
end

local function changeable(contents)
  if contents_of[contents] then
    error("Attempt to modify a readonly table", 0)
  end
end

function base.rawset(...)
  local contents, key, value = ...
  if type(contents) ~= "table" or select("#", ...) < 3 or key == nil or key ~= key then
    refuse(rawset, ...)
  end
  changeable(contents)
  return rawset(contents, key, value)
end

-- The metatables that scripts share, as read-only tables.
local shared_metatables = setmetatable({}, {__index = function(shared, meta)
  shared[meta] = guard.protect(meta)
  return shared[meta]
end})

function base.getmetatable(...)
  local value = ...
  if select("#", ...) == 0 then
    refuse(getmetatable)
  end
  if type(value) == "userdata" then
    return nil
  elseif type(value) == "string" or contents_of[value] then
    local meta = getmetatable(contents_of[value] or value)
    return meta and shared_metatables[meta]
  end
  return getmetatable(value)
end

function base.setmetatable(...)
  local contents, meta = ...
  if type(contents) ~= "table" or select("#", ...) < 2 or not (meta == nil or type(meta) == "table") then
    refuse(setmetatable, ...)
  end
  changeable(contents)
  local now = getmetatable(contents)
  if type(now) == "table" and rawget(now, "__metatable") ~= nil then
    refuse(setmetatable, ...)
  end
  return setmetatable(contents, meta)
end

-- --- garbage collection and loading code ------------------------------------------------------------

function base.collectgarbage(...)
  local option = ...
  if option == nil or option == "collect" then
    for _ = 1, 2 do -- objects marked by a cycle in progress may be garbage by now
      repeat
        charge(1000)
      until collectgarbage("step", 0)
    end
    return 0
  elseif option == "step" then
    charge(1000)
    return collectgarbage("step", 0)
  elseif option == "count" then
    return collectgarbage("count")
  end
  guard.is_tuned = true -- until the script has ended
  local ok, result = pcall(collectgarbage, ...)
  if not ok then
    refuse(collectgarbage, ...)
  end
  return result
end

-- Restores the collector's default settings for the next script.
local function tidy()
  guard.is_tuned = false
  collectgarbage("restart")
  collectgarbage("setpause", 200)
  collectgarbage("setstepmul", 10000)
end

local environment

local function compile(read, name)
  local is_first = true
  local chunk, problem = load(function()
    local piece = read()
    if is_first and type(piece) == "string" and piece ~= "" then
      is_first = false
      if sub(piece, 1, 1) == "\27" then
        error("attempt to load chunk with wrong mode", 0)
      end
    end
    return piece
  end, name)
  check(problem)
  if chunk then
    setfenv(chunk, environment)
  end
  return chunk, problem
end

function base.load(...)
  local read, name = ...
  if type(read) ~= "function" then
    refuse(load, ...)
  end
  return compile(read, name or "=(load)")
end

-- Returns a reader that yields a source piece by piece.
local function reader(text)
  local at = 1
  return function()
    local piece = sub(text, at, at + PIECE - 1)
    at = at + PIECE
    charge(5000)
    return piece
  end
end

function base.loadstring(...)
  local text, name = ...
  if type(text) == "number" then
    text = tostring(text)
  end
  if type(text) ~= "string" or not (name == nil or type(name) == "string") then
    refuse(loadstring, ...)
  end
  if sub(text, 1, 1) == "\27" then
    return nil, "bytecode is not allowed"
  elseif #text > PIECE then
    return compile(reader(text), name or text)
  end
  charge(#text / 4)
  local chunk, problem = loadstring(text, name or text)
  if problem then
    check(problem)
  end
  return chunk and setfenv(chunk, environment), problem
end

local function put_environment(table_of_scripts)
  environment = table_of_scripts
end

return base, coroutines, put_environment, tidy
