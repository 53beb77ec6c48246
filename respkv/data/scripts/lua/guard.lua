-- Enforces a script's limits: runs preemption checkpoints, aborts the script on request, and protects
-- shared state. Returns `guard`, which the other chunks receive.
--
-- `host` has the functions that Python provides (respkv/data/scripts/lua_state.py). `items` is the result of
-- pattern_items.lua, which formats errors like Lua's native functions.

local host, items = ...

local clock, collectgarbage, floor, min, newproxy = os.clock, collectgarbage, math.floor, math.min, newproxy
local error, getinfo, gcinfo, getmetatable, rawget, select, setmetatable, sethook, type
  = error, debug.getinfo, gcinfo, getmetatable, rawget, select, setmetatable, debug.sethook, type

local guard = {}

-- --- time -------------------------------------------------------------------------------------------

local STEPS = 5000 -- instructions between two checkpoints, about 50 us
local CAREFUL_STEPS = 8 -- with large values, a single copying instruction can be slow
local DEFERRING_STEPS = 100 -- while the collector is stopped, memory must be watched closely
local LARGE_KIB = 32 * 1024 -- memory in use above which instructions may be slow
local LONG_S, SHORT_S = 0.004, 0.0005 -- target range for the time between two checkpoints

local stopped = false -- the script is being aborted: none of its code may run any more
local due = 0 -- instructions charged for C functions since the last checkpoint
local steps, began = STEPS, nil -- checkpoint interval; its start time, if much memory is in use
local is_hurried = false -- the hook must be set again, as when the next instruction runs a checkpoint
local deferred_kib -- the collector is stopped until more memory than this is in use
local STOP = {}
local NO_MEMORY = items.NO_MEMORY

local function stop()
  if not stopped then
    stopped = true
    guard.stopped_source, guard.stopped_line = guard.line_of_script()
  end
  error(STOP, 0)
end

local count

-- The count hook while the collector is stopped. Most of its calls are no checkpoints.
local function watch_memory()
  due = due + DEFERRING_STEPS
  if due >= steps or deferred_kib and gcinfo() > deferred_kib then
    count()
  end
end

-- Returns the arguments of `sethook`.
local function hook()
  if deferred_kib and steps > DEFERRING_STEPS then
    return watch_memory, "", DEFERRING_STEPS
  end
  return count, "", steps
end

local function pace()
  local wanted = STEPS
  if gcinfo() > LARGE_KIB then
    local since = began -- a checkpoint in between may reset it
    local taken = since and clock() - since
    if not taken then
      wanted = CAREFUL_STEPS
    elseif taken > LONG_S then
      wanted = steps > 8 and floor(steps / 8) or 1
    else
      wanted = taken < SHORT_S and steps < STEPS and steps * 2 or steps
    end
  end
  local limit_kib = deferred_kib -- a checkpoint in between may reset this too
  if limit_kib and gcinfo() > limit_kib then
    deferred_kib, is_hurried = nil, true
    collectgarbage("restart")
  end
  if wanted ~= steps or is_hurried then
    steps, is_hurried = wanted, false
    sethook(hook())
  end
end

-- The checkpoint: yields if the time slice is used up, and aborts the script if requested.
local function look()
  due = 0
  pace()
  if stopped or host.look() then
    stop()
  end
  began = gcinfo() > LARGE_KIB and clock() or nil
end

-- The checkpoint of the count hook. It may fire in the sandbox's own unprotected code, before or after
-- the script; an abort is then deferred to the script's next checkpoint, if there is one.
function count()
  due = 0
  pace()
  if (stopped or host.look()) and guard.line_of_script() then
    stop()
  end
  began = gcinfo() > LARGE_KIB and clock() or nil
end

-- A collection cycle ends whenever memory has doubled. With much memory in use that may take only a few
-- slow instructions, so each cycle forces a checkpoint.
local cycle = newproxy(true)
getmetatable(cycle).__gc = function()
  if gcinfo() > LARGE_KIB then
    is_hurried = true
    sethook(count, "", 1)
  end
  newproxy(cycle)
end
newproxy(cycle)

guard.look = look

-- Leaves a long cycle to `collect` of the sandbox, unless scripts allocate as much again meanwhile. Lua
-- would do a millisecond of it for each KiB that they allocate, so a few short scripts would do all of it.
function guard.defer_collection()
  collectgarbage("stop")
  deferred_kib, is_hurried = deferred_kib or min(2 * gcinfo(), gcinfo() + LARGE_KIB), true
  pace()
end

-- Called once a cycle has ended, which restarts the collector.
function guard.end_deferral()
  deferred_kib, is_hurried = nil, true
  pace()
end

-- Charges native work as `amount` instructions.
function guard.charge(amount)
  due = due + amount
  if due >= STEPS then
    look()
  end
end

-- Lua reports a failed allocation only by its text, so an error that the script raises is marked.
local is_own_error = false

function guard.own(problem)
  is_own_error = true
  return problem
end

-- Removes that mark, so it is called once for each error that is caught.
local function is_failed_allocation(problem)
  local is_own = is_own_error
  is_own_error = false
  return problem == NO_MEMORY and not is_own
end
guard.is_failed_allocation = is_failed_allocation

-- Re-raises a pending abort, and aborts after a failed allocation. Every function that catches errors
-- calls this, or `complain`.
function guard.check(problem)
  if problem ~= nil and is_failed_allocation(problem) and not stopped then
    host.allocation_failed()
    stopped = true
  end
  if stopped then
    error(STOP, 0)
  end
end

function guard.is_stopped()
  return stopped
end

function guard.begin()
  stopped, is_own_error = false, false
end

-- Installs the count hook on a coroutine, or on the calling thread if none is given.
function guard.watch(thread)
  if thread then
    sethook(thread, hook())
  else
    sethook(hook())
  end
end

-- Removes the count hook from a coroutine that is not running.
function guard.unwatch(thread)
  sethook(thread)
end

guard.stop = stop

-- --- memory -----------------------------------------------------------------------------------------

local limits, STEP_BYTES = host.limits, host.step_bytes
local CALL_COPIES = 3 -- of an argument: for Python, among the effects, and in their entry

guard.limits = limits

-- Ends the script at a limit, which by default is that of Lua's memory.
function guard.exceed(error_line)
  host.exceeded(error_line or host.no_memory)
  stop()
end

-- Ends the script unless the process may grow by this much.
local function reserve(bytes)
  if bytes >= STEP_BYTES and host.reserve(bytes) then
    stop()
  end
end

guard.reserve = reserve

-- Ensures headroom before Python creates Lua values: Lua cannot unwind Python's frames.
local function check_memory()
  if gcinfo() > limits.full_kib then
    collectgarbage("step", 10000)
    if gcinfo() > limits.full_kib and host.reserve(0) then
      stop()
    end
  end
end

guard.check_memory = check_memory

-- Ensures room for a call's arguments too. Below `limits.careful_kib`, a few of them always fit.
function guard.check_call(...)
  check_memory()
  local arguments, bytes = {...}, 0
  for position = 1, select("#", ...) do
    local argument = arguments[position]
    bytes = type(argument) == "string" and bytes + #argument or bytes
  end
  reserve(CALL_COPIES * bytes)
end

-- --- read-only tables -------------------------------------------------------------------------------

local contents_of = setmetatable({}, {__mode = "k"}) -- keyed by the read-only proxy

function guard.refuse_change()
  error("Attempt to modify a readonly table", 2)
end

function guard.protect(contents, stand_in)
  stand_in = stand_in or {}
  contents_of[stand_in] = contents
  return setmetatable(stand_in, {__index = contents, __newindex = guard.refuse_change, __metatable = false})
end

guard.contents_of = contents_of

-- --- errors -----------------------------------------------------------------------------------------

for _, name in ipairs({
  "guard", "base", "bounded", "redis", "replies", "json", "json_decode", "message_pack", "struct", "bit",
  "binary", "buffers", "library",
}) do
  items.OWN[name] = true
end

-- Returns the script's current source name and line.
function guard.line_of_script()
  local level = 2
  while true do
    local info = getinfo(level, "Sl")
    if not info then
      return nil
    end
    if info.what ~= "C" and not items.OWN[info.short_src] and info.currentline >= 0 then
      return info.source, info.currentline
    end
    level = level + 1
  end
end

-- Returns whether a script has defined a function.
function guard.is_of_script(body)
  local info = getinfo(body, "S")
  return info.what ~= "C" and not items.OWN[info.short_src]
end

-- Raises an argument error, worded like that of a C function: it has the name by which the script has called the
-- sandbox. `name` stands in if a tail call has removed that from the stack.
function guard.wrong(number, name, text)
  local level, called, caller = 2, getinfo(1, "Sn"), getinfo(2, "Sn")
  while caller and items.OWN[caller.short_src] do
    level = level + 1
    called, caller = caller, getinfo(level, "Sn")
  end
  name = caller and caller.what == "tail" and name or called.name or "?"
  items.complain("bad argument #" .. number .. " to '" .. name .. "' (" .. text .. ")")
end

-- Raises a type error for an argument that is not `wanted`; `given` is the argument count.
function guard.wrong_type(number, name, wanted, value, given)
  local got = (given and given < number) and "no value" or type(value)
  guard.wrong(number, name, wanted .. " expected, got " .. got)
end

guard.complain = items.complain

-- Converts a number to a C int; a number that does not fit in 64 bits becomes 0.
function guard.c_int(number)
  if number % 2 ^ 31 == number and number % 1 == 0 then
    return number + 0 -- not -0
  elseif not (number > -2 ^ 63 and number < 2 ^ 63) then
    return 0
  end
  number = number < 0 and -floor(-number) or floor(number)
  return (number + 2 ^ 31) % 2 ^ 32 - 2 ^ 31
end

return guard
