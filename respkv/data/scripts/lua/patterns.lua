-- string.find, match, gmatch and gsub for scripts, whose work is counted, and the same everywhere.
--
-- `charge` is that of pattern_search.lua, which returns `searching`; pattern_items.lua returns `items`.

local charge, items, searching, memory_max, exceed = ...

local find, gmatch, gsub, match, sub = string.find, string.gmatch, string.gsub, string.match, string.sub
local concat, error, tonumber, tostring, type, unpack = table.concat, error, tonumber, tostring, type, unpack
local ceil, len, min = math.ceil, string.len, math.min
local complain, entry_of, refuse = items.complain, items.entry_of, items.refuse
local charge_bytes, cost_of, search, search_plain
  = searching.charge_bytes, searching.cost_of, searching.search, searching.search_plain
local cut_of, next_window, window_at = searching.cut_of, searching.next_window, searching.window_at

local SPECIALS = "[%^%$%*%+%?%.%(%[%%%-]"

-- A call on a short text goes straight to Lua's own function if an earlier call has found that safe:
-- `find_costs[pattern][#text]` is then what to charge. Each function has such a table.
local SHORT_MAX = 512 -- bytes of such a text or pattern
local NOTED_MAX = 1000 -- costs in all tables
local UNCHARGED = 100 -- a cost that is about that of the call itself
local find_costs, match_costs, gmatch_costs, gsub_costs, noted = {}, {}, {}, {}, 0
-- A plain search needs no cost. `needles[pattern]` is whether a short pattern that has been one is always one.
local needles = {}
local PLAIN_MAX = 65536 -- bytes of a text in which any short needle is found within milliseconds

local STARTS = {} -- the positions in a short text
for start = 1, SHORT_MAX do
  STARTS[start] = true
end

local function count_note()
  noted = noted + 1
  if noted > NOTED_MAX then
    find_costs, match_costs, gmatch_costs, gsub_costs, needles, noted = {}, {}, {}, {}, {}, 0
  end
end

local function note(costs, pattern, text, cost)
  if cost and #text <= SHORT_MAX and #pattern <= SHORT_MAX then
    costs[pattern] = costs[pattern] or {}
    if not costs[pattern][#text] then
      costs[pattern][#text] = cost
      count_note()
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
  elseif not ... then
    return sub(text, first, last)
  end
  return ...
end

-- Loops over a long text skip most checks. These tables have the entries of the patterns that passed them.
-- A pattern that was only searched for as plain text has no items.
local WEAK = {__mode = "v"}
local find_entries, match_entries = setmetatable({}, WEAK), setmetatable({}, WEAK)

local library = {}

function library.find(...)
  local text, pattern, init, plain = ...
  local is_needle = needles[pattern]
  if (is_needle or plain and is_needle == false) and type(text) == "string" and #text <= PLAIN_MAX
    and (init == nil or STARTS[init]) then
    local first, last = find(text, pattern, init, true)
    local work = (last or #text) / 4
    if work > UNCHARGED then
      charge(work)
    end
    if first then
      return first, last
    end
    return nil
  end
  local costs = not plain and find_costs[pattern]
  if costs and type(text) == "string" then
    local cost = costs[#text]
    if cost and (init == nil or init == 1 or STARTS[init]) then
      if cost > UNCHARGED then
        charge(cost)
      end
      return find(...)
    end
  end
  local entry = init and find_entries[pattern]
  if entry and type(text) == "string" and #text > SHORT_MAX
    and type(init) == "number" and init >= 1 and init <= #text and init % 1 == 0 then
    if plain or entry.is_literal then
      return search_plain(text, pattern, init)
    elseif entry.items then
      return search(entry, text, init)
    end
  end
  text, pattern = text_of(text), text_of(pattern)
  local from = text and pattern and start_of(init, #text)
  if not from then
    refuse(find, ...)
  end
  local is_literal = #pattern <= SHORT_MAX and not find(pattern, SPECIALS)
  if is_literal or plain then
    if #pattern <= SHORT_MAX and needles[pattern] == nil then
      needles[pattern] = is_literal
      count_note()
    end
    if init and #text > SHORT_MAX then
      find_entries[pattern] = {is_literal = is_literal}
    end
  end
  if is_literal or plain or not find(match(pattern, "^%Z*"), SPECIALS) then
    return search_plain(text, pattern, from)
  end
  entry = entry_of(pattern)
  if init and not entry.unfinished then
    find_entries[pattern] = entry
  end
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
  local entry = init and match_entries[pattern]
  if entry and type(text) == "string" and #text > SHORT_MAX
    and type(init) == "number" and init >= 1 and init <= #text and init % 1 == 0 then
    return matched(text, search(entry, text, init))
  end
  text, pattern = text_of(text), text_of(pattern)
  local from = text and pattern and start_of(init, #text)
  if not from then
    refuse(match, ...)
  end
  entry = entry_of(pattern)
  if init and not entry.unfinished then
    match_entries[pattern] = entry
  end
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
  local window
  if cost and #text <= SHORT_MAX then
    window = {text = text, piece = text, offset = 0, limit = #text + 1, find = find, pattern = entry.source,
      rate = cost / (#text + 1)}
  else
    window = window_at(entry, text, 1)
  end
  local at = 1
  local function advance(first, last, ...)
    local limit = window.limit
    if not first or first > limit then
      if at <= limit then
        charge(window.rate * (limit + 1 - at))
        at = limit + 1
      end
      window, at = next_window(window, window.offset + at)
      if window then
        return advance(window.find(window.piece, window.pattern, at))
      end
      return
    end
    local work = window.rate * (last - at + 2)
    if work > UNCHARGED then
      charge(work)
    end
    at = last < first and first + 1 or last + 1
    if entry.unfinished then
      complain("unfinished capture")
    elseif ... then
      return ...
    end
    return sub(window.piece, first, last)
  end
  return function()
    if not window then
      return
    elseif at > window.limit then
      return advance()
    end
    return advance(window.find(window.piece, window.pattern, at))
  end
end

-- Returns a replacement's parts: texts, and numbers of captures, 0 for the whole match. The second result
-- is the error that a match must raise, if any.
local function parts_of(text, marks)
  local parts, at = {bytes = #text}, 1
  while at <= #text do
    local escape = find(text, "%", at, true) or #text + 1
    local part
    if escape > at then
      part, at = sub(text, at, escape - 1), escape
    else
      local sign = sub(text, at + 1, at + 1)
      local index = find(sign, "%d") and tonumber(sign)
      if index == 1 and not marks[1] then
        index = 0
      elseif index and index > #marks then
        return parts, "invalid capture index"
      elseif marks[index] == "unfinished" then
        return parts, "unfinished capture"
      elseif marks[index] == "position" then
        parts.has_position = true
      end
      part, at = index or sign == "" and "\0" or sign, at + 2
    end
    parts[#parts + 1] = part
  end
  return parts
end

-- A tail call, so that an error of level 2 in the function names no line of this file.
local function call(replacement, key, found)
  if found then
    return replacement(unpack(found, 3))
  end
  return replacement(key)
end

local IS_INDEX = {true, true, true, true, true, true, true, true, true} -- of a capture, in a replacement
local JOINED_MAX = 4096 -- parts of a result that are joined at once
local WRITTEN_MAX = 1e7 -- bytes that one call of Lua's gsub may write
local JOINED_BYTES_MAX = 8e6 -- that one call of table.concat may write
local COUNTED_BYTES = 1024 -- that `count_simple` gets at once
local RECOUNT_MATCHES = 16 -- that are replaced one by one before it is tried again

-- As table.concat, which copies a long result many times without a checkpoint. `..` copies it twice.
local function join(parts, first, last)
  local bytes = 0
  for position = first, last do
    bytes = bytes + len(parts[position])
  end
  charge_bytes(bytes)
  if bytes <= JOINED_BYTES_MAX or first == last then
    return concat(parts, "", first, last)
  end
  local step, p = ceil((last - first + 1) / 16), {}
  for number = 1, 16 do
    p[number] = join(parts, first + (number - 1) * step, min(first + number * step - 1, last))
  end
  charge_bytes(bytes)
  return p[1] .. p[2] .. p[3] .. p[4] .. p[5] .. p[6] .. p[7] .. p[8]
    .. p[9] .. p[10] .. p[11] .. p[12] .. p[13] .. p[14] .. p[15] .. p[16]
end

-- Replaces up to `most` matches from `at` on, one by one: Lua's gsub would word errors differently, and
-- would not let a function yield. Returns the new text and the number of matches. With a `window`, that
-- text ends at the position at which to continue, the third result. Otherwise `piece` is the whole text.
local function replace_each(entry, piece, window, at, most, replacement, kind, problem)
  local find, pattern, limit = find, entry.source, #piece + 1
  if window then
    find, pattern, limit = window.find, window.pattern, window.limit
  end
  local out = {nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil} -- growing is slow
  local length, copied, count, has_several = 0, at, 0, kind ~= "table" and entry.marks[2]
  local written = 0 -- about the most bytes that the replacements have
  for number = 1, most do
    local first, last, key, found
    if has_several then
      found = {find(piece, pattern, at)}
      first, last, key = found[1], found[2], found[3]
    else
      first, last, key = find(piece, pattern, at)
    end
    if not first or first > limit then
      at = (window and window.limit or limit) + 1
      break
    elseif problem then
      complain(problem)
    end
    if kind == "string" then
      if first > copied then
        length = length + 1
        out[length] = sub(piece, copied, first - 1)
      end
      for position = 1, #replacement do
        local part = replacement[position]
        if part == 0 then
          part = sub(piece, first, last)
          charge_bytes(#part)
        elseif IS_INDEX[part] then
          part = found and found[part + 2] or key
        end
        out[length + position] = part
      end
      length, copied = length + #replacement, last + 1
      written = written + replacement.bytes + #replacement * (last - first)
    else
      local value
      key = key or last < first and "" or sub(piece, first, last)
      if kind == "function" then
        value = call(replacement, key, found)
      else
        value = replacement[key]
      end
      if value then
        local value_kind = type(value)
        if value_kind == "string" then
          written = written + #value
        elseif value_kind ~= "number" then
          complain("invalid replacement value (a " .. value_kind .. ")")
        end
        out[length + 1], out[length + 2] = first > copied and sub(piece, copied, first - 1) or "", value
        length, copied = length + 2, last + 1
      end
    end
    count = number
    at = last < first and first + 1 or last + 1
    if at > limit or written > JOINED_BYTES_MAX and window then
      break
    end
  end
  out[length + 1] = sub(piece, copied, window and at - 1)
  local result = written > JOINED_BYTES_MAX and join(out, 1, length + 1) or concat(out)
  charge_bytes(#result)
  if window then
    return result, count, at
  end
  return result, count
end

-- As `replace_each`, with Lua's gsub, for `count` matches that are known to end before `at`.
local function replace_counted(entry, piece, replacement, count, at)
  charge(#replacement * at / 4)
  return sub(gsub(piece, entry.source, replacement, count), 1, at - #piece - 2), count, at
end

-- As `replace_each`, with Lua's gsub. That cannot stop at a position, so what it makes of the text after
-- the cut is removed again.
local function replace_natively(window, most, replacement)
  local piece, source, limit = window.piece, window.entry.source, window.limit
  if window.entry.sections then -- no attempt may start after the limit; no match is empty
    local count, at = 0, 1
    while at <= limit and count < most do
      local _, last = find(piece, source, at)
      count, at = count + 1, last + 1
    end
    return replace_counted(window.entry, piece, replacement, count, at)
  end
  charge(#replacement * #piece / 4)
  local result, count = gsub(piece, source, replacement)
  local cut = #piece + 2
  if limit <= #piece then
    cut = cut_of(window, count)
    local excess, excess_count = gsub(sub(piece, cut), source, replacement)
    result, count = sub(result, 1, #result - #excess), count - excess_count
  end
  if count > most then
    return gsub(piece, source, replacement, most), most, #piece + 1
  end
  return result, count, cut
end

-- gsub for what one native call cannot do. `cost` is that of searching the whole text natively, if any.
local function replace(entry, text, replacement, kind, most, cost)
  local template, problem
  if kind == "string" or kind == "number" then
    template, kind = tostring(replacement), "string"
    replacement, problem = parts_of(template, entry.marks)
  elseif entry.unfinished and (kind == "function" or entry.marks[1] == "unfinished") then
    problem = "unfinished capture"
  end
  if entry.anchored and most > 1 then
    most = 1
  end
  local batch = template and ceil(JOINED_MAX / (#replacement + 1)) or JOINED_MAX -- matches joined at once
  if cost and (#text < batch or most == 1) then
    charge(cost)
    return replace_each(entry, text, nil, 1, most, replacement, kind, problem)
  end
  local is_native = template and not problem and not entry.anchored and not replacement.has_position
  local piece_max = is_native and WRITTEN_MAX / 10 / #template or 0 -- bytes that Lua's gsub may get
  local out, bytes, from, count, window = {}, 0, 1, 0, nil
  repeat
    local left, offset, replaced, result, at = most - count, from - 1, 0, nil, nil
    local is_slow = window and (not window.is_native or entry.degree > 1 and not entry.sections)
    if is_slow and entry.counter ~= false and COUNTED_BYTES <= piece_max then
      local piece = sub(text, from, offset + COUNTED_BYTES)
      replaced, at = searching.count_simple(entry, piece, left)
      result = replaced > 0 and replace_counted(entry, piece, template, replaced, at)
      batch = entry.counter and min(batch, RECOUNT_MATCHES) or batch
    end
    if not result then
      if not window or from > window.offset + window.limit then
        window = window_at(entry, text, from, window)
      end
      offset = window.offset
      if window.is_native and not entry.has_frontier and window.size <= piece_max then
        result, replaced, at = replace_natively(window, left, template)
        window.limit = 0 -- the next one starts at the cut
      else
        result, replaced, at
          = replace_each(entry, window.piece, window, from - offset, min(left, batch), replacement, kind, problem)
      end
    end
    out[#out + 1], bytes, count, from = result, bytes + #result, count + replaced, at + offset
    if 2 * bytes > memory_max then -- `join` would fail; equal parts take no memory until then
      exceed()
    end
  until from > #text + 1 or count >= most or entry.anchored
  out[#out + 1] = sub(text, from)
  return join(out, 1, #out), count
end

-- Returns whether a replacement only names captures there are.
local function is_sound(replacement, entry)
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
  local kind = type(replacement)
  if cost and kind == "string" and #replacement <= SHORT_MAX and not find(replacement, "%", 1, true) then
    charge(cost + #replacement * #text / 4)
    return gsub(text, pattern, replacement)
  elseif cost and (kind == "function" or kind == "table") then
    return replace(entry_of(pattern), text, replacement, kind, #text + 1, cost)
  end
  text, pattern = text_of(text), text_of(pattern)
  most = text and (most == nil and #text + 1 or integer_of(most))
  if not (text and pattern and most)
    or not (kind == "string" or kind == "number" or kind == "table" or kind == "function") then
    refuse(gsub, ...)
  end
  most = (most + 2 ^ 31) % 2 ^ 32 - 2 ^ 31
  local entry = entry_of(pattern)
  cost = cost_of(entry, #text)
  if not costs or not costs[#text] then
    note(gsub_costs, pattern, text, cost)
  end
  if cost and kind == "string" and 4 * cost + #replacement * #text <= WRITTEN_MAX and is_sound(replacement, entry) then
    charge(cost + #replacement * #text / 4)
    return gsub(text, entry.source, replacement, most)
  elseif most < 1 then
    return text, 0
  end
  return replace(entry, text, replacement, kind, most, cost)
end

library.gfind = library.gmatch

return library
