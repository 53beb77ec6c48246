-- The `cmsgpack` library: MessagePack encoding and decoding as in Redis.

local guard, binary, buffers = ...

local byte, char, floor, format, sub = string.byte, string.char, math.floor, string.format, string.sub
local error, next, pcall, select, tonumber, tostring, type, unpack
  = error, next, pcall, select, tonumber, tostring, type, unpack
local complain, wrong, wrong_type = guard.complain, guard.wrong, guard.wrong_type
local contents_of, frexp, ldexp = guard.contents_of, math.frexp, math.ldexp
local integer, to_integer = binary.integer, binary.to_integer
local borrow, join = buffers.borrow, buffers.join

local DEPTH_MAX = 16 -- deeper tables are packed as nil
local DEPTH_READ_MAX = 200
local RESULTS_MAX = 5000 -- per call; Lua's stack is limited to 8,000
local CACHED_BELOW = 10000 -- smaller unsigned integers are kept in packed form once they are used
local KEYS_MAX = 500 -- as are this many short keys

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

-- Packed forms by value; one lookup also replaces the check of the value's type.
local literals = {[true] = "\195", [false] = "\194"}
local packed_keys, keys_count = {}, 0

local function packed_integer(number)
  if number >= 65536 then
    return number < 2 ^ 32 and "\206" .. integer(number, 4) or "\207" .. integer(number, 8)
  elseif number >= 0 then
    local low = number % 256
    local packed = number >= 256 and char(0xCD, (number - low) / 256, low) or number >= 128 and char(0xCC, low) or BYTES[low]
    if number < CACHED_BELOW then
      literals[number] = packed
    end
    return packed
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

local function packed_float(number)
  local part, power = frexp(number)
  if power > -100 and power < 100 and part > -1 and part < 1 then -- in a float's range: do 24 bits hold it?
    return part * 2 ^ 24 % 1 == 0 and "\202" .. binary.float(number) or "\203" .. binary.double(number)
  end
  local short = binary.float(number)
  return binary.to_float(short) == number and "\202" .. short or "\203" .. binary.double(number)
end

-- Returns a table's length if its entries form an array.
local function length_of(value)
  local count, most = 0, 0
  for key in next, value do
    count = count + 1
    if key ~= count then
      if packed_keys[key] or type(key) ~= "number" or key < 1 or key % 1 ~= 0 then
        return nil
      elseif key > most then
        most = key
      end
    end
  end
  return most <= count and count
end

-- `put`, `put_key` and `put_table` append a value to `out`, which has `length` parts, and return its new length.
local put_table

local function put(out, length, value, depth)
  local kind = type(value)
  if kind == "string" then
    local size = #value
    out[length + 1] = size < 32 and BYTES[0xA0 + size] or head_of(size, 0xA0, 32, 0xD9, 0xDA, 0xDB)
    length = length + 2
    out[length] = value
    return length
  end
  length = length + 1
  if kind == "number" then
    if value % 1 == 0 and value >= -2 ^ 63 and value < 2 ^ 63 then
      out[length] = packed_integer(value)
    else
      out[length] = packed_float(value)
    end
  elseif kind == "table" and depth < DEPTH_MAX then
    return put_table(out, length - 1, contents_of[value] or value, depth + 1)
  else
    out[length] = literals[value] or "\192"
  end
  return length
end

local function put_key(out, length, key, depth)
  if type(key) ~= "string" or #key >= 32 then
    return put(out, length, key, depth)
  elseif keys_count == KEYS_MAX then
    packed_keys, keys_count = {}, 0
  end
  local packed = BYTES[0xA0 + #key] .. key
  out[length + 1], packed_keys[key], keys_count = packed, packed, keys_count + 1
  return length + 1
end

function put_table(out, length, value, depth)
  local literals, count = literals, length_of(value)
  length = length + 1
  if count then
    out[length] = count < 16 and BYTES[0x90 + count] or head_of(count, 0x90, 16, 0, 0xDC, 0xDD)
    for position = 1, count do
      local item = value[position] -- no gaps, so no metamethod runs
      local packed = literals[item]
      if packed then
        length = length + 1
        out[length] = packed
      else
        length = put(out, length, item, depth)
      end
    end
    return length
  end
  local head = length
  out[head], count = "", 0
  for key, item in next, value do
    count = count + 1
    local packed = packed_keys[key]
    if packed then
      length = length + 1
      out[length] = packed
    else
      length = put_key(out, length, key, depth)
    end
    packed = literals[item]
    if packed then
      length = length + 1
      out[length] = packed
    elseif type(item) == "string" and #item < 32 then
      out[length + 1] = BYTES[0xA0 + #item]
      length = length + 2
      out[length] = item
    else
      length = put(out, length, item, depth)
    end
  end
  out[head] = count < 16 and BYTES[0x80 + count] or head_of(count, 0x80, 16, 0, 0xDE, 0xDF)
  return length
end

local function pack(...)
  local given = select("#", ...)
  if given == 0 then
    wrong(0, "pack", "MessagePack pack needs input.")
  end
  local parts = borrow()
  local length = put(parts, 0, (...), 0)
  for position = 2, given do
    length = put(parts, length, (select(position, ...)), 0)
  end
  return join(parts, length)
end

-- --- decoding -----------------------------------------------------------------------------------------

local data, ending -- the input, and the offset after it

-- Every reader takes an offset, and returns a value and the offset after it.

local function take(at, size)
  local after = at + size
  if after > ending then
    error("Missing bytes in input.", 0)
  end
  return sub(data, at, after - 1), after
end

local function of_size(size, convert, is_signed)
  return function(at)
    local bytes, after = take(at, size)
    return convert(bytes, is_signed), after
  end
end

local TEXT_SIZES = {} -- of short strings, by their mark
for size = 0, 31 do
  TEXT_SIZES[0xA0 + size] = size
end

local IS_CONSTANT = {[0xC0] = true, [0xC2] = true, [0xC3] = true} -- by mark: nil, false and true
local CONSTANTS = {[0xC2] = false, [0xC3] = true}

local READERS = {} -- by mark; they also take the depth, and the mark

local function read(at, depth)
  local mark = byte(data, at)
  if not mark then
    error("Missing bytes in input.", 0)
  elseif mark < 0x80 then
    return mark, at + 1
  end
  return READERS[mark](at + 1, depth, mark)
end

local function refuse_format()
  error("Bad data format in input.", 0)
end

-- The loops over arrays and maps read short strings, small integers and constants themselves, to save the calls.

local function read_array(at, count, depth)
  if depth >= DEPTH_READ_MAX and count > 0 then
    refuse_format()
  end
  local list, position, byte, data = {}, 0, byte, data
  while position < count do
    position = position + 1
    local mark, high, low = byte(data, at, at + 2)
    if IS_CONSTANT[mark] then
      list[position] = CONSTANTS[mark]
      at = at + 1
    elseif not low then
      list[position], at = read(at, depth + 1)
    elseif mark == 0xCD then
      list[position] = high * 256 + low
      at = at + 3
      for first = position + 1, count - 3, 4 do -- its neighbours are often of the same type
        local a, a1, a0, b, b1, b0, c, c1, c0, d, d1, d0 = byte(data, at, at + 11)
        if not (a == 0xCD and b == 0xCD and c == 0xCD and d == 0xCD and d0) then
          break
        end
        position, at = first + 3, at + 12
        list[first] = a1 * 256 + a0
        list[first + 1] = b1 * 256 + b0
        list[first + 2] = c1 * 256 + c0
        list[position] = d1 * 256 + d0
      end
    elseif mark < 0x80 then
      list[position] = mark
      at = at + 1
    else
      local size = TEXT_SIZES[mark]
      if size and at + size < ending then
        list[position] = sub(data, at + 1, at + size)
        at = at + size + 1
      else
        list[position], at = READERS[mark](at + 1, depth + 1, mark)
      end
    end
  end
  return list, at
end

local function read_map(at, count, depth)
  if depth >= DEPTH_READ_MAX and count > 0 then
    refuse_format()
  end
  local members, byte, data, ending, sub, TEXT_SIZES = {}, byte, data, ending, sub, TEXT_SIZES
  local mark, high, low, following = byte(data, at), nil, nil, nil
  for _ = 1, count do
    local size, key = TEXT_SIZES[mark], nil
    if size then -- if the input ends within the key, the value's mark is missing
      local first = at + 1
      at = first + size
      key = sub(data, first, at - 1)
    else
      key, at = read(at, depth + 1)
      if key == nil or key ~= key then
        refuse_format()
      end
    end
    mark, high, low, following = byte(data, at, at + 3)
    size = TEXT_SIZES[mark]
    if size and at + size < ending then
      members[key] = sub(data, at + 1, at + size)
      at = at + size + 1
      mark = byte(data, at)
    elseif not mark then
      error("Missing bytes in input.", 0)
    elseif mark < 0x80 then
      members[key] = mark
      at, mark = at + 1, high
    elseif IS_CONSTANT[mark] then
      members[key] = CONSTANTS[mark]
      at, mark = at + 1, high
    elseif mark == 0xCD and low then
      members[key] = high * 256 + low
      at, mark = at + 3, following
    elseif mark == 0xCC and high then
      members[key] = high
      at, mark = at + 2, low
    else
      members[key], at = READERS[mark](at + 1, depth + 1, mark)
      mark = byte(data, at)
    end
  end
  return members, at
end

local function read_uint64(at) -- as times in milliseconds are
  local a, b, c, d, e, f, g, h = byte(data, at, at + 7)
  if not h then
    error("Missing bytes in input.", 0)
  elseif a >= 0x80 then
    a = a - 0x100 -- Redis reads it into a signed integer
  end
  return (((a * 256 + b) * 256 + c) * 256 + d) * 2 ^ 32 + (((e * 256 + f) * 256 + g) * 256 + h), at + 8
end

local function read_uint32(at)
  local a, b, c, d = byte(data, at, at + 3)
  if not d then
    error("Missing bytes in input.", 0)
  end
  return ((a * 256 + b) * 256 + c) * 256 + d, at + 4
end

local read_any_float, read_any_double = of_size(4, binary.to_float), of_size(8, binary.to_double)

-- These two compute positive numbers with an ordinary exponent themselves. JavaScript sends its times as doubles.

local function read_float(at)
  local a, b, c, d = byte(data, at, at + 3)
  if not d or a == 0 or a >= 0x7F then
    return read_any_float(at)
  end
  local high = b % 128
  return ldexp(((high + 128) * 256 + c) * 256 + d, a * 2 + (b - high) / 128 - 150), at + 4
end

local function read_double(at)
  local a, b, c, d, e, f, g, h = byte(data, at, at + 7)
  if not h or a == 0 or a >= 0x7F then
    return read_any_double(at)
  end
  local high = b % 16
  local digits = ((((((high + 16) * 256 + c) * 256 + d) * 256 + e) * 256 + f) * 256 + g) * 256 + h
  return ldexp(digits, a * 16 + (b - high) / 16 - 1075), at + 8
end

local function read_constant(at, _, mark)
  return CONSTANTS[mark], at
end

local function sized(size, read_sized)
  return function(at, depth)
    if at + size > ending then
      error("Missing bytes in input.", 0)
    end
    local a, b, c, d = byte(data, at, at + size - 1)
    return read_sized(at + size, d and ((a * 256 + b) * 256 + c) * 256 + d or b and a * 256 + b or a, depth)
  end
end

local function define(first, last, reader)
  for mark = first, last do
    READERS[mark] = reader
  end
end

define(0x80, 0x8F, function(at, depth, mark)
  return read_map(at, mark - 0x80, depth)
end)
define(0x90, 0x9F, function(at, depth, mark)
  return read_array(at, mark - 0x90, depth)
end)
define(0xA0, 0xBF, function(at, _, mark)
  return take(at, mark - 0xA0)
end)
define(0xC0, 0xDF, refuse_format) -- also the `bin` types, which Redis does not know
define(0xE0, 0xFF, function(at, _, mark)
  return mark - 0x100, at
end)
for mark, reader in next, {
  [0xC0] = read_constant, [0xC2] = read_constant, [0xC3] = read_constant,
  [0xCA] = read_float, [0xCB] = read_double,
  [0xCC] = of_size(1, byte), [0xCD] = of_size(2, to_integer), [0xCE] = read_uint32, [0xCF] = read_uint64,
  [0xD0] = of_size(1, to_integer, true), [0xD1] = of_size(2, to_integer, true),
  [0xD2] = of_size(4, to_integer, true), [0xD3] = of_size(8, to_integer, true),
  [0xD9] = sized(1, take), [0xDA] = sized(2, take), [0xDB] = sized(4, take),
  [0xDC] = sized(2, read_array), [0xDD] = sized(4, read_array),
  [0xDE] = sized(2, read_map), [0xDF] = sized(4, read_map),
} do
  READERS[mark] = reader
end

-- Appends values to `values`, which has `count`, until it has `limit`; returns their number and the next offset.
local function read_values(values, count, at, limit)
  while at < ending and (limit == 0 or count < limit) do
    count = count + 1
    values[count], at = read(at, 0)
    if count > RESULTS_MAX then
      error("too many results to unpack", 0)
    end
  end
  return count, at
end

local function whole(value)
  value = tonumber(value) or 0
  return value > -2 ^ 31 and value < 2 ^ 31 and (value < 0 and -floor(-value) or floor(value)) or -1
end

local function fail(problem)
  data = nil
  guard.check()
  complain(problem)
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
  data, ending = text, #text + 1
  local values = {}
  local ok, count, at = pcall(read_values, values, 0, offset + 1, limit)
  if not ok then
    fail(count)
  end
  data = nil
  if tells_offset then
    return at > #text and -1 or at - 1, unpack(values, 1, count)
  end
  return unpack(values, 1, count)
end

local function unpack_all(...)
  local text = ...
  if type(text) ~= "string" or text == "" then
    return unpack_some("unpack", select("#", ...), text, 0, 0, false)
  end
  data, ending = text, #text + 1
  local ok, first, at = pcall(read, 1, 0)
  if not ok then
    fail(first)
  elseif at == ending then
    data = nil
    return first
  end
  local values, count = {first}, nil
  ok, count = pcall(read_values, values, 1, at, 0)
  if not ok then
    fail(count)
  end
  data = nil
  return unpack(values, 1, count)
end

return {
  pack = pack,
  unpack = unpack_all,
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
