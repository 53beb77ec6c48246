-- What keeps a script within its bounds: looks at the time while it runs, ends it when it has to end,
-- and protects what all scripts share. Returns `guard`, which the other chunks get.
--
-- `host` has the functions that Python provides (respkv/scripts/lua_state.py), `items` is what
-- pattern_items.lua returns: it knows how to complain as Lua's own functions do.

local host, items = ...

local clock, floor, newproxy = os.clock, math.floor, newproxy
local error, getinfo, gcinfo, getmetatable, rawget, setmetatable, sethook, type
  = error, debug.getinfo, gcinfo, getmetatable, rawget, setmetatable, debug.sethook, type

local guard = {}

-- --- time -------------------------------------------------------------------------------------------

local STEPS = 5000 -- instructions between two looks, some 50 us
local CAREFUL_STEPS = 8 -- where each may take long: what is large is copied in one instruction
local LARGE_KIB = 32 * 1024 -- in use, from which on that may be
local LONG_S, SHORT_S = 0.004, 0.0005 -- between two looks

local stopped = false -- the script has to end: nothing of it goes on any more
local due = 0 -- instructions that functions of C have stood for since the last look
local steps, began = STEPS, nil -- until the next look; since when, where much is in use
local is_hurried = false -- the next instruction looks
local STOP = {}

local function stop()
  if not stopped then
    stopped = true
    guard.stopped_source, guard.stopped_line = guard.line_of_script()
  end
  error(STOP, 0)
end

local count

local function pace()
  local wanted = STEPS
  if gcinfo() > LARGE_KIB then
    local since = began -- a look in between may forget it
    local taken = since and clock() - since
    if not taken then
      wanted = CAREFUL_STEPS
    elseif taken > LONG_S then
      wanted = steps > 8 and floor(steps / 8) or 1
    else
      wanted = taken < SHORT_S and steps < STEPS and steps * 2 or steps
    end
  end
  if wanted ~= steps or is_hurried then
    steps, is_hurried = wanted, false
    sethook(count, "", steps)
  end
end

-- Lets others go on if it is their turn, and ends what runs if it has to end.
local function look()
  due = 0
  pace()
  if stopped or host.look() then
    stop()
  end
  began = gcinfo() > LARGE_KIB and clock() or nil
end

-- The same where it may be our own code that runs, which nothing protects: the script has not begun, or
-- is done. Then it ends at its next look, if there is one.
function count()
  due = 0
  pace()
  if (stopped or host.look()) and guard.line_of_script() then
    stop()
  end
  began = gcinfo() > LARGE_KIB and clock() or nil
end

-- Garbage is collected once as much is new as was in use: where that is much, it may be few instructions,
-- and long ones.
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

-- Counts what takes as long as so many instructions.
function guard.charge(amount)
  due = due + amount
  if due >= STEPS then
    look()
  end
end

-- Ends the script where others have told it to end; every function that catches errors asks.
function guard.check()
  if stopped then
    error(STOP, 0)
  end
end

function guard.is_stopped()
  return stopped
end

function guard.begin()
  stopped = false
end

-- Has a coroutine counted as well; without one, whoever calls.
function guard.watch(thread)
  if thread then
    sethook(thread, count, "", steps)
  else
    sethook(count, "", steps)
  end
end

guard.stop = stop

-- --- memory -----------------------------------------------------------------------------------------

local FULL_KIB = host.memory_max / 1024

-- Before Python makes values for Lua there has to be room: Lua cannot unwind Python's frames.
function guard.check_memory()
  if gcinfo() > FULL_KIB then
    collectgarbage("step", 10000)
    if gcinfo() > FULL_KIB then
      error("not enough memory", 0)
    end
  end
end

-- --- tables that scripts cannot change --------------------------------------------------------------

local contents_of = setmetatable({}, {__mode = "k"}) -- by what stands for them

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
  "binary", "library",
}) do
  items.OWN[name] = true
end

-- Returns where the script is, in the chunk that it calls from.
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

-- Raises what functions of C say of an argument.
function guard.wrong(number, name, text)
  items.complain("bad argument #" .. number .. " to '" .. name .. "' (" .. text .. ")")
end

-- The same where its type is another one than is `wanted`; `given` is how many arguments there are.
function guard.wrong_type(number, name, wanted, value, given)
  local got = (given and given < number) and "no value" or type(value)
  guard.wrong(number, name, wanted .. " expected, got " .. got)
end

guard.complain = items.complain

-- Returns a number as a C int has it; what has no place in 64 bits is 0.
function guard.c_int(number)
  if not (number > -2 ^ 63 and number < 2 ^ 63) then
    return 0
  end
  number = number < 0 and -floor(-number) or floor(number)
  return (number + 2 ^ 31) % 2 ^ 32 - 2 ^ 31
end

return guard
