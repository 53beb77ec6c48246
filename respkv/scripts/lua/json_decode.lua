-- JSON decoding as in Redis' cjson. Returns the function that converts a document to a Lua value.

local guard, settings, null, DEPTH_MAX = ...

local byte, char, find, format, lower, match, sub
  = string.byte, string.char, string.find, string.format, string.lower, string.match, string.sub
local concat, error, floor, tonumber, type = table.concat, error, math.floor, tonumber, type
local charge = guard.charge

local PIECE = 32768 -- bytes that are searched at once
local UNESCAPES = {
  ['"'] = '"', ["\\"] = "\\", ["/"] = "/", b = "\b", f = "\f", n = "\n", r = "\r", t = "\t",
}
local MARKS = {
  ["{"] = "T_OBJ_BEGIN", ["}"] = "T_OBJ_END", ["["] = "T_ARR_BEGIN", ["]"] = "T_ARR_END", [","] = "T_COMMA",
  [":"] = "T_COLON",
}

-- Most tokens are read with the separator after them, by one call of Lua's matcher. Whatever these
-- patterns do not match is read again, token by token. Nothing interrupts the matcher, so they are not used
-- in a longer document than SHORT_MAX.
local SHORT_MAX = 262144
local KEY = '^ ?"([^"\\%z]*)": ?(.)' -- with the first character of its value
local TEXT_MEMBER, NUMBER_MEMBER = '^"([^"\\%z]*)"([,}])', "^(%-?%d[%d.]*)([,}])"
local TEXT_ELEMENT, NUMBER_ELEMENT = '^ ?"([^"\\%z]*)"([,%]])', "^ ?(%-?%d[%d.]*)([,%]])"
local RUN = '^([^"\\%z]*)(["\\])(.?)' -- a string up to its end or an escape
local MEMBERS = {['"'] = TEXT_MEMBER, ["-"] = NUMBER_MEMBER} -- by first character
for digit = 0, 9 do
  MEMBERS[digit .. ""] = NUMBER_MEMBER
end
local ELEMENTS = {string = TEXT_ELEMENT, number = NUMBER_ELEMENT} -- by the type of the element before

local text, at -- the input, and the current offset
local uses_patterns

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

local function read_text(wanted)
  local from = at + 1
  local parts, count
  while uses_patterns do
    local _, last, run, found, escape = find(text, RUN, from)
    if found == '"' then
      at = last + 1 - #escape
      if not parts then
        return run
      end
      parts[count + 1] = run
      return concat(parts)
    elseif not UNESCAPES[escape] then
      break
    end
    parts, count = parts or {nil, nil, nil, nil, nil, nil, nil, nil}, count or 0
    parts[count + 1], parts[count + 2], count, from = run, UNESCAPES[escape], count + 2, last + 1
  end
  while true do
    local place = seek('["\\%z]', from)
    local found = place and byte(text, place)
    if not found or found == 0 then
      wrong(wanted, "unexpected end of string", place or #text + 1)
    elseif found == 34 then
      at = place + 1
      local last = sub(text, from, place - 1)
      if not parts then
        return last
      end
      parts[count + 1] = last
      return concat(parts)
    end
    parts, count = parts or {}, count or 0
    parts[count + 1] = sub(text, from, place - 1)
    local escape = sub(text, place + 1, place + 1)
    if escape == "u" then
      parts[count + 2], from = unicode(place, wanted)
    elseif UNESCAPES[escape] then
      parts[count + 2], from = UNESCAPES[escape], place + 2
    else
      wrong(wanted, "invalid escape code", place)
    end
    count = count + 2
  end
end

-- Returns the number at `at` and the offset after it, if there is one.
local function number_here()
  local _, last, digits, following = find(text, "^([+-]?%d+%.?%d*)([xXeE]?)", at)
  if following == "" and settings.reads_invalid == 1 then
    return tonumber(digits), last + 1
  elseif last then
    last = last - #following
    if settings.reads_invalid == 0 and find(text, "^%+", at) or settings.reads_invalid == 0 and find(text, "^%-?0[xX%d]", at) then
      return nil
    end
    local _, hex_last = find(text, "^[+-]?0[xX]%x+", at)
    if hex_last then
      return tonumber(sub(text, at, hex_last)), hex_last + 1
    end
    local _, exponent_last = find(text, "^[eE][+-]?%d+", last + 1)
    last = exponent_last or last
    return tonumber(sub(text, at, last)), last + 1
  elseif settings.reads_invalid == 0 then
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
    elseif find(character, settings.reads_invalid == 1 and "^[+-]" or "^[-%d]") then
      name = "invalid number"
    else
      name = "invalid token"
    end
  end
  wrong(wanted, name, place)
end

local read

-- Skips a comma or the closing bracket; returns whether more elements follow.
local function goes_on(last, wanted)
  local found = mark()
  if found ~= 44 and found ~= last then
    expected(wanted)
  end
  at = at + 1
  return found == 44
end

local function check_depth(depth)
  if depth > settings.decode_depth or depth > DEPTH_MAX then
    error(format("Found too many nested data structures (%d) at character %d", depth, at - 1), 0)
  end
end

local function read_array(depth)
  local list, count = {}, 0
  at = at + 1
  check_depth(depth)
  if mark() == 93 then
    at = at + 1
    return list
  end
  local pattern = uses_patterns and TEXT_ELEMENT
  while true do
    count = count + 1
    local _, last, value, after
    if pattern then
      _, last, value, after = find(text, pattern, at)
      if last and pattern == NUMBER_ELEMENT then
        value = tonumber(value)
      end
    end
    if value then
      list[count], at = value, last + 1
      if after ~= "," then
        return list
      end
    else
      value = read(depth)
      list[count] = value
      if not goes_on(93, "comma or array end") then
        return list
      end
      pattern = uses_patterns and ELEMENTS[type(value)]
    end
  end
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

local function read_object(depth)
  local members = {}
  at = at + 1
  check_depth(depth)
  if mark() == 125 then
    at = at + 1
    return members
  end
  while true do
    local _, last, key, first, value, after
    if uses_patterns then
      _, last, key, first = find(text, KEY, at)
    end
    if key then
      at = last
      local pattern = MEMBERS[first]
      if pattern then
        _, last, value, after = find(text, pattern, last)
        if last and pattern == NUMBER_MEMBER then
          value = tonumber(value)
        end
      end
    else
      key = read_key()
    end
    if value then
      members[key], at = value, last + 1
      if after ~= "," then
        return members
      end
    else
      members[key] = read(depth)
      if not goes_on(125, "comma or object end") then
        return members
      end
    end
  end
end

function read(depth)
  local found = mark()
  if found == 34 then
    return read_text("value")
  elseif found == 123 then
    return read_object(depth + 1)
  elseif found == 91 then
    return read_array(depth + 1)
  elseif found == 116 and find(text, "^true", at) then
    at = at + 4
    return true
  elseif found == 102 and find(text, "^false", at) then
    at = at + 5
    return false
  elseif found == 110 and find(text, "^null", at) then
    at = at + 4
    return null
  end
  local number, after
  if found then
    number, after = number_here()
  end
  if not number then
    expected("value")
  end
  at = after
  return number
end

return function(document)
  text, at = document, 1
  uses_patterns = #document <= SHORT_MAX and settings.reads_invalid == 1
  if #document > 1000 then
    charge(#document / 4)
  end
  local value = read(0)
  if mark() then
    expected("the end")
  end
  text = nil
  return value
end
