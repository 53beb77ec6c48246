-- Converts command replies to Lua values, and script results to flat sequences of words for Python.
--
-- From Python: a string is itself, `false` is a missing value, and a number n >= 0 starts a list of n
-- items; negative numbers select from `READERS`. To Python: strings, numbers and `false` are
-- themselves, and `true` announces one of `RESULTS`.

local host, guard = ...

local error, getmetatable, gcinfo, next, rawget, type, unpack
  = error, getmetatable, gcinfo, next, rawget, type, unpack
local check_memory, limits, reserve = guard.check_memory, guard.limits, guard.reserve

local PORTION = 2000 -- words that go to Python at once
local DEPTH_MAX = 128
local STEP_BYTES = host.step_bytes
local WEIGHT_MAX = guard.memory_max -- size limit of a result: its strings, plus overhead per item

-- --- replies of commands ------------------------------------------------------------------------------

local words, at = {}, 0

-- The memory limit is lifted while long replies arrive: see memory.py.
local function make_room()
  if gcinfo() > limits.full_kib then
    check_memory()
  end
end

local function word()
  at = at + 1
  local found = words[at]
  if found == nil then
    make_room()
    words, at = {host.more()}, 1
    found = words[1]
  end
  return found
end

local READERS = {}

local function read()
  local found = word()
  if type(found) ~= "number" then
    return found
  elseif found < 0 then
    return READERS[found]()
  end
  local list = {}
  for position = 1, found do
    list[position] = read()
  end
  return list
end

local function keyed(name, reads_value)
  return function()
    local members = {}
    for _ = 1, word() do
      local key = read()
      local value = not reads_value or read()
      if key ~= nil then
        members[key] = value
      end
    end
    return {[name] = members}
  end
end

local function of_next(name)
  return function()
    return {[name] = word()}
  end
end

READERS[-1] = word -- a number
READERS[-2] = of_next("ok")
READERS[-3] = of_next("err")
READERS[-4] = of_next("double")
READERS[-5] = keyed("map", true)
READERS[-6] = keyed("set", false)
READERS[-7] = of_next("big_number")
READERS[-8] = function()
  return {verbatim_string = {format = word(), string = word()}}
end
READERS[-9] = function() end
READERS[-10] = function()
  return true
end
READERS[-11] = function()
  return false
end

local replies = {}

-- Decodes a reply whose words are all passed as arguments.
function replies.described(...)
  words, at = {...}, 0
  return read()
end

-- Decodes a reply whose words arrive in batches.
function replies.long_described()
  words, at = {}, 0
  local reply = read()
  host.restrict()
  return reply
end

-- Returns a list of `count` strings that arrive in batches.
function replies.long_list(count)
  local list, filled = {}, 0
  while filled < count do
    make_room()
    local portion = {host.more()}
    for position = 1, #portion do
      list[filled + position] = portion[position]
    end
    filled = filled + #portion
  end
  host.restrict()
  return list
end

-- --- results of scripts -------------------------------------------------------------------------------

local weight, next_look = 0, 0
local out, length = {}, 0

local function put(...)
  local first, second, third = ...
  out[length + 1], out[length + 2], out[length + 3] = first, second, third
  length = length + select("#", ...)
end

local function weigh(amount)
  weight = weight + 32 + amount
  if weight > next_look then
    next_look = weight + 64000 -- some 2,000 items
    guard.look()
    if weight > WEIGHT_MAX then
      guard.exceed(host.result_too_large)
    end
  end
end

local describe

local function describe_pairs(name, contents, depth, has_values)
  put(true, name, 0)
  local place, count = length, 0
  for key, value in next, guard.contents_of[contents] or contents do
    describe(key, depth)
    if has_values then
      describe(value, depth)
    end
    count = count + 1
  end
  out[place] = count
end

local FIELDS = {"err", "ok", "double", "map", "set", "big_number", "verbatim_string"}

local function is_plain(value)
  return getmetatable(value) == nil and value.err == nil and value.ok == nil and value.double == nil
    and value.map == nil and value.set == nil and value.big_number == nil and value.verbatim_string == nil
end

-- Encodes a table that represents a reply other than a list; returns whether it is one.
local function describe_special(value, depth)
  if is_plain(value) then
    return false
  end
  for _, field in ipairs(FIELDS) do
    local content = rawget(value, field)
    local kind = type(content)
    if kind == "string" and (field == "err" or field == "ok" or field == "big_number")
      or kind == "number" and field == "double" then
      weigh(kind == "string" and #content or 0)
      put(true, field, content)
      return true
    elseif kind == "table" and (field == "map" or field == "set") then
      describe_pairs(field, content, depth + 1, field == "map")
      return true
    elseif kind == "table" and field == "verbatim_string" then
      local text, text_format = rawget(content, "string"), rawget(content, "format")
      if type(text) == "string" and type(text_format) == "string" then
        weigh(#text)
        put(true, field)
        put(text_format, text)
        return true
      end
    end
  end
  return false
end

function describe(value, depth)
  local kind = type(value)
  if kind == "string" then
    weigh(#value)
    length = length + 1
    out[length] = value
    return
  elseif kind == "number" then
    weigh(0)
    length = length + 1
    out[length] = value
    return
  elseif kind ~= "table" then
    weigh(0)
    put(true, value == true and "true" or value == false and "false" or "nil")
    return
  end
  value = guard.contents_of[value] or value
  if depth > DEPTH_MAX then
    error("reached lua stack limit", 0)
  elseif describe_special(value, depth) then
    return
  end
  local out, type, place = out, type, length + 3
  out[place - 2], out[place - 1], out[place] = true, "list", 0
  local last, count, size = place, 0, 0
  local has_metatable = getmetatable(value) ~= nil
  while true do
    local item
    if has_metatable then
      item = rawget(value, count + 1)
    else
      item = value[count + 1]
    end
    if item == nil then
      break
    end
    count, kind = count + 1, type(item)
    if kind == "string" or kind == "number" then
      last = last + 1
      out[last] = item
      size = size + (kind == "string" and #item + 32 or 32)
    else
      weight, length = weight + size, last
      describe(item, depth + 1)
      last, size = length, 0
    end
  end
  out[place], length = count, last
  weigh(size)
end

-- Returns a table's length and size if it is a list of strings within the size limit of a result.
local function count_texts(value)
  if not is_plain(value) then
    return nil
  end
  local count, size = 0, 0
  local item = value[1]
  while type(item) == "string" do
    count, size = count + 1, size + #item + 32
    item = value[count + 1]
  end
  return item == nil and size <= WEIGHT_MAX and count or nil, size
end

-- Returns a table's words, or their count if they must be fetched with `replies.take`.
function replies.result(value)
  local count, size = count_texts(value)
  if count and size >= STEP_BYTES then
    reserve(size)
  end
  if count and count <= PORTION then
    return "texts", count, unpack(value, 1, count)
  elseif count then
    out, length = value, count
    return "many_texts", count
  end
  weight, next_look, length = 0, 64000, 0
  describe(value, 0)
  reserve(weight)
  if length <= PORTION then
    return "words", unpack(out, 1, length)
  end
  return "many", length
end

function replies.take(first)
  return unpack(out, first, first + PORTION - 1 < length and first + PORTION - 1 or length)
end

-- Releases the last script's result.
function replies.forget()
  if length > 0 then
    out, length = {}, 0
  end
end

return replies
