-- JSON decoding as in Redis' cjson. Returns the function that converts a document to a Lua value.

local guard, settings, null, DEPTH_MAX = ...

local byte, char, find, format, gsub, lower, match, rep, sub
  = string.byte, string.char, string.find, string.format, string.gsub, string.lower, string.match, string.rep, string.sub
local concat, error, floor, tonumber = table.concat, error, math.floor, tonumber
local charge = guard.charge

local PIECE = 32768 -- bytes that are searched at once
local UNESCAPES = { -- by the byte after the backslash: " \ / b f n r t
  [34] = '"', [92] = "\\", [47] = "/", [98] = "\b", [102] = "\f", [110] = "\n", [114] = "\r", [116] = "\t",
}
local SHORT_MAX = 128 -- bytes of a string whose escapes are replaced by one call
local SIMPLE_ESCAPES = {} -- all but \u and \\, by their text
for code, character in next, UNESCAPES do
  SIMPLE_ESCAPES["\\" .. char(code)] = code ~= 92 and character or nil
end
local MARKS = {
  ["{"] = "T_OBJ_BEGIN", ["}"] = "T_OBJ_END", ["["] = "T_ARR_BEGIN", ["]"] = "T_ARR_END", [","] = "T_COMMA",
  [":"] = "T_COLON",
}

local WORDS, WORD_VALUES = {[116] = "true", [102] = "false", [110] = "null"}, {[116] = true, [102] = false, [110] = null}
local STARTS_NUMBER = {[45] = true} -- these three are keyed by a token's first byte
for code = 48, 57 do
  STARTS_NUMBER[code] = true
end

-- Four elements of an array at once. No two neighbouring items match the same byte, so a mismatch takes linear time.
local INTEGERS = "^" .. rep(" ?(%-?%d+),", 4) .. "()"
local COMPACT_INTEGERS = "^" .. rep("(%d+),", 4) .. "()"
local DECIMALS = "^" .. rep(" ?(%-?%d+%.%d+),", 4) .. "()"

local text, at -- the input, and the current offset
local ending -- the offset of the first NUL byte, or the one after the input
local special -- the offset of the next backslash, or `ending`; `read_text` advances it
local depth_max, is_lenient -- from the settings

-- Returns the offset of the next character of `class`, starting at `from`.
local function seek(class, from)
  if #text - from <= PIECE then
    return find(text, class, from)
  end
  for first = from, #text, PIECE do
    charge(5000)
    local place = find(sub(text, first, first + PIECE - 1), class)
    if place then
      return first + place - 1
    end
  end
end

-- Skips to the next token and returns its start; nothing at the end of input or a NUL byte.
local function mark()
  local found = byte(text, at)
  if found == 32 or found == 9 or found == 10 or found == 13 then
    at = seek("[^ \t\r\n]", at) or #text + 1
    found = byte(text, at)
  end
  return found ~= 0 and found or nil
end

local function wrong(wanted, found, place)
  error(format("Expected %s but found %s at character %d", wanted, found, place), 0)
end

local function hexadecimal(place)
  local digits = match(text, "^%x%x%x%x", place + 2)
  return digits and tonumber(digits, 16) or -1
end

local function utf8(code)
  if code < 0x80 then
    return char(code)
  elseif code < 0x800 then
    return char(0xC0 + floor(code / 64), 0x80 + code % 64)
  elseif code < 0x10000 then
    return char(0xE0 + floor(code / 4096), 0x80 + floor(code / 64) % 64, 0x80 + code % 64)
  end
  return char(0xF0 + floor(code / 262144), 0x80 + floor(code / 4096) % 64, 0x80 + floor(code / 64) % 64, 0x80 + code % 64)
end

local function unicode(place, wanted)
  local code, after = hexadecimal(place), place + 6
  if code >= 0xD800 and code < 0xDC00 and sub(text, after, after + 1) == "\\u" then
    local second = hexadecimal(after)
    if second >= 0xDC00 and second < 0xE000 then
      code, after = 0x10000 + code % 1024 * 1024 + second % 1024, after + 6
    end
  end
  if code < 0 or code >= 0xD800 and code < 0xE000 then
    wrong(wanted, "invalid unicode escape code", place)
  end
  return utf8(code), after
end

local function next_special(from)
  local place = find(text, "\\", from, true)
  return place and place < ending and place or ending
end

-- Reads a short string that has only simple escapes, and otherwise returns nothing. `close` is its next quote.
local function read_short_text(close)
  while close and close - at <= SHORT_MAX and close < ending do
    if byte(text, close - 1) ~= 92 then
      local value, count = gsub(sub(text, at + 1, close - 1), "\\.", SIMPLE_ESCAPES)
      if #value + count ~= close - at - 1 then -- each replacement saves one byte
        return nil
      end
      at, special = close + 1, next_special(close)
      return value
    end
    close = find(text, '"', close + 1, true)
  end
end

local function read_text(wanted)
  local from, close = at + 1, at
  local parts, count = {nil, nil, nil, nil, nil, nil, nil, nil}, 0
  while true do
    if close < from then
      close = find(text, '"', from, true) or ending
    end
    if close < special then
      at = close + 1
      parts[count + 1] = sub(text, from, close - 1)
      return concat(parts, "", 1, count + 1)
    elseif special == ending then
      wrong(wanted, "unexpected end of string", ending)
    end
    parts[count + 1] = sub(text, from, special - 1)
    count = count + 2
    local escape = byte(text, special + 1)
    if escape == 117 then
      parts[count], from = unicode(special, wanted)
    else
      parts[count], from = UNESCAPES[escape] or wrong(wanted, "invalid escape code", special), special + 2
    end
    special = next_special(from)
  end
end

-- Returns the number at `at` and the offset after it, if there is one.
local function number_here()
  local _, last, digits, following = find(text, "^([+-]?%d+%.?%d*)([xXeE]?)", at)
  if following == "" and is_lenient then
    return tonumber(digits), last + 1
  elseif last then
    last = last - #following
    if not is_lenient and (find(text, "^%+", at) or find(text, "^%-?0[xX%d]", at)) then
      return nil
    end
    local _, hex_last = find(text, "^[+-]?0[xX]%x+", at)
    if hex_last then
      return tonumber(sub(text, at, hex_last)), hex_last + 1
    end
    local _, exponent_last = find(text, "^[eE][+-]?%d+", last + 1)
    last = exponent_last or last
    return tonumber(sub(text, at, last)), last + 1
  elseif not is_lenient then
    return nil
  end
  local sign, word = match(text, "^([+-]?)(%a%a%a)", at)
  word = word and lower(word)
  if word ~= "inf" and word ~= "nan" then
    return nil
  end
  local after = at + #sign + 3
  if word == "inf" and lower(sub(text, after, after + 4)) == "inity" then
    after = after + 5
  end
  local value = word == "inf" and 1 / 0 or -(0 / 0) -- the CPU produces a negative NaN for 0 / 0
  return sign == "-" and -value or value, after
end

local function expected(wanted)
  local found = byte(text, at)
  if not found or found == 0 then
    wrong(wanted, "T_END", at)
  end
  local character, place = char(found), at
  local name = MARKS[character]
  if not name and character == '"' then
    read_text(wanted)
    name = "T_STRING"
  elseif not name then
    if find(text, "^true", at) or find(text, "^false", at) then
      name = "T_BOOLEAN"
    elseif find(text, "^null", at) then
      name = "T_NULL"
    elseif number_here() then
      name = "T_NUMBER"
    elseif find(character, is_lenient and "^[+-]" or "^[-%d]") then
      name = "invalid number"
    else
      name = "invalid token"
    end
  end
  wrong(wanted, name, place)
end

-- Skips a comma or the closing bracket; returns whether more elements follow.
local function goes_on(last, wanted)
  local found = mark()
  if found ~= 44 and found ~= last then
    expected(wanted)
  end
  at = at + 1
  return found == 44
end

local function read_key()
  if mark() ~= 34 then
    expected("object key string")
  end
  local key = read_text("object key string")
  if mark() ~= 58 then
    expected("colon")
  end
  at = at + 1
  return key
end

local read

-- Appends the numbers after a comma at `from - 1` to an array, four at a time. Returns its length and the next offset.
local function read_numbers(list, count, from, pattern)
  local first, second, third, fourth, after = match(text, pattern, from)
  while after do
    list[count + 1] = first * 1 -- converts as `tonumber` does, in half the time
    list[count + 2] = second * 1
    list[count + 3] = third * 1
    list[count + 4] = fourth * 1
    count, from = count + 4, after
    first, second, third, fourth, after = match(text, pattern, from)
  end
  return count, from
end

-- Returns the object or array that opens at `from` and closes with the byte `last`, and the offset after it.
--
-- The usual tokens are read in this loop, where `found` is the byte at `from`. For any other token it sets `at` and
-- calls the functions above, which accept all white space and word the errors.
local function read_table(from, last, depth)
  if depth > depth_max then
    error(format("Found too many nested data structures (%d) at character %d", depth, from), 0)
  end
  local text, byte, find, sub = text, byte, find, sub
  local contents, key, is_object, tries_numbers = {}, 0, last == 125, last == 93
  from = from + 1
  local found, separator = byte(text, from), nil
  if found ~= 34 then
    at = from
    found = mark()
    from = at
    if found == last then
      return contents, from + 1
    end
  end
  while true do
    if is_object then
      local close = found == 34 and find(text, '"', from + 1, true)
      separator = nil
      if close and close < special then
        separator, found = byte(text, close + 1, close + 2)
      end
      if separator == 58 then
        key = sub(text, from + 1, close - 1)
        from = close + 2
      else
        at = from
        key = read_key()
        from, found = at, byte(text, at)
      end
      if found == 32 then
        from = from + 1
        found = byte(text, from)
      end
    else
      key = key + 1
    end

    local value
    if found == 34 then
      local close = find(text, '"', from + 1, true)
      if close and close < special then
        value = sub(text, from + 1, close - 1)
        from = close + 1
      else
        at = from
        value = byte(text, special + 1) ~= 117 and read_short_text(close) or read_text("value")
        from = at
      end
      separator, found = byte(text, from, from + 1)
    elseif STARTS_NUMBER[found] and is_lenient then
      local digits = match(text, "^%-?%d+%.?%d*", from)
      if digits then
        local after = from + #digits
        separator, found = byte(text, after, after + 1)
        if separator == 44 or separator == last then
          value, from = digits * 1, after
        end
      end
    elseif found == 123 or found == 91 then
      value, from = read_table(from, found + 2, depth + 1)
      separator, found = byte(text, from, from + 1)
    else
      local word = WORDS[found]
      if word and sub(text, from, from + #word - 1) == word then
        value, from = WORD_VALUES[found], from + #word
        separator, found = byte(text, from, from + 1)
      end
    end
    if value == nil then
      at = from
      value = read(depth)
      from = at
      separator, found = byte(text, from, from + 1)
    end
    contents[key] = value

    if separator == 44 then
      from = from + 1
      if found == 32 then
        from = from + 1
        found = byte(text, from)
      end
      if tries_numbers and STARTS_NUMBER[found] and is_lenient then
        tries_numbers = false
        key, from = read_numbers(contents, key, from, COMPACT_INTEGERS)
        key, from = read_numbers(contents, key, from, find(text, "^%-?%d+%.", from) and DECIMALS or INTEGERS)
        found = byte(text, from)
      end
    elseif separator == last then
      return contents, from + 1
    else
      at = from
      if not goes_on(last, is_object and "comma or object end" or "comma or array end") then
        return contents, at
      end
      from, found = at, byte(text, at)
    end
  end
end

function read(depth)
  local found = mark()
  local word, value, after = WORDS[found], nil, nil
  if found == 123 or found == 91 then
    value, after = read_table(at, found + 2, depth + 1) -- the closing bracket's code is two higher
  elseif found == 34 then
    return read_text("value")
  elseif word and sub(text, at, at + #word - 1) == word then
    value, after = WORD_VALUES[found], at + #word
  elseif found then
    value, after = number_here()
  end
  if value == nil then
    expected("value")
  end
  at = after
  return value
end

return function(document)
  text, at = document, 1
  ending = find(document, "\0", 1, true) or #document + 1
  if ending <= 2 and #document >= 2 then
    error("JSON parser does not support UTF-16 or UTF-32", 0)
  elseif #document > 1000 then
    charge(#document / 4)
  end
  special = next_special(1)
  depth_max = settings.decode_depth < DEPTH_MAX and settings.decode_depth or DEPTH_MAX
  is_lenient = settings.reads_invalid == 1
  local value = read(0)
  if at < ending and mark() then
    expected("the end")
  end
  text = nil
  return value
end
