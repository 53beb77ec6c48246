-- The `cmsgpack` library: MessagePack encoding and decoding as in Redis.

local guard, binary = ...

local byte, char, concat, floor, format, sub = string.byte, string.char, table.concat, math.floor, string.format, string.sub
local error, next, pcall, select, tonumber, tostring, type, unpack
  = error, next, pcall, select, tonumber, tostring, type, unpack
local charge, complain, wrong, wrong_type = guard.charge, guard.complain, guard.wrong, guard.wrong_type
local contents_of, frexp = guard.contents_of, math.frexp
local integer, to_integer = binary.integer, binary.to_integer

local DEPTH_MAX = 16 -- deeper tables are packed as nil
local DEPTH_READ_MAX = 200
local RESULTS_MAX = 5000 -- per call; Lua's stack is limited to 8,000
local PIECE = 32768 -- parts that are joined at once

-- --- encoding -----------------------------------------------------------------------------------------

local BYTES = {} -- one-byte strings, by their code
for code = 0, 255 do
  BYTES[code] = char(code)
end

-- Returns a length header; `one` is 0 if the type has no form with a one-byte length.
local function head_of(count, short, short_max, one, two, four)
  if count < short_max then
    return BYTES[short + count]
  elseif count < 256 and one > 0 then
    return char(one, count)
  elseif count < 65536 then
    return BYTES[two] .. integer(count, 2)
  end
  return BYTES[four] .. integer(count, 4)
end

local function packed_integer(number)
  if number >= 0 then
    return number < 2 ^ 32 and "\206" .. integer(number, 4) or "\207" .. integer(number, 8)
  elseif number >= -32 then
    return BYTES[256 + number]
  elseif number >= -128 then
    return char(0xD0, 256 + number)
  elseif number >= -2 ^ 15 then
    return "\209" .. integer(number, 2)
  elseif number >= -2 ^ 31 then
    return "\210" .. integer(number, 4)
  end
  return "\211" .. integer(number, 8)
end

-- Packs any number but an integer from 0 to 65,535.
local function packed_number(number)
  if number % 1 == 0 and number >= -2 ^ 63 and number < 2 ^ 63 then
    return packed_integer(number)
  end
  local part, power = frexp(number)
  if power > -100 and power < 100 and part > -1 and part < 1 then -- in a float's range: do 24 bits hold it?
    return part * 2 ^ 24 % 1 == 0 and "\202" .. binary.float(number) or "\203" .. binary.double(number)
  end
  local short = binary.float(number)
  return binary.to_float(short) == number and "\202" .. short or "\203" .. binary.double(number)
end

-- Returns a table's number of entries, and whether they form an array.
local function count_of(value)
  local count, most = 0, 0
  local is_array = true
  for key in next, value do
    count = count + 1
    if is_array then
      if key ~= count and (type(key) ~= "number" or key < 1 or key % 1 ~= 0) then
        is_array = false
      elseif key > most then
        most = key
      end
    end
  end
  return count, is_array and most == count
end

-- Appends a value to `out`, which has `length` parts; returns its new length.
local function put(out, length, value, depth)
  local kind = type(value)
  if kind == "string" then
    local size = #value
    out[length + 1] = size < 32 and BYTES[0xA0 + size] or head_of(size, 0xA0, 32, 0xD9, 0xDA, 0xDB)
    out[length + 2] = value
    return length + 2
  elseif kind == "number" then
    local low = value % 256
    if value < 0 or value >= 65536 or not BYTES[low] then
      out[length + 1] = packed_number(value)
    elseif value < 256 then
      out[length + 1] = value < 128 and BYTES[low] or "\204" .. BYTES[low]
    else
      out[length + 1] = char(0xCD, (value - low) / 256, low)
    end
  elseif kind == "boolean" then
    out[length + 1] = value and "\195" or "\194"
  elseif kind ~= "table" or depth >= DEPTH_MAX then
    out[length + 1] = "\192"
  else
    value = contents_of[value] or value
    local count, is_array = count_of(value)
    length, depth = length + 1, depth + 1
    if is_array then
      out[length] = head_of(count, 0x90, 16, 0, 0xDC, 0xDD)
      for position = 1, count do
        length = put(out, length, value[position], depth) -- no gaps, so no metamethod runs
      end
    else
      out[length] = head_of(count, 0x80, 16, 0, 0xDE, 0xDF)
      for key, item in next, value do
        length = put(out, put(out, length, key, depth), item, depth)
      end
    end
    return length
  end
  return length + 1
end

local function pack(...)
  if select("#", ...) == 0 then
    wrong(0, "pack", "MessagePack pack needs input.")
  end
  local length, parts = 0, { -- with room for a small value: growing a table costs more than filling it
    nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil,
    nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil,
  }
  for position = 1, select("#", ...) do
    length = put(parts, length, (select(position, ...)), 0)
  end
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
  local first = at + 1
  local mark, high, low = byte(data, at, at + 2)
  if not mark then
    error("Missing bytes in input.", 0)
  end
  at = first
  if mark < 0x80 then
    return mark
  elseif mark >= 0xA0 and mark < 0xC0 and first + mark - 0xA1 <= #data then
    at = first + mark - 0xA0
    return sub(data, first, at - 1)
  elseif mark == 0xCD and low then
    at = first + 2
    return high * 256 + low
  elseif mark == 0xCC and high then
    at = first + 1
    return high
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
