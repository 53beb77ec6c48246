-- The `cjson` library: JSON encoding as in Redis, and its settings, which persist across scripts.

local guard, load_decoder, buffers, new_native_decoder, accelerator = ...

local error, getmetatable, next, rawget, select, setmetatable, tonumber, tostring, type
  = error, getmetatable, next, rawget, select, setmetatable, tonumber, tostring, type
local find, format, gsub, huge, min, sub = string.find, string.format, string.gsub, math.huge, math.min, string.sub
local borrow, join = buffers.borrow, buffers.join
local charge, complain, wrong, wrong_type = guard.charge, guard.complain, guard.wrong, guard.wrong_type
local contents_of, gcinfo, pcall = guard.contents_of, gcinfo, pcall

local INT_MAX = 2 ^ 31 - 1
local LONG_END = format("%d", 1e14) == "100000000000000" and 1e14 or INT_MAX -- "%d" has 32 bits on some systems
local DEPTH_MAX = 4000 -- hard limit, whatever is set: about the capacity of Redis' stack
local SHORT_MAX = 200 -- bytes of a string that is quoted by copying it
local PIECE = 32768 -- bytes of a string that are escaped at once
local CACHED_BELOW = 10000 -- the texts of smaller positive integers are kept once they are used
local NATIVE_MIN = 64 -- bytes of a document; a shorter one is decoded faster than Python is called
-- The native decoder reaches no checkpoint. Without the accelerator, its tables must also fit in the memory headroom.
local NATIVE_MAX = accelerator and 131072 or 32768
local limits = guard.limits

local null = newproxy(true)
getmetatable(null).__tostring = function()
  return "userdata: (nil)"
end

-- --- strings ------------------------------------------------------------------------------------------

local SPECIAL = '["\\/%z\1-\31\127]'
local PLAIN = "^[_-~0-[ #-.!%]^\128-\255]*" -- the other bytes, the most frequent first
local ESCAPES = setmetatable({
  ['"'] = '\\"', ["\\"] = "\\\\", ["/"] = "\\/", ["\b"] = "\\b", ["\f"] = "\\f", ["\n"] = "\\n", ["\r"] = "\\r",
  ["\t"] = "\\t",
}, {__index = function(escapes, character)
  escapes[character] = format("\\u%04x", character:byte())
  return escapes[character]
end})

-- Appends a string of any length to `out`, which has `length` parts; returns its new length.
local function put_text(out, length, text)
  length = length + 1
  out[length] = '"'
  for first = 1, #text, PIECE do
    local piece = sub(text, first, first + PIECE - 1)
    charge(#piece / 6)
    local _, last = find(piece, PLAIN)
    length = length + 1
    out[length] = last == #piece and piece or gsub(piece, SPECIAL, ESCAPES)
  end
  out[length + 1] = '"'
  return length + 1
end

-- Documents repeat their keys, so short ones are kept as they are encoded: between a comma and a colon in
-- `later_keys`, and between a brace and a colon in `first_keys`.
local KEYS_MAX, KEY_BYTES_MAX = 500, 40
local first_keys, later_keys, keys_count = {}, {}, 0

local function encoded_key(key, is_first)
  if keys_count == KEYS_MAX then
    first_keys, later_keys, keys_count = {}, {}, 0
  end
  local _, last = find(key, PLAIN)
  local encoded = (is_first and '{"' or ',"') .. (last == #key and key or gsub(key, SPECIAL, ESCAPES)) .. '":'
  local keys = is_first and first_keys or later_keys
  keys[key], keys_count = encoded, keys_count + 1
  return encoded
end

-- --- encoding -----------------------------------------------------------------------------------------

-- Returns a table of the values whose text is known; one lookup in it also replaces the check of their type.
local function new_literals()
  return {[true] = "true", [false] = "false", [null] = "null"}
end

local function number_text(settings, number)
  if number % 1 == 0 and number >= 0 and number < settings.integers_below then
    if number == 0 then
      return 1 / number > 0 and "0" or "-0"
    end
    local digits = format("%d", number) -- the same digits, in a third of the time
    if number < CACHED_BELOW then
      settings.literals[number] = digits
    end
    return digits
  elseif number ~= number or number == huge or number == -huge then
    if settings.writes_invalid == 0 then
      error("Cannot serialise number: must not be NaN or Inf", 0)
    elseif settings.writes_invalid == 2 then
      return "null"
    end
    return number ~= number and "nan" or number > 0 and "inf" or "-inf"
  end
  return format(settings.number_format, number)
end

-- Returns a table's length as an array, or 0 if it is encoded as an object; and whether it has no gaps.
local function length_of(settings, value)
  local length, count = 0, 0
  for key in next, value do
    count = count + 1
    if key ~= count then
      if type(key) ~= "number" or key < 1 or key % 1 ~= 0 then
        return 0
      elseif key > length then
        length = key
      end
    end
  end
  if length <= count then
    return count, true
  elseif settings.sparse_ratio > 0 and length > settings.sparse_safe and length > count * settings.sparse_ratio then
    if not settings.sparse_is_object then
      error("Cannot serialise table: excessively sparse array", 0)
    end
    return 0
  end
  return length, false
end

-- `put_table` and `put` append a value to `out`, which has `length` parts, and return its new length.
local put_table

local function put(settings, out, length, value, depth)
  local kind = type(value)
  length = length + 1
  if kind == "string" then
    if #value > SHORT_MAX then
      return put_text(out, length - 1, value)
    end
    local _, last = find(value, PLAIN)
    out[length] = '"' .. (last == #value and value or gsub(value, SPECIAL, ESCAPES)) .. '"'
  elseif kind == "number" then
    out[length] = number_text(settings, value)
  elseif kind == "table" then
    return put_table(settings, out, length - 1, value, depth + 1)
  else
    out[length] = value == nil and "null" or settings.literals[value]
      or error("Cannot serialise " .. kind .. ": type not supported", 0)
  end
  return length
end

local function put_key(settings, out, length, key, is_first)
  local kind = type(key)
  if kind == "number" then
    out[length + 1] = (is_first and '{"' or ',"') .. number_text(settings, key) .. '":'
  elseif kind ~= "string" then
    error("Cannot serialise " .. kind .. ": table key must be a number or string", 0)
  elseif #key <= KEY_BYTES_MAX then
    out[length + 1] = encoded_key(key, is_first)
  else
    out[length + 1] = is_first and "{" or ","
    length = put_text(out, length + 1, key)
    out[length + 1] = ":"
  end
  return length + 1
end

function put_table(settings, out, length, value, depth)
  if depth > settings.encode_depth or depth > DEPTH_MAX then
    error(format("Cannot serialise, excessive nesting (%d)", depth), 0)
  end
  value = contents_of[value] or value
  local literals, first = settings.literals, next(value)
  if first == nil then
    out[length + 1] = "{}"
    return length + 1
  end
  local encoded = first_keys[first]
  if not encoded then -- with a string key it is an object
    local count, is_dense = length_of(settings, value)
    if count > 0 then
      length = length + 1
      out[length] = "["
      for position = 1, count do
        local item = is_dense and value[position] or rawget(value, position)
        local literal = literals[item]
        if literal then
          out[length + 1] = literal
          length = length + 2
        else
          length = put(settings, out, length, item, depth) + 1
        end
        out[length] = ","
      end
      out[length] = "]"
      return length
    end
  end
  for key, item in next, value do
    if key ~= first then
      encoded = later_keys[key]
    end
    if encoded then
      length = length + 1
      out[length] = encoded
    else
      length = put_key(settings, out, length, key, key == first)
    end
    local literal = literals[item]
    local kind = not literal and type(item) -- the usual cases of `put` follow, to save its call
    if literal then
      length = length + 1
      out[length] = literal
    elseif kind == "string" and #item <= SHORT_MAX then
      local _, last = find(item, PLAIN)
      length = length + 1
      out[length] = '"' .. (last == #item and item or gsub(item, SPECIAL, ESCAPES)) .. '"'
    elseif kind == "number" then
      length = length + 1
      out[length] = number_text(settings, item)
    elseif kind == "table" then
      length = put_table(settings, out, length, item, depth + 1)
    else
      length = put(settings, out, length, item, depth)
    end
  end
  out[length + 1] = "}"
  return length + 1
end

-- --- settings -----------------------------------------------------------------------------------------

local OFF_ON, OFF_ON_NULL = {off = 0, on = 1}, {off = 0, on = 1, null = 2}

local function choice(name, value, now, options)
  if value == nil then
    return now
  elseif type(value) == "boolean" then
    return value and 1 or 0
  elseif type(value) ~= "string" and type(value) ~= "number" then
    wrong_type(1, name, "string", value)
  end
  return options[value] or wrong(1, name, "invalid option '" .. value .. "'")
end

local function integer(name, value, now, least, most, place)
  if value == nil then
    return now
  end
  local number = tonumber(value)
  if not number then
    wrong_type(place or 1, name, "number", value)
  end
  number = guard.c_int(number)
  if number < least or number > most then -- the error always names argument 1
    wrong(1, name, format("expected integer between %d and %d", least, most))
  end
  return number
end

local function settings_functions(settings)
  local functions = {}

  local function define(name, most, change)
    functions[name] = function(...)
      if select("#", ...) > most then
        wrong(most + 1, name, "found too many arguments")
      end
      settings.may_have_changed = settings.may_have_changed or ... ~= nil or select("#", ...) > 1
      return change(name, ...)
    end
  end

  local function define_number(name, field, most)
    define(name, 1, function(_, value)
      settings[field] = integer(name, value, settings[field], 1, most)
      return settings[field]
    end)
  end

  local function define_choice(name, field, options)
    define(name, 1, function(_, value)
      settings[field] = choice(name, value, settings[field], options)
      return settings[field] == 2 and "null" or settings[field] == 1
    end)
  end

  define("encode_sparse_array", 3, function(name, convert, ratio, safe)
    settings.sparse_is_object = choice(name, convert, settings.sparse_is_object and 1 or 0, OFF_ON) == 1
    settings.sparse_ratio = integer(name, ratio, settings.sparse_ratio, 0, INT_MAX, 2)
    settings.sparse_safe = integer(name, safe, settings.sparse_safe, 0, INT_MAX, 3)
    return settings.sparse_is_object, settings.sparse_ratio, settings.sparse_safe
  end)
  define_number("encode_max_depth", "encode_depth", INT_MAX)
  define_number("decode_max_depth", "decode_depth", INT_MAX)
  define("encode_number_precision", 1, function(name, value)
    settings.precision = integer(name, value, settings.precision, 1, 14)
    settings.number_format = "%." .. settings.precision .. "g"
    settings.integers_below = min(10 ^ settings.precision, LONG_END)
    settings.literals = new_literals()
    return settings.precision
  end)
  define_choice("encode_keep_buffer", "keeps_buffer", OFF_ON)
  define_choice("encode_invalid_numbers", "writes_invalid", OFF_ON_NULL)
  define_choice("decode_invalid_numbers", "reads_invalid", OFF_ON)
  return functions
end

-- --- the library --------------------------------------------------------------------------------------

local decode_natively = accelerator and accelerator.decode_json or new_native_decoder(null)
local encode_natively = accelerator and accelerator.encode_json

local function new()
  charge(1000)
  local settings = {
    sparse_is_object = false, sparse_ratio = 2, sparse_safe = 10, encode_depth = 1000, decode_depth = 1000,
    precision = 14, number_format = "%.14g", keeps_buffer = 1, writes_invalid = 0, reads_invalid = 1,
    integers_below = LONG_END, literals = new_literals(),
  }
  local library = settings_functions(settings)

  local function fail(problem)
    guard.check()
    complain(problem)
  end

  function library.encode(...)
    if select("#", ...) ~= 1 then
      wrong(1, "encode", "expected 1 argument")
    end
    local text = encode_natively and not settings.may_have_changed and encode_natively(null, ...)
    if text then
      charge(#text)
      return text
    end
    local out = borrow()
    local ok, length = pcall(put, settings, out, 0, (...), 0)
    if not ok then
      fail(length)
    end
    return join(out, length)
  end

  local decode = load_decoder(guard, settings, null, DEPTH_MAX)

  function library.decode(...)
    local text = ...
    if select("#", ...) ~= 1 then
      wrong(1, "decode", "expected 1 argument")
    elseif type(text) == "number" then
      text = tostring(text)
    elseif type(text) ~= "string" then
      wrong_type(1, "decode", "string", text)
    end
    if #text >= NATIVE_MIN and #text <= NATIVE_MAX and gcinfo() <= limits.full_kib then
      charge(100 + #text)
      local decoded = decode_natively(text, settings.decode_depth, null)
      if decoded then
        return decoded
      end
    end
    local ok, value = pcall(decode, text)
    if not ok then
      fail(value)
    end
    return value
  end

  library.null, library.new, library._NAME, library._VERSION = null, new, "cjson", "2.1.0"
  return library
end

return new()
