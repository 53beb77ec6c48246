-- The `cmsgpack` library: MessagePack encoding and decoding as in Redis.

local guard, binary = ...

local byte, char, concat, floor, format, sub = string.byte, string.char, table.concat, math.floor, string.format, string.sub
local error, next, pcall, rawget, select, tonumber, tostring, type, unpack
  = error, next, pcall, rawget, select, tonumber, tostring, type, unpack
local charge, complain, wrong, wrong_type = guard.charge, guard.complain, guard.wrong, guard.wrong_type
local integer, to_integer = binary.integer, binary.to_integer

local DEPTH_MAX = 16 -- deeper tables are packed as nil
local DEPTH_READ_MAX = 200
local RESULTS_MAX = 5000 -- per call; Lua's stack is limited to 8,000
local PIECE = 32768 -- parts that are joined at once

-- --- encoding -----------------------------------------------------------------------------------------

local out, length

local function put(text)
  length = length + 1
  out[length] = text
end

-- Appends a length header; `one` is 0 if the type has no form with a one-byte length.
local function put_head(count, short, short_max, one, two, four)
  if count < short_max then
    put(char(short + count))
  elseif count < 256 and one > 0 then
    put(char(one, count))
  elseif count < 65536 then
    put(char(two) .. integer(count, 2))
  else
    put(char(four) .. integer(count, 4))
  end
end

local function put_integer(number)
  if number >= 0 then
    if number < 128 then
      put(char(number))
    elseif number < 2 ^ 8 then
      put(char(0xCC, number))
    elseif number < 2 ^ 16 then
      put("\205" .. integer(number, 2))
    elseif number < 2 ^ 32 then
      put("\206" .. integer(number, 4))
    else
      put("\207" .. integer(number, 8))
    end
  elseif number >= -32 then
    put(char(256 + number))
  elseif number >= -128 then
    put(char(0xD0, 256 + number))
  elseif number >= -2 ^ 15 then
    put("\209" .. integer(number, 2))
  elseif number >= -2 ^ 31 then
    put("\210" .. integer(number, 4))
  else
    put("\211" .. integer(number, 8))
  end
end

local function put_number(number)
  if number % 1 == 0 and number >= -2 ^ 63 and number < 2 ^ 63 then
    return put_integer(number)
  end
  local short = binary.float(number)
  if binary.to_float(short) == number then
    return put("\202" .. short)
  end
  put("\203" .. binary.double(number))
end

-- Returns a table's number of entries, and whether they form an array.
local function count_of(value)
  local count, most = 0, 0
  local is_array = true
  for key in next, value do
    count = count + 1
    if type(key) ~= "number" or key < 1 or key % 1 ~= 0 then
      is_array = false
    elseif key > most then
      most = key
    end
  end
  return count, is_array and most == count
end

local function put_value(value, depth)
  local kind = type(value)
  if kind == "string" then
    put_head(#value, 0xA0, 32, 0xD9, 0xDA, 0xDB)
    return put(value)
  elseif kind == "number" then
    return put_number(value)
  elseif kind == "boolean" then
    return put(value and "\195" or "\194")
  elseif kind ~= "table" or depth >= DEPTH_MAX then
    return put("\192")
  end
  value = guard.contents_of[value] or value
  local count, is_array = count_of(value)
  if is_array then
    put_head(count, 0x90, 16, 0, 0xDC, 0xDD)
    for position = 1, count do
      put_value(rawget(value, position), depth + 1)
    end
    return
  end
  put_head(count, 0x80, 16, 0, 0xDE, 0xDF)
  for key, item in next, value do
    put_value(key, depth + 1)
    put_value(item, depth + 1)
  end
end

local function pack(...)
  if select("#", ...) == 0 then
    wrong(0, "pack", "MessagePack pack needs input.")
  end
  out, length = {}, 0
  for position = 1, select("#", ...) do
    put_value((select(position, ...)), 0)
  end
  local parts = out
  out = nil
  while length > PIECE do
    local joined = {}
    for first = 1, length, PIECE do
      charge(5000)
      joined[#joined + 1] = concat(parts, "", first, first + PIECE - 1 < length and first + PIECE - 1 or length)
    end
    parts, length = joined, #joined
  end
  return concat(parts, "", 1, length)
end

-- --- decoding -----------------------------------------------------------------------------------------

local data, at

local function take(size)
  local first = at
  at = at + size
  if at > #data + 1 then
    error("Missing bytes in input.", 0)
  end
  return sub(data, first, at - 1)
end

local function of_size(size, is_signed)
  return function()
    return to_integer(take(size), is_signed)
  end
end

local read

local function read_array(count, depth)
  local list = {}
  for position = 1, count do
    list[position] = read(depth + 1)
  end
  return list
end

local function read_map(count, depth)
  local members = {}
  for _ = 1, count do
    local key = read(depth + 1)
    if key == nil or key ~= key then
      error("Bad data format in input.", 0)
    end
    members[key] = read(depth + 1)
  end
  return members
end

local function sized(size, read_sized)
  return function(depth)
    return read_sized(to_integer(take(size)), depth)
  end
end

local READERS = {
  [0xC0] = function() end,
  [0xC2] = function()
    return false
  end,
  [0xC3] = function()
    return true
  end,
  [0xCA] = function()
    return binary.to_float(take(4))
  end,
  [0xCB] = function()
    return binary.to_double(take(8))
  end,
  [0xCC] = of_size(1), [0xCD] = of_size(2), [0xCE] = of_size(4), [0xCF] = of_size(8),
  [0xD0] = of_size(1, true), [0xD1] = of_size(2, true), [0xD2] = of_size(4, true), [0xD3] = of_size(8, true),
  [0xC4] = sized(1, take), [0xC5] = sized(2, take), [0xC6] = sized(4, take),
  [0xD9] = sized(1, take), [0xDA] = sized(2, take), [0xDB] = sized(4, take),
  [0xDC] = sized(2, read_array), [0xDD] = sized(4, read_array),
  [0xDE] = sized(2, read_map), [0xDF] = sized(4, read_map),
}

function read(depth)
  if depth > DEPTH_READ_MAX then
    error("Bad data format in input.", 0)
  end
  local mark = byte(data, at)
  if not mark then
    error("Missing bytes in input.", 0)
  end
  at = at + 1
  if mark < 0x80 then
    return mark
  elseif mark >= 0xE0 then
    return mark - 0x100
  elseif mark < 0x90 then
    return read_map(mark - 0x80, depth)
  elseif mark < 0xA0 then
    return read_array(mark - 0x90, depth)
  elseif mark < 0xC0 then
    return take(mark - 0xA0)
  elseif not READERS[mark] then
    error("Bad data format in input.", 0)
  end
  return READERS[mark](depth)
end

local function read_values(limit)
  local values, count = {}, 0
  while at <= #data and (limit == 0 or count < limit) do
    count = count + 1
    values[count] = read(0)
    if count > RESULTS_MAX then
      error("too many results to unpack", 0)
    end
  end
  return values, count
end

local function whole(value)
  value = tonumber(value) or 0
  return value > -2 ^ 31 and value < 2 ^ 31 and (value < 0 and -floor(-value) or floor(value)) or -1
end

local function unpack_some(name, given, text, limit, offset, tells_offset)
  if type(text) == "number" then
    text = tostring(text)
  elseif type(text) ~= "string" then
    wrong_type(1, name, "string", text, given)
  end
  limit, offset = whole(limit), whole(offset)
  if offset > #text then
    complain(format("Start offset %d greater than input length %d.", offset, #text))
  elseif limit < 0 or offset < 0 then
    complain(format("Invalid request to unpack with offset of %d and limit of %d.", offset, #text))
  end
  data, at = text, offset + 1
  local ok, values, count = pcall(read_values, limit)
  data = nil
  if not ok then
    guard.check()
    complain(values)
  elseif tells_offset then
    return at > #text and -1 or at - 1, unpack(values, 1, count)
  end
  return unpack(values, 1, count)
end

return {
  pack = pack,
  unpack = function(...)
    return unpack_some("unpack", select("#", ...), (...), 0, 0, false)
  end,
  unpack_one = function(...)
    local text, offset = ...
    return unpack_some("unpack_one", select("#", ...), text, 1, offset, true)
  end,
  unpack_limit = function(...)
    local text, limit, offset = ...
    return unpack_some("unpack_limit", select("#", ...), text, limit, offset, true)
  end,
  _NAME = "cmsgpack", _VERSION = "lua-cmsgpack 0.4.0", _COPYRIGHT = "",
  _DESCRIPTION = "MessagePack C implementation for Lua",
}
