-- The `struct` library: packs and unpacks binary data as in Redis.

local guard, binary = ...

local concat, find, floor, format, match, rep, reverse, sub
  = table.concat, string.find, math.floor, string.format, string.match, string.rep, string.reverse, string.sub
local byte, char, pcall = string.byte, string.char, pcall
local select, tonumber, tostring, type, unpack = select, tonumber, tostring, type, unpack
local complain, wrong, wrong_type = guard.complain, guard.wrong, guard.wrong_type

local SIZES = {b = 1, B = 1, h = 2, H = 2, l = 8, L = 8, T = 8, f = 4, d = 8}
local INTEGER_SIZE_MAX = 32
local RESULTS_MAX = 5000 -- per call; Lua's stack is limited to 8,000

-- Returns an iterator over a format's items: their code, size, whether they are little-endian, and
-- their alignment. `name` is that of the function: `size` skips unknown letters and digits.
local function items_of(name, form)
  local at, is_little, alignment = 1, true, 1
  local function number_or(default)
    local digits = match(form, "^%d*", at)
    at = at + #digits
    if (tonumber(digits) or 0) >= 2 ^ 31 then
      complain("integral size overflow")
    end
    return tonumber(digits) or default
  end
  local function advance()
    local code = sub(form, at, at)
    at = at + 1
    if code == "" then
      return nil
    elseif code == "!" then
      alignment = number_or(8)
      if alignment < 1 or not find("1 2 4 8 16 32 64 128 ", alignment .. " ", 1, true) then
        complain(format("alignment %d is not a power of 2", alignment))
      end
    elseif code == "<" or code == ">" then
      is_little = code ~= ">"
    elseif code == "i" or code == "I" then
      local size = number_or(4)
      if size > INTEGER_SIZE_MAX then
        complain(format("integral size %d is larger than limit of %d", size, INTEGER_SIZE_MAX))
      end
      return code, size, is_little, alignment < size and alignment or size
    elseif code == "c" then
      return code, number_or(1), is_little, 1
    elseif code == "s" or code == "x" then
      return code, code == "x" and 1 or 0, is_little, 1
    elseif SIZES[code] then
      local size = SIZES[code]
      return code, size, is_little, alignment < size and alignment or size
    elseif code ~= " " and not (name == "size" and find(code, "%w")) then
      wrong(1, name, "invalid format option '" .. code .. "'")
    end
    return advance()
  end
  return advance
end

-- Returns the bitwise AND of two natural numbers.
local function common_bits(one, mask)
  return mask == 0 and 0 or one % 2 * (mask % 2) + 2 * common_bits(floor(one / 2), floor(mask / 2))
end

-- Returns the number of padding bytes before an item at an offset. Redis masks the offset, also if the
-- alignment is no power of 2, as for "!i3".
local function padding(at, alignment)
  if alignment <= 1 then
    return 0
  end
  return common_bits(alignment - common_bits(at, alignment - 1), alignment - 1)
end

local function form_of(name, given, form)
  if type(form) == "number" then
    return tostring(form)
  elseif type(form) ~= "string" then
    wrong_type(1, name, "string", form, given)
  end
  return match(form, "^%Z*") -- a C string ends at the first NUL
end

-- --- single numbers -----------------------------------------------------------------------------------

local function packed_number(code, size, number)
  if code == "f" then
    return binary.float(number)
  elseif code == "d" then
    return binary.double(number)
  end
  if not (number >= -2 ^ 63 and number < 2 ^ 64) then -- as C converts them on x86-64
    number = number > 0 and 0 or 2 ^ 63
  end
  number = number < 0 and -floor(-number) or floor(number)
  if size <= 8 then
    return binary.integer(number, size)
  end
  return rep("\0", size - 8) .. binary.integer(number, 8)
end

-- Redis reads the last 8 bytes of a longer integer, and shifts its mask of sign bits modulo 64. If any
-- bit of that mask is set, it sets them all.
local function wide_signed(piece)
  local size = #piece % 8
  local top, rest = byte(piece, -size), sub(piece, #piece - size + 2)
  local is_negative = top >= 128 or find(sub(piece, -8, -size - 1), "%Z")
  return binary.to_integer(char(is_negative and top % 128 + 128 or top) .. rest, true)
end

local function value_of(code, piece, is_little)
  piece = is_little and reverse(piece) or piece
  if code == "f" then
    return binary.to_float(piece)
  elseif code == "d" then
    return binary.to_double(piece)
  elseif code == "i" and #piece > 8 and #piece % 8 ~= 0 then
    return wide_signed(piece)
  end
  return binary.to_integer(#piece > 8 and sub(piece, -8) or piece, find(code, "%l") ~= nil)
end

-- --- short formats of numbers -------------------------------------------------------------------------

-- These are parsed once. Any other format, and any unusual argument, takes the general path.

local FORM_BYTES_MAX, LAYOUTS_MAX = 32, 100

-- By the size, which is negative for little-endian items. They read and write unsigned integers.
local READERS = {
  [1] = byte,
  [2] = function(data, at)
    local a, b = byte(data, at, at + 1)
    return a * 256 + b
  end,
  [4] = function(data, at)
    local a, b, c, d = byte(data, at, at + 3)
    return ((a * 256 + b) * 256 + c) * 256 + d
  end,
  [-1] = byte,
  [-2] = function(data, at)
    local a, b = byte(data, at, at + 1)
    return b * 256 + a
  end,
  [-4] = function(data, at)
    local a, b, c, d = byte(data, at, at + 3)
    return ((d * 256 + c) * 256 + b) * 256 + a
  end,
}

local function parse_layout(form)
  local layout = {bytes = 0}
  for code, size, is_little, alignment in items_of("pack", form) do
    if alignment > 1 or find("csx", code, 1, true) then
      return false
    end
    local read = find("bBhHiI", code, 1, true) and READERS[is_little and -size or size]
    local modulus = 256 ^ size
    layout[#layout + 1] = {
      code = code, read = read, size = size, is_little = is_little, modulus = modulus,
      ending = find(code, "%l") and modulus / 2 or modulus, -- greater values are negative
    }
    layout.bytes = layout.bytes + size
  end
  return layout
end

local layouts, layouts_count = {}, 0

-- Returns a format's items, or false if it needs the general path.
local function layout_of(form)
  if layouts[form] ~= nil or type(form) ~= "string" or #form > FORM_BYTES_MAX then
    return layouts[form]
  elseif layouts_count == LAYOUTS_MAX then
    layouts, layouts_count = {}, 0
  end
  local ok, layout = pcall(parse_layout, form)
  if not ok then
    guard.check(layout)
  end
  layouts[form], layouts_count = ok and layout, layouts_count + 1
  return ok and layout
end

local function pack_numbers(layout, values)
  local packed = ""
  for position = 1, #layout do
    local item, value = layout[position], values[position + 1]
    if type(value) ~= "number" then
      return nil
    elseif not item.read or value % 1 ~= 0 or value > 2 ^ 53 or value < -2 ^ 53 then
      local piece = packed_number(item.code, item.size, value)
      packed = packed .. (item.is_little and reverse(piece) or piece)
    elseif item.size == 1 then
      packed = packed .. char(value % 256)
    elseif item.size == 2 then
      local low, high = value % 256, (value % 65536 - value % 256) / 256
      packed = packed .. (item.is_little and char(low, high) or char(high, low))
    else
      local piece = binary.integer(value, 4)
      packed = packed .. (item.is_little and reverse(piece) or piece)
    end
  end
  return packed
end

-- Returns the values from the item at `position` on, and the offset after them.
local function unpack_numbers(layout, position, data, at)
  local item = layout[position]
  if not item then
    return at
  end
  local value
  if item.read then
    value = item.read(data, at)
    value = value < item.ending and value or value - item.modulus
  else
    value = value_of(item.code, sub(data, at, at + item.size - 1), item.is_little)
  end
  return value, unpack_numbers(layout, position + 1, data, at + item.size)
end

-- --- packing ------------------------------------------------------------------------------------------

local function packed_text(code, size, value, place)
  if type(value) == "number" then
    value = tostring(value)
  elseif type(value) ~= "string" then
    wrong_type(place, "pack", "string", value)
  end
  if code == "s" then
    return value .. "\0"
  elseif #value < size then
    wrong(place + 1, "pack", "string too short")
  end
  return size > 0 and sub(value, 1, size) or value
end

local function pack(...)
  local layout = layouts[...] or layout_of((...))
  local packed = layout and pack_numbers(layout, {...})
  if packed then
    return packed
  end
  local given, form = select("#", ...), form_of("pack", select("#", ...), (...))
  local out, length, place = {}, 0, 2
  for code, size, is_little, alignment in items_of("pack", form) do
    local gap = padding(length, alignment)
    local piece
    if code == "x" then
      piece = "\0"
    else
      local value = select(place, ...)
      if code == "c" or code == "s" then
        piece = packed_text(code, size, value, place)
      else
        local number = tonumber(value)
        if not number then
          wrong_type(place, "pack", "number", value)
        end
        piece = packed_number(code, size, number)
        piece = is_little and reverse(piece) or piece
      end
      place = place + 1
    end
    out[#out + 1] = gap > 0 and rep("\0", gap) .. piece or piece
    length = length + gap + #piece
  end
  return concat(out)
end

-- --- unpacking ----------------------------------------------------------------------------------------

local function read(...)
  local form, data, start = ...
  local layout, first = layouts[form] or layout_of(form), start == nil and 1 or start
  if layout and type(data) == "string" and type(first) == "number"
    and first >= 1 and first % 1 == 0 and first + layout.bytes - 1 <= #data then
    return unpack_numbers(layout, 1, data, first)
  end
  local given = select("#", ...)
  form = form_of("unpack", given, form)
  if type(data) == "number" then
    data = tostring(data)
  elseif type(data) ~= "string" then
    wrong_type(2, "unpack", "string", data, given)
  end
  start = tonumber(start == nil and 1 or start)
  if not start then
    wrong_type(3, "unpack", "number", (select(3, ...)))
  elseif start > -1 and start < 1 then
    wrong(3, "unpack", "offset must be 1 or greater")
  elseif not (start >= 1) then
    start = 2 ^ 64 + start -- Redis takes it as unsigned
  end
  local values, count, at = {}, 0, floor(start) - 1
  if at > #data and form ~= "" then
    wrong(2, "unpack", "data string too short")
  end
  for code, size, is_little, alignment in items_of("unpack", form) do
    at = at + padding(at, alignment)
    if code == "c" and size == 0 then
      size = values[count]
      if count == 0 or type(size) ~= "number" then
        complain("format 'c0' needs a previous size")
      end
      count = count - 1
      size = floor(size)
    end
    if code == "s" then
      local last = at <= #data and find(data, "\0", at + 1, true)
      if not last then
        complain("unfinished string in data")
      end
      size = last - at - 1
    end
    if not (size >= 0 and at + size <= #data) then
      wrong(2, "unpack", "data string too short")
    end
    local piece = sub(data, at + 1, at + size)
    at = at + size + (code == "s" and 1 or 0)
    if code ~= "x" then
      count = count + 1
      values[count] = (code == "s" or code == "c") and piece or value_of(code, piece, is_little)
    end
    if count > RESULTS_MAX then
      complain("too many results to unpack")
    end
  end
  values[count + 1] = at + 1
  return unpack(values, 1, count + 1)
end

local function size_of(...)
  local at = 0
  for code, size, _, alignment in items_of("size", form_of("size", select("#", ...), (...))) do
    if code == "s" or code == "c" and size == 0 then
      wrong(1, "size", "option '" .. (code == "s" and "s" or "c0") .. "' has no fixed size")
    end
    at = at + padding(at, alignment) + size
  end
  return at
end

return {pack = pack, unpack = read, size = size_of}
