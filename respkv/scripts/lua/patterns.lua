-- string.find, match, gmatch and gsub for scripts, whose work is counted, and the same everywhere.
--
-- `charge` is that of pattern_search.lua, which returns `searching`; pattern_items.lua returns `items`.

local charge, items, searching = ...

local char, find, gmatch, gsub, match, sub
  = string.char, string.find, string.gmatch, string.gsub, string.match, string.sub
local concat, ipairs, select, tonumber, tostring, type
  = table.concat, ipairs, select, tonumber, tostring, type
local complain, entry_of, refuse = items.complain, items.entry_of, items.refuse
local charge_bytes, cost_of, search, search_plain
  = searching.charge_bytes, searching.cost_of, searching.search, searching.search_plain

local UNFINISHED = searching.UNFINISHED
local SPECIALS = "[%^%$%*%+%?%.%(%[%%%-]"

-- A call on a short text goes straight to Lua's own function if an earlier call has found that safe:
-- `find_costs[pattern][#text]` is then what to charge. Each function has such a table.
local SHORT_MAX = 512 -- bytes of such a text or pattern
local NOTED_MAX = 1000 -- costs in all tables
local UNCHARGED = 100 -- a cost that is about that of the call itself
local find_costs, plain_costs, match_costs, gmatch_costs, gsub_costs, noted = {}, {}, {}, {}, {}, 0

local STARTS = {} -- the positions in a short text
for start = 1, SHORT_MAX do
  STARTS[start] = true
end

local function note(costs, pattern, text, cost)
  if cost and #text <= SHORT_MAX and #pattern <= SHORT_MAX then
    costs[pattern] = costs[pattern] or {}
    if not costs[pattern][#text] then
      costs[pattern][#text], noted = cost, noted + 1
    end
    if noted > NOTED_MAX then
      find_costs, plain_costs, match_costs, gmatch_costs, gsub_costs, noted = {}, {}, {}, {}, {}, 0
    end
  end
end

local function text_of(value)
  if type(value) == "string" then
    return value
  elseif type(value) == "number" then
    return tostring(value)
  end
end

-- Returns a number as C has it; one that it cannot have is the smallest of all.
local function integer_of(value)
  value = tonumber(value)
  if not value then
    return nil
  elseif value >= 2 ^ 63 or not (value > -2 ^ 63) then
    return -2 ^ 63
  end
  return value - value % (value < 0 and -1 or 1)
end

local function start_of(init, length)
  local start = init == nil and 1 or integer_of(init)
  if start and start < 0 then
    start = start + length + 1
  end
  return start and (start < 1 and 1 or start > length + 1 and length + 1 or start)
end

local function checked(entry, first, ...)
  if first and entry.unfinished then
    complain("unfinished capture")
  end
  return first, ...
end

local function matched(text, first, last, ...)
  if not first then
    return nil
  elseif select("#", ...) == 0 then
    return sub(text, first, last)
  end
  return ...
end

local library = {}

function library.find(...)
  local text, pattern, init, plain = ...
  local costs = (plain and plain_costs or find_costs)[pattern]
  if costs and type(text) == "string" then
    local cost = costs[#text]
    if cost and (init == nil or init == 1 or STARTS[init]) then
      if cost > UNCHARGED then
        charge(cost)
      end
      return find(...)
    end
  end
  text, pattern = text_of(text), text_of(pattern)
  local from = text and pattern and start_of(init, #text)
  if not from then
    refuse(find, ...)
  end
  local is_literal = #pattern <= SHORT_MAX and not find(pattern, SPECIALS)
  if is_literal or plain then
    note(plain and plain_costs or find_costs, pattern, text, #text * #pattern / 16)
  end
  if is_literal or plain or not find(match(pattern, "^%Z*"), SPECIALS) then
    return search_plain(text, pattern, from)
  end
  local entry = entry_of(pattern)
  note(find_costs, pattern, text, cost_of(entry, #text))
  return checked(entry, search(entry, text, from))
end

function library.match(...)
  local text, pattern, init = ...
  local costs = match_costs[pattern]
  local cost = costs and type(text) == "string" and costs[#text]
  if cost and (init == nil or STARTS[init]) then
    if cost > UNCHARGED then
      charge(cost)
    end
    return match(text, pattern, init)
  end
  text, pattern = text_of(text), text_of(pattern)
  local from = text and pattern and start_of(init, #text)
  if not from then
    refuse(match, ...)
  end
  local entry = entry_of(pattern)
  note(match_costs, pattern, text, cost_of(entry, #text))
  return matched(text, checked(entry, search(entry, text, from)))
end

function library.gmatch(...)
  local text, pattern = ...
  local costs = gmatch_costs[pattern]
  local cost = costs and type(text) == "string" and costs[#text]
  if cost then
    charge(cost)
    return gmatch(text, pattern)
  end
  text, pattern = text_of(text), text_of(pattern)
  if not (text and pattern) then
    refuse(gmatch, ...)
  end
  local entry = entry_of(sub(pattern, 1, 1) == "^" and "%" .. pattern or pattern)
  cost = cost_of(entry, #text)
  if cost and cost <= 3 * UNCHARGED then -- no more, because the work is done later than it is charged
    note(gmatch_costs, pattern, text, cost)
  end
  local from = 1
  local function advance(first, last, ...)
    if first then
      from = last < first and first + 1 or last + 1
      return matched(text, first, last, ...)
    end
  end
  return function()
    if from <= #text + 1 then
      return advance(checked(entry, search(entry, text, from)))
    end
  end
end

-- Returns a replacement's parts: texts, and numbers of captures, 0 for the whole.
local function parts_of(text)
  local parts, at = {}, 1
  while true do
    local escape = find(text, "%", at, true)
    parts[#parts + 1] = sub(text, at, (escape or 0) - 1)
    if not escape then
      return parts
    end
    local sign = sub(text, escape + 1, escape + 1)
    parts[#parts + 1] = tonumber(sign) or (sign == "" and "\0" or sign)
    at = escape + 2
  end
end

local function filled(parts, whole, ...)
  local values, out = {...}, {}
  for position, part in ipairs(parts) do
    if type(part) == "number" then
      local value = values[part]
      if part == 0 or part == 1 and value == nil then
        value = whole
      elseif value == nil then
        complain("invalid capture index")
      elseif value == UNFINISHED then
        complain("unfinished capture")
      end
      part = value
    end
    out[position] = part
  end
  local text = concat(out)
  charge_bytes(#text)
  return text
end

-- Returns a function of a match and its captures that tells what comes in its place.
local function replacer(replacement, entry)
  local kind = type(replacement)
  if kind == "function" then
    return function(whole, ...)
      if entry.unfinished then
        complain("unfinished capture")
      elseif select("#", ...) == 0 then
        return replacement(whole)
      end
      return (replacement(...))
    end
  elseif kind == "table" then
    return function(whole, key)
      if key == UNFINISHED then
        complain("unfinished capture")
      end
      return replacement[key == nil and whole or key]
    end
  end
  local parts = parts_of(tostring(replacement))
  return function(...)
    return filled(parts, ...)
  end
end

local function refuse_value(value)
  complain("invalid replacement value (a " .. type(value) .. ")")
end

-- Replaces the matches from `from` on; `out` has the result up to there, with `count` replacements.
local function replace(entry, text, replacement, most, out, from, count)
  local value_of = replacer(replacement, entry)
  local out_count, copied = #out, from
  local function take(first, last, ...)
    if not first then
      from = nil
      return
    end
    local whole = sub(text, first, last)
    local value = value_of(whole, ...)
    if not value then
      value = whole
    elseif type(value) ~= "string" and type(value) ~= "number" then
      refuse_value(value)
    end
    out[out_count + 1], out[out_count + 2] = sub(text, copied, first - 1), value
    out_count, count = out_count + 2, count + 1
    copied = last + 1
    from = not entry.anchored and (last < first and first + 1 or copied)
  end
  while from and from <= #text + 1 and count < most do
    take(search(entry, text, from))
  end
  out[out_count + 1] = sub(text, copied)
  local result = concat(out)
  charge_bytes(#result)
  return result, count
end

-- A tail call, so that an error of level 2 in the function names no line of this file.
local function call(replacement, key)
  return replacement(key)
end

-- As `replace` with a function or a table, for an unanchored pattern with at most one capture that Lua's own
-- matcher may search. Lua's gsub would word errors differently, and would not let a function yield.
local function replace_by_value(source, text, replacement, is_function, most)
  local out = {nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil} -- growing is slow
  local out_count, from, copied, count = 0, 1, 1, 0
  while from <= #text + 1 and count < most do
    local first, last, key = find(text, source, from)
    if not first then
      break
    end
    key = key or sub(text, first, last)
    local value
    if is_function then
      value = call(replacement, key)
    else
      value = replacement[key]
    end
    if value then
      local kind = type(value)
      if kind ~= "string" and kind ~= "number" then
        refuse_value(value)
      end
      out[out_count + 1], out[out_count + 2] = sub(text, copied, first - 1), value
      out_count, copied = out_count + 2, last + 1
    end
    count, from = count + 1, last < first and first + 1 or last + 1
  end
  out[out_count + 1] = sub(text, copied)
  local result = concat(out)
  charge_bytes(#result)
  return result, count
end

local PIECE_MAX, PIECE_MIN = 65536, 64 -- bytes of a long text that Lua's gsub gets at once
local PIECE_COST_MAX = 75000
local WRITTEN_MAX = 1e7 -- bytes that one call of Lua's gsub may write
local ITEMS_MAX = 64

-- Returns the class of the bytes after which a text can be cut, because no match goes on past them. There is
-- none if a match can be empty, or depends on its surroundings.
local function boundary_of(entry)
  local classes, is_never_empty = {}, false
  for _, item in ipairs(entry.items) do
    if item.class and item.kind ~= "frontier" then
      classes[#classes + 1] = item.class
      is_never_empty = is_never_empty or item.kind == "single" or item.some
    elseif item.kind ~= "close" and not (item.kind == "open" and entry.marks[item.index] == "text") then
      return false
    end
  end
  if entry.anchored or not is_never_empty or #classes > ITEMS_MAX then
    return false
  elseif #entry.items == 1 and entry.items[1].kind == "single" then
    return "."
  end
  local bytes = {}
  for code = 1, 255 do
    bytes[code] = char(code)
  end
  local unmatched = concat(bytes)
  for _, class in ipairs(classes) do
    charge(64 * #class)
    unmatched = gsub(unmatched, class, "")
  end
  return unmatched ~= "" and "[" .. gsub(unmatched, "%p", "%%%0") .. "]"
end

-- As `replace`, but by Lua's own matcher, piece by piece, for as long as the text can be cut. The replacement
-- is a sound text, or one that `replace_by_value` takes.
local function replace_in_pieces(entry, text, replacement, most)
  local kind = type(replacement)
  local width = kind == "string" and #replacement or 0
  if entry.boundary == nil then
    entry.boundary = boundary_of(entry)
  end
  local size = PIECE_MAX
  while size >= PIECE_MIN
    and ((cost_of(entry, size) or 1 / 0) > PIECE_COST_MAX or width * size > WRITTEN_MAX / 10) do
    size = size / 2
  end
  local out, from, count = {}, 1, 0
  while entry.boundary and size >= PIECE_MIN and from <= #text and count < most do
    local last = #text
    if last - from >= size then
      local middle = from + size / 2
      local place = find(sub(text, middle, from + size - 1), entry.boundary)
      if not place then
        break
      end
      last = middle + place - 1
    end
    charge(cost_of(entry, size) + width * size / 4)
    local piece, replaced = sub(text, from, last), nil
    if kind == "string" then
      piece, replaced = gsub(piece, entry.source, replacement, most - count)
    else
      piece, replaced = replace_by_value(entry.source, piece, replacement, kind == "function", most - count)
    end
    out[#out + 1], from, count = piece, last + 1, count + replaced
  end
  return replace(entry, text, replacement, most, out, from, count)
end

-- Returns whether a replacement is text that only names captures there are.
local function is_sound(replacement, entry)
  if type(replacement) ~= "string" then
    return false
  end
  for sign in gmatch(replacement, "%%(%d?)") do
    if sign ~= "" and tonumber(sign) > 1 and not entry.marks[tonumber(sign)] then
      return false
    end
  end
  return true
end

function library.gsub(...)
  local text, pattern, replacement, most = ...
  local costs = gsub_costs[pattern]
  local cost = costs and most == nil and type(text) == "string" and costs[#text]
  if cost and type(replacement) == "string" and #replacement <= SHORT_MAX and not find(replacement, "%", 1, true) then
    charge(cost + #replacement * #text / 4)
    return gsub(text, pattern, replacement)
  end
  text, pattern = text_of(text), text_of(pattern)
  local kind = type(replacement)
  most = text and (most == nil and #text + 1 or integer_of(most))
  if not (text and pattern and most)
    or not (kind == "string" or kind == "number" or kind == "table" or kind == "function") then
    refuse(gsub, ...)
  end
  most = (most + 2 ^ 31) % 2 ^ 32 - 2 ^ 31
  local entry = entry_of(pattern)
  cost = cost_of(entry, #text)
  if entry.unit and is_sound(replacement, entry) then
    if not cost or 4 * cost + #replacement * #text > WRITTEN_MAX then
      return replace_in_pieces(entry, text, replacement, most)
    end
    note(gsub_costs, pattern, text, cost)
    charge(cost + #replacement * #text / 4)
    return gsub(text, entry.source, replacement, most)
  elseif entry.unit and (kind == "function" or kind == "table") and #entry.marks <= 1 and not entry.anchored then
    if not cost or cost > PIECE_COST_MAX then
      return replace_in_pieces(entry, text, replacement, most)
    end
    charge(cost)
    return replace_by_value(entry.source, text, replacement, kind == "function", most)
  end
  return replace(entry, text, replacement, most, {}, 1, 0)
end

library.gfind = library.gmatch

return library
