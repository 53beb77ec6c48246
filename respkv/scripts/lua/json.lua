-- The `cjson` library: JSON encoding as in Redis, and its settings, which persist across scripts.

local guard, load_decoder = ...

local error, getmetatable, next, rawget, select, setmetatable, tonumber, tostring, type
  = error, getmetatable, next, rawget, select, setmetatable, tonumber, tostring, type
local find, floor, format, gsub, huge, sub = string.find, math.floor, string.format, string.gsub, math.huge, string.sub
local byte, concat = string.byte, table.concat
local charge, complain, wrong, wrong_type = guard.charge, guard.complain, guard.wrong, guard.wrong_type
local contents_of, pcall = guard.contents_of, pcall

local INT_MAX = 2 ^ 31 - 1
local DEPTH_MAX = 4000 -- hard limit, whatever is set: about the capacity of Redis' stack
local SHORT_MAX = 200 -- bytes of a string that is quoted by copying it
local PIECE = 32768 -- string bytes, or document parts, processed at once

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

local function put_text(out, length, text)
  if #text <= PIECE then
    local _, last = find(text, PLAIN)
    out[length + 1] = '"'
    out[length + 2] = last == #text and text or gsub(text, SPECIAL, ESCAPES)
    out[length + 3] = '"'
    return length + 3
  end
  out[length + 1] = '"'
  for first = 1, #text, PIECE do
    charge(5000)
    length = length + 1
    out[length + 1] = gsub(sub(text, first, first + PIECE - 1), SPECIAL, ESCAPES)
  end
  out[length + 2] = '"'
  return length + 2
end

-- Documents repeat their keys, so short ones are kept as they are encoded, with their colon.
local KEYS_MAX, KEY_BYTES_MAX = 500, 40
local encoded_keys, keys_count = {}, 0

local function encoded_key(key)
  if keys_count == KEYS_MAX then
    encoded_keys, keys_count = {}, 0
  end
  local encoded = '"' .. gsub(key, SPECIAL, ESCAPES) .. '":'
  encoded_keys[key], keys_count = encoded, keys_count + 1
  return encoded
end

-- --- encoding -----------------------------------------------------------------------------------------

local function number_text(settings, number)
  if number % 1 == 0 and number > 0 and number < settings.integers_below then
    return format("%d", number) -- the same digits, in a third of the time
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
    if key ~= count and (type(key) ~= "number" or key < 1 or key % 1 ~= 0 or key == huge) then
      return 0
    elseif key > length then
      length = key
    end
  end
  if settings.sparse_ratio > 0 and length > settings.sparse_safe and length > count * settings.sparse_ratio then
    if not settings.sparse_is_object then
      error("Cannot serialise table: excessively sparse array", 0)
    end
    return 0
  end
  return length, length == count
end

-- `put_table` and `put` append to `out`, which has `length` parts, and return its new length.
local put_table

local function put(settings, out, length, value, depth)
  local kind = type(value)
  if kind == "string" then
    if #value <= SHORT_MAX then
      local _, last = find(value, PLAIN)
      if last == #value then
        out[length + 1] = '"' .. value .. '"'
        return length + 1
      end
    end
    return put_text(out, length, value)
  elseif kind == "number" then
    out[length + 1] = number_text(settings, value)
  elseif kind == "table" then
    return put_table(settings, out, length, value, depth + 1)
  elseif kind == "boolean" then
    out[length + 1] = value and "true" or "false"
  elseif kind == "nil" or value == null then
    out[length + 1] = "null"
  else
    error("Cannot serialise " .. kind .. ": type not supported", 0)
  end
  return length + 1
end

local function put_key(settings, out, length, key)
  local kind = type(key)
  if kind == "number" then
    out[length + 1] = '"' .. number_text(settings, key) .. '":'
  elseif kind ~= "string" then
    error("Cannot serialise " .. kind .. ": table key must be a number or string", 0)
  elseif #key <= KEY_BYTES_MAX then
    out[length + 1] = encoded_key(key)
  else
    length = put_text(out, length, key)
    out[length + 1] = ":"
  end
  return length + 1
end

function put_table(settings, out, length, value, depth)
  if depth > settings.encode_depth or depth > DEPTH_MAX then
    error(format("Cannot serialise, excessive nesting (%d)", depth), 0)
  end
  value = contents_of[value] or value
  local count, is_dense = 0, false
  if not encoded_keys[(next(value))] then -- with a string key it is an object
    count, is_dense = length_of(settings, value)
  end
  if count > 0 then
    local before = "["
    for position = 1, count do
      out[length + 1], before = before, ","
      length = put(settings, out, length + 1, is_dense and value[position] or rawget(value, position), depth)
    end
    out[length + 1] = "]"
    return length + 1
  end
  local before = "{"
  for key, item in next, value do
    out[length + 1], before = before, ","
    local encoded = encoded_keys[key]
    if encoded then
      out[length + 2] = encoded
      length = put(settings, out, length + 2, item, depth)
    else
      length = put(settings, out, put_key(settings, out, length + 1, key), item, depth)
    end
  end
  out[length + 1] = before == "{" and "{}" or "}"
  return length + 1
end

-- Joins a document's parts, which may be millions.
local function joined(out, length)
  if length <= PIECE then
    return concat(out, "", 1, length)
  end
  local pieces = {}
  for first = 1, length, PIECE do
    charge(5000)
    pieces[#pieces + 1] = concat(out, "", first, first + PIECE - 1 < length and first + PIECE - 1 or length)
  end
  return concat(pieces)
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
    settings.integers_below = settings.precision < 10 and 10 ^ settings.precision or INT_MAX
    return settings.precision
  end)
  define_choice("encode_keep_buffer", "keeps_buffer", OFF_ON)
  define_choice("encode_invalid_numbers", "writes_invalid", OFF_ON_NULL)
  define_choice("decode_invalid_numbers", "reads_invalid", OFF_ON)
  return functions
end

-- --- the library --------------------------------------------------------------------------------------

local function new()
  charge(1000)
  local settings = {
    sparse_is_object = false, sparse_ratio = 2, sparse_safe = 10, encode_depth = 1000, decode_depth = 1000,
    precision = 14, number_format = "%.14g", keeps_buffer = 1, writes_invalid = 0, reads_invalid = 1,
    integers_below = INT_MAX,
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
    local out = { -- with room for a small document: growing a table costs more than filling it
      nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil,
      nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil,
    }
    local ok, length = pcall(put, settings, out, 0, (...), 0)
    if not ok then
      fail(length)
    end
    return joined(out, length)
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
    local first, second = byte(text, 1, 2)
    if second and (first == 0 or second == 0) then
      complain("JSON parser does not support UTF-16 or UTF-32")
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
